"""The record of an update in the cluster's configuration, and the node that it is busy with."""

from __future__ import annotations

import pytest

from kvmha.cluster.state import update_record
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.update_run import NodeUpdate, UpdateRun
from kvmha.tools.pacemaker import cib

EMPTY = "<cib><configuration><crm_config/></configuration></cib>"


@pytest.mark.parametrize(
    ("phases", "updated"),
    [
        ((update_run.DONE, update_run.INSTALLING), "n3"),
        ((update_run.DONE, update_run.WAITING), ""),
        ((update_run.DONE, update_run.DONE), ""),
    ],
)
def test_the_node_that_is_being_updated_is_known_from_the_configuration(phases, updated):
    nodes = tuple(NodeUpdate(node=name, phase=phase) for name, phase in zip(("n2", "n3"), phases))
    run = UpdateRun(began_at=1000.0, runner="n1", state=update_run.STOPPED, nodes=nodes)
    root = cib.parse_tree(EMPTY)
    update_record.write(root, run)
    live = cib.parse(cib.format_tree(root))
    assert update_record.read(live) == run
    assert update_record.find_updated_node(live) == updated


def test_a_record_that_is_missing_or_damaged_names_no_node():
    assert update_record.find_updated_node(cib.parse(EMPTY)) == ""
    block = (
        '<cluster_property_set id="kvmha-update"><nvpair id="a" name="kvmha-update" value="x"/></cluster_property_set>'
    )
    assert (
        update_record.find_updated_node(cib.parse(EMPTY.replace("<crm_config/>", f"<crm_config>{block}</crm_config>")))
        == ""
    )
