"""What fails again and again costs nothing else, and is back within two minutes after its cause is over."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker.cib import applied_digests, editor, read_records
from tests.sim import clusters, described, invariants, pair, repeated_faults
from tests.sim.guests import STOP
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.links import HOST_BRIDGE, Links
from tests.sim.tools.pacemaker import Pacemaker

pytestmark = pytest.mark.covers("kvmha/features/reconcile/")

BACK_WITHIN_S = 120


def with_address():
    """Return a pair whose cluster.yaml has web1 on n1, and its address."""
    world = described.applied()
    for node in world.nodes.values():
        node.part(Links).add_bridge(HOST_BRIDGE)
    address = f"{{name: vip, ip: 192.0.2.9, cidr_netmask: 24, nic: {HOST_BRIDGE}, follows: web1}}"
    described.describe(world, "guests:", f"floating_ips: [{address}]\nguests:")
    world.kvmha("n1", described.APPLY, rc=0)
    world.settle()
    world.guests.end_orders(invariants.find_qemus(world))
    world.events.clear()
    return world


def count(world, words):
    return world.story(2000).count(words)


def read_counts(world, node):
    attributes = world.nodes[node].part(Pacemaker).partition.cib.attributes(node)
    return {name: value for name, value in attributes.items() if name.startswith("fail-count-")}


def test_an_address_that_somebody_removes_stops_and_its_guest_stays():
    world = pair.busy_pair()
    world.kvmha("n1", "guest set web1 migrate=false", rc=0)
    repeated_faults.add_address(world, "web1")
    qemus = list(invariants.find_qemus(world))
    repeated_faults.begin_removals(world)
    world.sleep(300)
    assert 4 <= count(world, "somebody removes vip") <= 7
    repeated_faults.end_all(world)
    assert world.wait_until(lambda: repeated_faults.find_address(world) == ["n1"], BACK_WITHIN_S)
    assert list(invariants.find_qemus(world)) == qemus


def test_the_address_of_an_earlier_release_gets_todays_form_and_nothing_moves():
    def make_old(root):
        before = read_records(root)
        editor.set_value(root, editor.require_element(root, "vip"), "meta_attributes", "critical", None)
        applied_digests.follow(root, before, ("vip",))

    world = with_address()
    pair.begin_edit(world, make_old)
    assert "critical" not in described.live(world).records.resource("vip").meta
    world.sleep(40)
    assert described.live(world).records.resource("vip").meta == {"critical": "false"}
    assert "by hand" not in world.kvmha("n1", described.DIFF, rc=0).out
    assert (count(world, ": stop "), count(world, ": start ")) == (0, 0)


def test_an_address_that_has_failed_follows_its_guest_in_a_failover():
    world = pair.busy_pair()
    repeated_faults.add_address(world, "web1")
    world.events.clear()
    repeated_faults.begin_removals(world)
    assert world.wait_until(lambda: count(world, "n1: stop vip") == 3, 90)
    repeated_faults.end_all(world)
    invariants.cut_power(world, world.nodes["n1"])
    assert world.wait_until(lambda: repeated_faults.find_address(world) == ["n2"], 60)


@pytest.mark.parametrize("build", [pair.pair, clusters.three_nodes], ids=["DRBD", "NFS"])
@pytest.mark.diagnosed
def test_a_guest_that_crashes_while_the_cause_lasts_is_tried_once_on_each_node_and_comes_back(build):
    world = build()
    repeated_faults.begin_crashes(world, "web1")
    world.sleep(150)
    world.events.clear()
    world.sleep(200)
    assert 2 <= count(world, "web1: boots") <= 3 * len(world.nodes)
    repeated_faults.end_all(world)
    assert world.wait_until(lambda: "web1" in invariants.find_places(world), BACK_WITHIN_S)


def test_a_guest_that_has_recovered_elsewhere_stays_there_and_may_fail_over_again():
    world = pair.pair()
    repeated_faults.begin_crashes(world, "web1")
    assert world.wait_until(lambda: count(world, "n1: stop web1") == 3, 90)
    repeated_faults.end_all(world)
    world.sleep(90)
    assert (invariants.find_places(world), count(world, "boots on n2")) == ({"web1": "n2"}, 1)
    assert read_counts(world, "n1") == {"fail-count-web1#monitor_10000": "2"}
    assert "QEMU was killed" in world.kvmha("n1", "status").out


def test_no_failure_is_forgotten_if_that_would_draw_the_running_guest_back():
    def unstick(root):
        editor.set_value(root, editor.require_element(root, "web1"), "meta_attributes", "resource-stickiness", "0")

    world = pair.pair()
    pair.edit_cib(world, unstick)
    repeated_faults.begin_crashes(world, "web1")
    assert world.wait_until(lambda: count(world, "n1: stop web1") == 3, 90)
    repeated_faults.end_all(world)
    world.sleep(60)
    assert invariants.find_places(world) == {"web1": "n2"}


def test_a_guest_stays_down_if_its_monitor_says_so():
    def stop_on_failure(root):
        root.find("configuration/resources/primitive[@id='web1']//op[@name='monitor']").set("on-fail", "stop")

    world = pair.pair()
    pair.edit_cib(world, stop_on_failure)
    world.guests.allow("web1", STOP)
    assert world.run("n1", "virsh", "destroy", "web1").rc == 0
    world.sleep(90)
    assert not invariants.find_places(world)
    world.kvmha("n1", "guest start web1", rc=0)


def test_a_replica_that_somebody_takes_down_again_and_again_comes_back():
    world = pair.pair()
    replicas = world.nodes["n2"].part(Drbd).replicas
    (qemu,) = invariants.find_qemus(world)
    for failures in range(1, 4):
        assert world.wait_until(lambda: "web1-vda" in replicas, 30)
        world.sleep(5)
        assert world.run("n2", "drbdsetup", "down", "web1-vda").rc == 0
        assert world.wait_until(lambda wanted=[str(failures)]: [*read_counts(world, "n2").values()] == wanted, 30)
    world.sleep(10)
    assert "web1-vda" not in replicas
    assert world.wait_until(lambda: "web1-vda" in replicas, BACK_WITHIN_S)
    assert list(invariants.find_qemus(world)) == [qemu]
