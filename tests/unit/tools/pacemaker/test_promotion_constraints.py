"""The constraint that keeps a DRBD peer from promotion."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.tools.pacemaker import promotion_constraints
from kvmha.tools.pacemaker.promotion_constraints import Exclusion

PLAIN = """
<clone id="drbd-r1-clone"><primitive id="drbd-r1" class="ocf" provider="kvmha" type="DRBD">
  <instance_attributes id="d"><nvpair id="e" name="drbd_resource" value="r1"/>
  <nvpair id="c" name="node_map" value="a:n1"/></instance_attributes>
</primitive></clone>"""
PROMOTABLE = PLAIN.replace(
    "<primitive",
    '<meta_attributes id="f"><nvpair id="g" name="promotable" value="True"/></meta_attributes><primitive',
    1,
)
MASTER = PLAIN.replace("clone>", "master>").replace("<clone", "<master")
GUEST = """
<primitive id="web1"><instance_attributes><nvpair name="drbd_resources" value="r1"/></instance_attributes>
</primitive>"""


def cib(resources, constraints=""):
    return (
        '<cib><configuration><nodes><node uname="n1"/><node uname="n2"/></nodes>'
        f"<resources>{resources}</resources><constraints>{constraints}</constraints>"
        "</configuration></cib>"
    )


@pytest.mark.parametrize(
    ("resources", "name", "role"),
    [
        pytest.param(PROMOTABLE, "drbd-r1-clone", "Promoted", id="promotable-clone"),
        pytest.param(MASTER, "drbd-r1-clone", "Promoted", id="master-of-pacemaker-1"),
    ],
)
def test_what_promotes_a_resource_is_found(resources, name, role):
    holder = promotion_constraints.parse(cib(resources), "r1").holder
    assert (holder.name, holder.role) == (name, role)


@pytest.mark.parametrize("resources", [PLAIN.replace('value="r1"', 'value="r10"'), ""])
def test_where_nothing_promotes_it_nothing_is_found(resources):
    assert promotion_constraints.parse(cib(resources), "r1").holder is None


@pytest.mark.parametrize(("disks", "guest"), [("r0 r1", "web1"), ("r10", "")])
def test_the_role_of_a_plain_clone_is_held_by_the_guest_that_names_it_or_by_none(disks, guest):
    pair = f'<instance_attributes><nvpair name="drbd_resources" value="{disks}"/></instance_attributes>'
    holder = promotion_constraints.parse(cib(f'{PLAIN}<primitive id="web1">{pair}</primitive>'), "r1").holder
    assert (holder.name, holder.primitive, holder.is_held) == (guest, "drbd-r1", True)
    place = 'rsc="web1"' if guest else 'rsc-pattern="^$"'
    assert place in promotion_constraints.exclusion_xml("r1", holder, own="n1", peer="n2")


def test_its_parameters_tell_the_names_of_nodes():
    assert promotion_constraints.parse(cib(PLAIN), "r1").holder.params["node_map"] == "a:n1"


def test_two_nodes_write_one_constraint_of_which_only_the_first_comes_through():
    assert (
        promotion_constraints.exclusion_id("r1", "n1", "n2")
        == promotion_constraints.exclusion_id("r1", "n2", "n1")
        == "drbd-fence-r1-n1-n2"
    )
    assert promotion_constraints.exclusion_id("a/b:c", "n 1", "n2") == "drbd-fence-a.b.c-n.1-n2"


@pytest.mark.parametrize("resources", [PLAIN + GUEST, PROMOTABLE])
def test_the_constraint_excludes_the_peer_and_is_read_back(resources):
    holder = promotion_constraints.parse(cib(resources), "r1").holder
    xml = promotion_constraints.exclusion_xml("r1", holder, own="n2", peer="n1")
    rule = ElementTree.fromstring(xml).find("rule")
    assert (rule.get("score"), rule.get("role")) == ("-INFINITY", holder.role or None)
    found = promotion_constraints.parse(cib(resources, xml), "r1")
    assert found.exclusions == (Exclusion(identity="drbd-fence-r1-n1-n2", resource=holder.name, node="n1"),)
    assert found.between("n2", "n1") == found.exclusions[0]


def test_a_constraint_of_a_resource_whose_name_begins_alike_is_left_alone():
    other = PROMOTABLE.replace("r1", "r1-b")
    xml = promotion_constraints.exclusion_xml(
        "r1-b", promotion_constraints.parse(cib(other), "r1-b").holder, own="n1", peer="n2"
    )
    assert promotion_constraints.parse(cib(PROMOTABLE + other, xml), "r1").exclusions == ()


def test_a_value_that_is_no_xml_is_quoted():
    holder = promotion_constraints.parse(cib(PLAIN), "r1").holder
    xml = promotion_constraints.exclusion_xml("r1", holder, own="n1", peer='n"2<')
    assert ElementTree.fromstring(xml).find("rule/expression").get("value") == 'n"2<'


def test_what_is_no_cib_is_refused():
    with pytest.raises(ValueError, match="no XML"):
        promotion_constraints.parse("Could not connect", "r1")


# What Pacemaker 2.1.5 had on the source of a guest's second migration, with fewer attributes.
PROBED = '<lrm_rsc_op id="web1_last_0" operation="monitor" call-id="27" rc-code="7" interval="0"/>'
ARRIVED = (
    '<lrm_rsc_op id="web1_migrate_from_0" operation="migrate_from" call-id="43" rc-code="0" interval="0"/>'
    '<lrm_rsc_op id="web1_monitor_10000" operation="monitor" call-id="47" rc-code="0" interval="10000"/>'
)
LEAVES = '<lrm_rsc_op id="web1_migrate_to_0" operation="migrate_to" call-id="67" rc-code="0" interval="0"/>'
STOPPED = '<lrm_rsc_op id="web1_last_0" operation="stop" call-id="78" rc-code="0" interval="0"/>'


def with_history(operations):
    return (
        '<cib><status><node_state uname="n2" expected="down"><lrm><lrm_resources>'
        f'<lrm_resource id="web1">{operations}</lrm_resource></lrm_resources></lrm></node_state></status></cib>'
    )


@pytest.mark.parametrize(
    ("operations", "absent"),
    [
        pytest.param(PROBED, ("n2",), id="never ran"),
        pytest.param(PROBED + ARRIVED, (), id="came by a migration"),
        pytest.param(PROBED + ARRIVED + LEAVES, (), id="is the source of a migration"),
        pytest.param(STOPPED + ARRIVED + LEAVES, ("n2",), id="was stopped after it"),
    ],
)
def test_a_migration_counts_although_it_is_not_the_entry_last_0(operations, absent):
    assert promotion_constraints.parse_absent_nodes(with_history(operations), "web1") == absent
