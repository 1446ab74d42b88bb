"""A guest is to migrate while one of its replicas restarts: the watch breaks the transition that cannot end."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker.cib import editor
from tests.sim import invariants, pair
from tests.sim.dead_disks import fail_disk
from tests.sim.guests import END
from tests.sim.tools import timers
from tests.sim.tools.cib import TIMED_OUT
from tests.sim.tools.controller import LOOP_S
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.executor import Result
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.violation import Violation

pytestmark = pytest.mark.covers("kvmha/features/reconcile/")

ONE_DISK = ("web1-vda",)
BOTH_DISKS = ("web1-vda", "web1-vdb")


def locate(root, node, score):
    name = editor.unused_id(root, "by-hand")
    location = root.makeelement("rsc_location", {"id": name, "rsc": "web1", "node": node, "score": score})
    editor.find_or_add_section(root, "constraints").append(location)


def ban(root):
    locate(root, "n1", "-INFINITY")


def prefer_n2(root):
    locate(root, "n2", "INFINITY")


def standby(root):
    editor.set_value(root, root.find("configuration/nodes/node[@uname='n1']"), "instance_attributes", "standby", "on")


def time_out_monitors(world, node, disks=ONE_DISK, *, is_once=False):
    """Report the monitors of replicas as killed, so that their agent sets no score; once, or until their restart."""
    names = [f"drbd-{disk}" for disk in disks]
    for call in world.nodes[node].part(Pacemaker).executor.recurring:
        if call.action.resource in names:
            call.last_result = (1, TIMED_OUT)
            call.report(call.action, Result(call.number, world.wall_clock(), 1, TIMED_OUT))
            if not is_once:
                call.report = lambda _action, _result: None


def load_pair():
    world = pair.pair()
    world.events.clear()
    return world


def assert_loop_has_ended(world):
    world.settle()
    timers.wait_for_watch(world)
    timers.wait_for_watch(world)
    assert any(text.startswith("a transition cannot end") for _at, text in world.events), world.story()
    assert invariants.find_places(world) == {"web1": "n2"}, world.story()
    invariants.check_nothing_left(world, ("standby of n1", "drbd-fence-"))
    root = invariants.find_partitions(world)[0].cib.root
    assert root.xpath("//primitive[@id='web1']//nvpair[@name='allow-migrate']/@value") == ["true"]
    assert root.xpath("//primitive[@id='web1']//op[@name='migrate_to']/@on-fail") == ["block"]


@pytest.mark.lasting_fault("a disk has failed")
@pytest.mark.parametrize(
    ("is_pinned", "said"),
    [(True, "cannot migrate while its replica restarts"), (False, "the replica web1-vda has failed")],
    ids=["in-a-loop", "blocked-by-its-migration"],
)
def test_a_banned_guest_that_loses_its_disk_and_the_link_restarts_on_the_host_with_its_data(is_pinned, said):
    world = load_pair()
    invariants.excuse(world, world.nodes["n1"])
    (partition,) = invariants.find_partitions(world)
    if is_pinned:
        # A guest that writes ends the loop by itself, as its own monitor fails.
        world.watchers.remove(invariants.write_records)
        pair.begin_edit(world, lambda root: locate(root, "n1", "INFINITY"))
    fail_disk(world, "n1")
    world.sleep(1)
    world.cut_path("drbd")
    assert world.wait_until(lambda: any("fail-count" in name for name in partition.cib.attributes("n1")), 120)
    pair.begin_edit(world, ban)
    assert world.wait_until(lambda: invariants.find_places(world) == {"web1": "n2"}, 100), world.story()
    assert f"web1: {said}" in world.story(200), world.story(60)


@pytest.mark.parametrize(("wish", "ill"), [(prefer_n2, "n1"), (ban, "n2")])
def test_a_guest_that_can_neither_stay_nor_migrate_is_restarted_on_its_target(wish, ill):
    world = load_pair()
    world.guests.allow("web1", END)
    pair.begin_edit(world, wish)
    time_out_monitors(world, ill)
    assert_loop_has_ended(world)


@pytest.mark.parametrize("disks", [ONE_DISK, BOTH_DISKS])
def test_a_guest_that_may_stay_migrates_live_after_the_restart_of_its_target(disks):
    world = load_pair()
    pair.begin_edit(world, prefer_n2)
    time_out_monitors(world, "n2", disks)
    assert_loop_has_ended(world)
    assert "n2: start drbd-web1-vda" in world.story(200)
    assert "web1: boots" not in world.story(200)
    assert {pair.replica(world, node, disk).disk for node in pair.NODES for disk in BOTH_DISKS} == {UP_TO_DATE}


@pytest.mark.parametrize("ill", pair.NODES)
def test_one_monitor_that_times_out_restarts_no_guest(ill):
    world = load_pair()
    pair.begin_edit(world, ban)
    time_out_monitors(world, ill, is_once=True)
    world.kvmha("n1", "cluster watch")
    assert_loop_has_ended(world)
    assert "web1: boots" not in world.story(200)


def test_in_a_standby_the_guest_runs_on_while_the_monitor_of_its_only_target_times_out():
    world = load_pair()
    pair.begin_edit(world, standby)
    time_out_monitors(world, "n2")
    world.sleep(3 * LOOP_S)
    assert invariants.find_places(world) == {"web1": "n1"}
    status = world.kvmha("n1", "status").out
    assert "drbd-web1-vda monitor on n2" in status
    assert "is-managed" not in status
    world.run("n2", "crm_resource", "--cleanup", "--resource", "drbd-web1-vda", "--node", "n2")
    timers.wait_for_watch(world)
    assert_loop_has_ended(world)
    assert "web1: stays on n1 until web1-vda is well on n2" in world.story(400)
    assert "web1: boots" not in world.story(400)


def test_a_host_shuts_down_while_the_monitor_of_the_only_target_times_out():
    world = load_pair()
    world.guests.allow("web1", END)
    invariants.excuse(world, world.nodes["n1"])
    world.start("n1", "systemctl", "reboot")
    assert world.wait_until(lambda: "shutdown" in invariants.find_partitions(world)[0].cib.attributes("n1"), 60)
    time_out_monitors(world, "n2")
    boots = world.nodes["n1"].boots
    assert world.wait_until(lambda: world.nodes["n1"].boots > boots, 600), world.story()
    assert "a transition cannot end" in world.story(400)


def test_a_loop_that_stays_fails_the_story():
    world = timers.stop(pair.pair())
    pair.begin_edit(world, ban)
    time_out_monitors(world, "n1")
    with pytest.raises(Violation, match="each transition can end"):
        world.settle()


def test_the_failure_of_a_replica_starts_the_watch():
    world = load_pair()
    time_out_monitors(world, "n2")
    world.settle()
    timers.wait_for_watch(world)
    assert b"fail-count-drbd-web1-vda" in world.nodes["n1"].files.read("/run/kvmha/watch.done")
