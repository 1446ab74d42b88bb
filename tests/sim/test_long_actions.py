"""A node is lost while an action runs, during which Pacemaker decides nothing."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import disk_elements
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import target_role
from tests.sim import clusters, faults, invariants, pace, pair
from tests.sim.guests import END, STOP
from tests.sim.test_real_time import ALL_ON_N1, confirm_off, expect_places, hit, hit_in_migration, list_migrating

OTHERS_ON_N1 = {name: "n1" for name in pair.PLACES if name != "web1"}

FENCED_WITHIN_S = 25
"""corosync's time to miss a node, the delays of a pair, and the device's time."""


def three_nodes():
    world = clusters.three_nodes()
    world.events.clear()
    world.part(pace.Pace).migration_s = 40.0
    return world


def expect_fencing(world, name):
    assert world.wait_until(lambda: f": fences {name}" in world.story(), FENCED_WITHIN_S), world.story()


def find_qemu(world, name):
    return next((each for each in invariants.find_qemus(world) if each.name == name), None)


def find_driver(world, name):
    return find_qemu(world, name).disks["vda"].element.find("driver")


def set_role(world, resource, role):
    def play(process):
        cib.apply_edit(process.node.host, lambda root: target_role.write(root, resource, role))

    world.finish(world.nodes["n1"].spawn(["pcs"], play=play))


def begin_slow_stop(world):
    pace.slow_down(world, "shutdown_s")
    world.guests.allow("web1", STOP)
    set_role(world, "web1", "Stopped")
    world.sleep(10)


# ------------------------------------------------------------------ migrations


@pytest.mark.parametrize("io", ["threads", "native"])
def test_the_target_of_a_migration_dies(io):
    """A guest that an earlier version has started has native I/O, and a monitor that waits with its disk."""
    world = pair.busy_pair()
    find_driver(world, "web1").set("io", io)
    qemu = find_qemu(world, "web1")
    hit_in_migration(world, "migrate web1 n2", faults.POWER, "n2")
    expect_fencing(world, "n2")
    expect_places(world, ALL_ON_N1, 30)
    assert find_qemu(world, "web1") is qemu
    assert world.story().count("fences n2") == 1


def test_the_target_of_a_migration_dies_with_its_controller():
    world = pair.busy_pair()
    qemu = find_qemu(world, "web1")
    hit_in_migration(world, "migrate web1 n2", faults.MAINS, "n2")
    world.sleep(300)
    confirm_off(world)
    expect_places(world, ALL_ON_N1)
    assert find_qemu(world, "web1") is qemu


def test_a_migration_gives_way_to_the_guests_of_a_third_node():
    world = three_nodes()
    qemu = find_qemu(world, "web1")
    hit_in_migration(world, "migrate web1 n3", faults.POWER, "n2")
    assert world.wait_until(lambda: "n2 was fenced, and the failover of db1" in world.story(), 15), world.story()
    # The NFS server keeps the locks of n2 for 90 s.
    assert world.wait_until(lambda: "db1" in invariants.find_places(world), 90), world.story()
    assert find_qemu(world, "web1") is qemu


def test_a_migration_goes_on_if_nothing_ran_on_the_third_node():
    world = three_nodes()
    world.start("n1", "kvmha", "migrate", "web1", "n2")
    assert world.wait_until(lambda: list_migrating(world), 60)
    hit(world, faults.POWER, "n3")
    expect_fencing(world, "n3")
    world.settle()
    assert invariants.find_places(world)["web1"] == "n2"


def test_a_migration_goes_on_if_its_failure_would_restart_the_guest():
    def allow_restart(root):
        for operation in root.iterfind(".//op[@name='migrate_to']"):
            operation.set("on-fail", "restart")

    world = three_nodes()
    pair.edit_cib(world, allow_restart)
    move = '<rsc_location id="move" rsc="web1" node="n3" score="INFINITY"/>'
    assert world.run("n1", "cibadmin", "--create", "--scope", "constraints", "--xml-text", move).rc == 0
    world.sleep(10)
    hit(world, faults.POWER, "n2")
    expect_fencing(world, "n2")
    world.sleep(10)
    assert list_migrating(world) == ["web1"]


# ------------------------------------------------------------ stops and splits


def test_a_host_dies_while_a_guest_of_the_other_shuts_down():
    world = pair.busy_pair()
    begin_slow_stop(world)
    hit(world, faults.POWER, "n2")
    expect_fencing(world, "n2")
    expect_places(world, OTHERS_ON_N1)
    assert "killed on a frozen disk" not in world.story()


def test_a_host_dies_with_its_controller_while_a_guest_of_the_other_shuts_down():
    world = pair.busy_pair()
    begin_slow_stop(world)
    world.guests.allow("web1", END)
    hit(world, faults.MAINS, "n2")
    world.sleep(300)
    assert "  n1: stop web1\n" in world.story(500)
    assert find_qemu(world, "web1").is_held
    confirm_off(world)
    expect_places(world, OTHERS_ON_N1)
    world.kvmha("n1", "guest start web1", rc=0)


@pytest.mark.parametrize(("important", "loser"), [("db1", "n2"), ("mail", "n1")])
def test_the_side_with_the_higher_priority_survives_a_split_during_a_stop(important, loser):
    world = pair.busy_pair()
    world.kvmha("n1", f"guest set {important} priority=10", rc=0)
    begin_slow_stop(world)
    hit(world, faults.CUT, "n2")
    expect_fencing(world, loser)
    assert world.story().count(": fences ") == 1


def test_a_node_without_quorum_fences_nobody_during_a_stop():
    world = pace.slow_down(three_nodes(), "fencing_s")
    begin_slow_stop(world)
    hit(world, faults.QUORUM, "n1")
    world.sleep(70)
    assert "fences" not in world.story()


# -------------------------------------------------------------- QEMU's monitor


def test_a_new_disk_on_drbd_has_no_native_io():
    assert find_driver(pair.pair(), "web1").get("io") is None


def test_an_older_guest_loses_its_native_io_at_its_next_start(monkeypatch):
    def make_old_driver(image_format):
        driver = disk_elements.make_driver(image_format)
        driver.set("io", "native")
        return driver

    world = pair.empty_pair()
    monkeypatch.setattr("kvmha.actions.pools.disk_element.make_driver", make_old_driver)
    world.kvmha("n1", f"guest create web1 memory=512M vcpu=1 disk=16M network=none image={pair.IMAGE}", rc=0)
    assert find_driver(world, "web1").get("io") == "threads"
    world.kvmha("n1", "disk add web1 8M", rc=0)
    assert "next start" not in world.kvmha("n1", "guest show web1", rc=0).out + world.kvmha("n1", "guest list").out
