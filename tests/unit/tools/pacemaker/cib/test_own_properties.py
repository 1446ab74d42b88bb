"""Properties in a block of their own."""

from __future__ import annotations

from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties

CLUSTER = """<cib><configuration><crm_config><cluster_property_set id="cib-bootstrap-options"/></crm_config>
<nodes/><resources/><constraints/></configuration></cib>"""


def test_a_block_is_written_behind_the_clusters_own_and_read_again():
    root = cib.parse_tree(CLUSTER)
    own_properties.write(root, blocks.DEFINITIONS, {"kvmha-guests": "old", "passwd-web1": "x"})
    own_properties.write(root, blocks.DEFINITIONS, {"kvmha-guests": "new", "passwd-web2": "y"})
    live = cib.parse(cib.format_tree(root))
    assert [block.id for block in live.property_sets] == ["cib-bootstrap-options", "kvmha-guests"]
    assert own_properties.read(live, blocks.DEFINITIONS) == {"kvmha-guests": "new", "passwd-web2": "y"}
    assert own_properties.read(live, blocks.APPLIED) == {}
    # What decisions write down of the cluster's properties has no passwords of guests.
    assert live.properties == {}


def test_a_block_without_values_is_removed():
    root = cib.parse_tree(CLUSTER)
    own_properties.write(root, blocks.DEFINITIONS, {"kvmha-guests": "old"})
    own_properties.write(root, blocks.DEFINITIONS, {})
    assert cib.format_tree(root) == cib.format_tree(cib.parse_tree(CLUSTER))
