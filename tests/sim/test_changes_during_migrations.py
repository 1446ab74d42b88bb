"""A command changes the configuration while the cluster itself migrates another guest."""

from __future__ import annotations

import pytest

from tests.sim import clusters, faults, invariants, pace, recovery
from tests.sim.described import live
from tests.sim.guests import END
from tests.sim.tools import timers

REBOOT = ("systemctl", "reboot")
STANDBY = ("crm_attribute", "--node", "n2", "--name", "standby", "--update", "on")

CHANGE = "guest set web1 priority=5"


@clusters.stored
def guest_on_each_node():
    world = clusters.three_nodes()
    clusters.add_guest(world, "n1", "vm1", "raw")
    return world


def begin_migration(order):
    """Return the cluster while db1 leaves n2 for n3. With one guest on each, the scheduler likes n1 as much."""
    world = guest_on_each_node()
    world.part(pace.Pace).migration_s = 20.0
    world.events.clear()
    world.start("n2", *order)
    world.sleep(5)
    return world


def change(world):
    """Return the cluster once the command has written its change. It goes on to wait for the migration."""
    world.start("n1", "kvmha", *CHANGE.split())
    assert world.wait_until(lambda: live(world).records.resource("web1").meta["priority"] == "5", 5)
    assert invariants.find_places(world)["db1"] == "n2"
    return world


@pytest.mark.parametrize("order", [REBOOT, STANDBY], ids=["reboot", "standby"])
def test_the_guest_keeps_its_target_and_is_not_restarted(order):
    world = change(begin_migration(order))
    status = world.kvmha("n1", "status --json").out
    world.settle()
    assert invariants.find_places(world)["db1"] == "n3"
    assert "db1: boots" not in world.story(1000)
    assert "db1: keeps n3 as the target of a migration" in status
    timers.wait_for_watch(world)
    assert "kvmha-stay-db1" not in invariants.find_leftovers(world)


def test_a_guest_whose_migration_fails_after_the_change_keeps_running():
    world = change(begin_migration(STANDBY))
    assert world.run("n2", "virsh", "domjobabort", "db1").rc == 0
    assert world.wait_until(lambda: "migrate_to db1: 1" in world.story(1000), 60)
    assert invariants.find_places(world)["db1"] == "n2"
    assert world.run("n1", *STANDBY[:-1], "off").rc == 0
    world.sleep(180)
    assert "db1: boots" not in world.story(1000)
    assert (recovery.list_troubles(world), invariants.find_leftovers(world)) == ([], [])


def test_a_guest_whose_target_is_lost_after_the_change_runs_on_another_node():
    world = change(begin_migration(REBOOT))
    world.guests.allow("db1", END)
    faults.inject(world, faults.POWER, world.nodes["n3"])
    faults.end_all(world)
    world.sleep(180)
    assert set(invariants.find_places(world)) == {"web1", "db1", "vm1"}
    assert (recovery.list_troubles(world), invariants.find_leftovers(world)) == ([], [])


def test_a_start_waits_for_the_end_of_the_migration():
    world = begin_migration(STANDBY)
    assert "waiting" not in world.kvmha("n1", "guest start db1 --dry-run", rc=0).out
    assert invariants.find_places(world)["db1"] == "n2"
    done = world.kvmha("n1", "guest start db1", rc=0)
    assert "db1: waiting for the end of its migration" in done.out + done.err
    assert invariants.find_places(world)["db1"] == "n3"
    assert "db1: boots" not in world.story(1000)


def test_a_change_without_a_migration_sets_no_constraint():
    world = begin_migration(REBOOT)
    world.settle()
    world.kvmha("n1", CHANGE, rc=0)
    assert invariants.find_leftovers(world) == []
