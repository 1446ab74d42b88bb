"""When a node's copy of a definition is current, and when it is not."""

from __future__ import annotations

import errno

import pytest

from kvmha.storage import definition_copies
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools.pacemaker import CIB_FOLDER, attrd_updater, guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.fakes import FakeHost

OLD = StoredDefinition(xml="<old/>")
NEW = StoredDefinition(xml="<new/>", revision=2)


def make_cib(epoch, guests=("web1",), admin_epoch=0, **definitions):
    values = guest_definitions.to_properties(definitions) if definitions else {}
    pairs = "".join(f'<nvpair name="{name}" value="{value}"/>' for name, value in values.items())
    resources = "".join(
        '<primitive><instance_attributes><nvpair name="definition" value="cluster"/>'
        f'<nvpair name="domain" value="{name}"/></instance_attributes></primitive>'
        for name in guests
    )
    return (
        f'<cib admin_epoch="{admin_epoch}" epoch="{epoch}" dc-uuid="1"><configuration><crm_config>'
        f'<cluster_property_set id="kvmha-guests">{pairs}</cluster_property_set></crm_config>'
        f"<resources>{resources}</resources></configuration></cib>"
    )


class Node(FakeHost):
    """A node that has copied OLD at the epoch 10."""

    def __init__(self, node):
        super().__init__()
        self.node = node
        self.watch(make_cib(10, web1=OLD))

    def save(self, *cibs):
        for text in cibs:
            self.write(f"{CIB_FOLDER}/cib-{len(self.list_names(CIB_FOLDER))}.raw", text)

    def watch(self, *cibs):
        self.save(*cibs)
        definition_copies.renew(self, self.node, cibs[-1])

    def find(self, live):
        return definition_copies.query(self, self.node, live).current.get("web1")


@pytest.fixture(autouse=True)
def seals(monkeypatch):
    values = {}
    monkeypatch.setattr(attrd_updater, "write", lambda host, _name, value, **_: values.update({host.node: value}))
    monkeypatch.setattr(attrd_updater, "query_all", lambda *_, **__: values)
    return values


HISTORIES = {
    "deleted": ([make_cib(11)], OLD, OLD),
    "changed just before": ([make_cib(11, web1=NEW), make_cib(12)], NEW, NEW),
    "a gap before": ([make_cib(12)], None, None),
    "a gap after": ([make_cib(11), make_cib(15)], OLD, None),
    "a fencing after": ([make_cib(11), make_cib(12, admin_epoch=9)], OLD, None),
    "a guest added after": ([make_cib(11), make_cib(12, ("web1", "db1"), db1=NEW)], OLD, OLD),
    "removed": ([make_cib(11, ("db1",), db1=NEW), make_cib(12)], None, None),
    "removed as the last": ([make_cib(11, ()), make_cib(12)], None, None),
    "built anew": ([make_cib(3)], None, None),
}


@pytest.mark.parametrize(("cibs", "as_member", "after_absence"), HISTORIES.values(), ids=HISTORIES)
def test_a_copy_is_current_only_if_no_change_can_have_been_missed(seals, cibs, as_member, after_absence):
    node = Node("n1")
    node.save(*cibs)
    assert node.find(cibs[-1]) == as_member
    seals.clear()
    assert node.find(cibs[-1]) == after_absence
    node.watch(cibs[-1])
    assert node.find(cibs[-1]) == after_absence


def test_a_node_whose_pacemaker_saves_no_more_may_have_missed_one():
    node = Node("n1")
    node.watch(make_cib(11))
    assert node.find(make_cib(15)) is None


@pytest.mark.parametrize(("last", "found"), [(OLD, OLD), (NEW, None)])
def test_another_node_confirms_the_same_copy_also_on_a_full_disk(mocker, last, found):
    node = Node("n1")
    mocker.patch.object(node, "write", side_effect=OSError(errno.ENOSPC, "full"))
    Node("n2").watch(make_cib(11, web1=last), make_cib(12))
    assert definition_copies.renew(node, "n1", make_cib(12))
    assert node.find(make_cib(12)) == found
    assert node.find(make_cib(15)) is None


def test_a_cluster_that_is_built_anew_leaves_the_copy_for_a_person():
    node = Node("n1")
    node.watch(make_cib(2, ()))
    node.watch(make_cib(3, ("db1",), db1=NEW))
    assert definition_copies.query(node, "n1", make_cib(4)).guests["web1"].stored == OLD


@pytest.mark.parametrize("instead", ['"format": 2', "damaged"])
def test_a_file_of_another_format_is_not_used(instead):
    node = Node("n1")
    node.write(DEFINITION_COPY.path, node.read(DEFINITION_COPY.path).replace('"format": 1', instead))
    assert node.find(make_cib(11)) is None
