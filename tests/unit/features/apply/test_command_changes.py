"""The two orders that hold all guests, where cluster.yaml has some of them and kvmha guest makes the others."""

from __future__ import annotations

import pytest

from kvmha.actions.admission.author import Author
from kvmha.actions.guest_config import change
from kvmha.cluster.description import cluster_yaml, live_fields, stored_description
from kvmha.features.apply import apply_plan
from kvmha.features.guests import remove
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.unit.fixed_cib import FixedCib

UNLOCKED_FIRST = "guests-without-locks-first"
BEFORE_DEVICES = "guests-before-fence-devices"

HEAD = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
  - {name: n3, addresses: [10.77.0.13], fencing: {agent: fence_ipmilan}}
drbd:
  - {name: one, minor: 1, disk: /dev/vg0/one, port: 7701, nodes: [n1, n2]}
  - {name: two, minor: 2, disk: /dev/vg0/two, port: 7702, nodes: [n1, n2]}
"""

DB1 = "{name: db1, config: /etc/db1.xml, disks: [one]}"
WEB1 = "{name: web1, config: /etc/web1.xml}"
WEB2 = "{name: web2, config: /etc/web2.xml}"

ON_DRBD = "/dev/drbd2"
ELSEWHERE = "/dev/vg0/other"

DOMAIN = """\
<domain type='kvm'><name>{name}</name><uuid>{uuid}-0000-4000-8000-000000000001</uuid><memory unit='MiB'>64</memory>
<os><type machine='pc-q35-7.2'>hvm</type></os>
<devices><disk type='block'><source dev='{disk}'/><target dev='vda'/></disk></devices></domain>"""


class Cluster(FixedCib):
    """Three nodes on which these guests have been applied."""

    def __init__(self, *guests, head=HEAD):
        super().__init__(apply_plan.EMPTY_CIB)
        self.apply(*guests, head=head)

    def apply(self, *guests, overwrite=(), head=HEAD):
        text = f"{head}guests: [{', '.join(guests)}]\n"
        self.wanted = apply_plan.render_wanted(cluster_yaml.parse(text, "cluster.yaml"))
        apply_plan.make_editor(self, self.wanted, overwrite, lambda comparison: comparison.to_do())(self.root)
        apply_plan.make_editor(self, self.wanted, overwrite, lambda _comparison: ())(self.root)
        stored_description.replace(self.root, text)

    def add(self, name, disk, *fields):
        document = cib.load(cib.format_tree(self.root))
        xml = DOMAIN.format(name=name, uuid=f"{name.encode().hex():0<8.8}", disk=disk)
        described = stored_description.read(document.records)
        author = Author(name="root", node="n1", at=1.0)
        change.plan_addition(self, document, described, xml, fields, source=name, author=author).apply(self.root)

    def remove(self, name):
        remove._remove_from_configuration(self, self.root, name, name, stored_description.read(self.configuration))

    def list_sets(self, name):
        orders = (order for order in self.configuration.orders if order.id == name)
        return [set(each.resources) for order in orders for each in order.sets]

    def list_differing_orders(self):
        comparison = apply_plan.compare(self, self.wanted, self.configuration, ())
        return {each.item.id for each in comparison.differences} & {UNLOCKED_FIRST, BEFORE_DEVICES}


@pytest.mark.parametrize("described", [(), (DB1,), (WEB1,), (DB1, WEB1)])
def test_guests_that_kvmha_adds_and_removes_are_no_difference_in_the_orders(described):
    cluster = Cluster(*described)
    for name, disk in (("new1", ELSEWHERE), ("new2", ON_DRBD), ("new3", ELSEWHERE)):
        cluster.add(name, disk)
        assert cluster.list_differing_orders() == set()
    for name in ("new1", "new2", "new3"):
        cluster.remove(name)
        assert cluster.list_differing_orders() == set()


def test_a_guest_that_is_described_later_joins_those_that_were_added():
    cluster = Cluster(DB1, WEB1)
    cluster.add("new1", ON_DRBD)
    cluster.add("new2", ELSEWHERE)
    cluster.remove("new2")
    cluster.apply(DB1, WEB1, WEB2)
    assert cluster.list_sets(UNLOCKED_FIRST) == [{"db1", "new1"}, {"web1", "web2"}]
    assert cluster.list_sets(BEFORE_DEVICES)[0] == {"db1", "new1", "web1", "web2"}
    assert cluster.list_differing_orders() == set()


def test_a_third_node_brings_the_order_before_the_fence_devices():
    cluster = Cluster(WEB1, WEB2, head="".join(line for line in HEAD.splitlines(keepends=True) if "n3" not in line))
    assert cluster.list_sets(BEFORE_DEVICES) == []
    cluster.apply(WEB1, WEB2)
    assert cluster.list_sets(BEFORE_DEVICES) == [{"web1", "web2"}, {"fence-n1", "fence-n2", "fence-n3"}]


def test_the_first_guest_on_drbd_starts_before_those_that_were_added():
    cluster = Cluster()
    cluster.add("new1", ELSEWHERE)
    cluster.apply(DB1)
    assert cluster.list_sets(UNLOCKED_FIRST) == [{"db1"}, {"new1"}]


def test_a_guest_that_is_no_longer_described_leaves_the_orders():
    """Pacemaker refuses a configuration in which a set names a resource that is gone."""
    cluster = Cluster(DB1, WEB1)
    cluster.add("new1", ELSEWHERE)
    cluster.apply(DB1)
    assert cluster.list_sets(UNLOCKED_FIRST) == [{"db1"}, {"new1"}]
    assert cluster.list_sets(BEFORE_DEVICES)[0] == {"db1", "new1"}


def test_an_added_guest_that_is_overwritten_leaves_the_orders():
    cluster = Cluster(DB1, WEB1)
    cluster.add("new1", ELSEWHERE)
    cluster.apply(DB1, WEB1, overwrite=("new1",))
    assert cluster.list_sets(UNLOCKED_FIRST) == [{"db1"}, {"web1"}]
    assert cluster.list_sets(BEFORE_DEVICES)[0] == {"db1", "web1"}


def test_the_lock_time_of_an_added_guest_keeps_its_place_when_the_description_is_replaced():
    cluster = Cluster(DB1, WEB1)
    cluster.add("new1", ON_DRBD, "lock_time=90")
    cluster.add("new2", ELSEWHERE, "lock_time=0")
    cluster.apply(DB1, WEB1, WEB2)
    cluster.add("new3", ELSEWHERE)
    assert cluster.list_sets(UNLOCKED_FIRST) == [{"db1", "new2"}, {"web1", "web2", "new1", "new3"}]
    assert cluster.list_differing_orders() == set()


def test_the_sets_may_have_the_ids_that_pcs_gives_them():
    cluster = Cluster(DB1, WEB1)
    cluster.add("new1", ELSEWHERE, "lock_time=0")
    for number, each in enumerate(cluster.root.iter("resource_set")):
        each.set("id", f"order_set-{number}")
    cluster.add("new2", ELSEWHERE)
    assert cluster.list_sets(BEFORE_DEVICES)[0] == {"db1", "web1", "new1", "new2"}
    assert cluster.list_differing_orders() == set()
    assert live_fields.infer_lock_time(cluster.configuration, "new1", (), ()) == 0


def test_a_guest_that_a_colleague_makes_is_no_difference_in_the_orders():
    cluster = Cluster(DB1, WEB1)
    values = {"id": "theirs", "class": "ocf", "provider": "kvmha", "type": "VirtualDomain"}
    editor.find_or_add_section(cluster.root, "resources").append(cluster.root.makeelement("primitive", values))
    assert cluster.list_differing_orders() == set()
    cluster.add("new1", ELSEWHERE)
    assert cluster.list_differing_orders() == set()


def test_an_order_that_was_changed_by_hand_stays_so():
    cluster = Cluster(DB1, WEB1)
    editor.remove(cluster.root.find(f".//resource_set[@id='{BEFORE_DEVICES}-1']/resource_ref[@id='web1']"))
    cluster.add("new1", ELSEWHERE)
    cluster.apply(DB1, WEB1, WEB2)
    assert cluster.list_sets(BEFORE_DEVICES)[0] == {"db1", "new1"}
    assert cluster.list_differing_orders() == {BEFORE_DEVICES}
