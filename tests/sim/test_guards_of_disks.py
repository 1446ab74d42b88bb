"""The guards in the steps of kvmha disk and kvmha pool. The invariants are watched all along."""

from __future__ import annotations

import os

import pytest

from tests.sim import clusters, faults, invariants
from tests.sim.files import Folder
from tests.sim.guests import DROP, STOP
from tests.sim.moments import held
from tests.sim.tools.images import NFS_LEASE_S
from tests.sim.tools.lvm import Lvm
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import pair
from tests.sim.verbs.disks import (
    MIB,
    find_disks,
    has_size,
    is_in_pool,
    list_pool,
    pool_disks,
    stopped_guest,
    unused_disk,
)

DISK_OF_DB1 = f"{clusters.SHARED}/db1-vda.qcow2"
DISK_OF_WEB1 = f"{clusters.SHARED}/web1-vda.qcow2"


def find_qemu(world, name):
    (qemu,) = (each for each in invariants.find_qemus(world) if each.name == name)
    return qemu


def assert_runs_on_old_disk(world):
    qemu = find_qemu(world, "db1")
    assert qemu.is_executing
    assert qemu.disks["vda"].image.path == find_disks(world, "db1")["vda"].path == DISK_OF_DB1


def test_a_failover_between_the_new_definition_and_the_pivot_finds_all_writes():
    world = clusters.three_nodes()
    with held(world, "disk move db1 vda one", "blockJobAbort"):
        invariants.write_records(world, 3)
        invariants.cut_power(world, world.nodes["n2"])
    qemu = find_qemu(world, "db1")
    assert is_in_pool("db1", "vda", "one")(world)
    assert world.guests.find_loss(qemu.uuid, qemu.read_disks()) == ""


def test_a_move_that_meets_the_lock_of_a_dead_node_says_how_long_to_wait():
    world = clusters.three_nodes()
    with held(world, "disk move db1 vda one", "suspend db1", node="n2"):
        # QEMU still changes to the copy, so only that has a lock when its node is fenced.
        world.nodes["n2"].is_broken = True
        faults.inject(world, faults.CUT, world.nodes["n2"])
    early = world.kvmha("n1", "disk move db1 vda one", rc=1)
    assert early.err.endswith("if a node has just died, NFS keeps its lock for about 90 s: try again then\n")
    assert_runs_on_old_disk(world)
    world.sleep(NFS_LEASE_S)
    world.kvmha("n1", "disk move db1 vda one", rc=0)
    assert is_in_pool("db1", "vda", "one")(world)


def test_a_guest_that_has_run_since_its_copy_stays_on_its_disk():
    world = stopped_guest()
    with held(world, "disk move web1 vda one", "qemu-img convert", "crm_simulate") as move:
        move.unrefused("n2", "guest start web1")
        invariants.write_records(world, 3)
        world.kvmha("n2", "guest stop web1", rc=0)
    assert (move.done.rc, find_disks(world, "web1")["vda"].path) == (1, DISK_OF_WEB1)
    assert "was started, stopped or migrated during the copy" in move.done.err


def test_a_guest_whose_copy_fails_just_before_the_switch_stays_on_its_disk():
    world = clusters.three_nodes()
    with held(world, "disk move db1 vda one", "suspend db1") as move:
        find_qemu(world, "db1").disks["vda"].mirror.cancel()
        invariants.write_records(world, 3)
    assert move.done.rc == 1
    assert "is no longer complete" in move.done.err
    assert_runs_on_old_disk(world)


def test_a_guest_that_its_agent_has_resumed_stays_on_its_disk():
    world = clusters.three_nodes()
    with held(world, "disk move db1 vda one", "suspend db1", "cibadmin --query") as move:
        assert not find_qemu(world, "db1").is_executing
        assert world.wait_until(lambda: find_qemu(world, "db1").is_executing, 600)
        world.sleep(5)
    assert move.done.rc == 1
    assert "so the agent has resumed the guest" in move.done.err
    assert_runs_on_old_disk(world)


@pytest.mark.forged("the definition is edited past the claim of the move")
def test_a_disk_that_has_taken_the_place_of_the_copied_one_stays():
    world = stopped_guest()
    other = f"{clusters.SHARED}/repaired.qcow2"
    files = world.nodes["n1"].files
    with held(world, "disk move web1 vda one", "qemu-img convert", "cibadmin --query") as move:
        assert world.run("n1", "qemu-img", "convert", "-f", "qcow2", "-O", "qcow2", DISK_OF_WEB1, other).rc == 0
        files.put(f"{clusters.SHARED}/web1.xml", files.read("/root/web1.xml").decode().replace(DISK_OF_WEB1, other))
        move.unrefused("n2", f"guest edit web1 {clusters.SHARED}/web1.xml")
    assert (move.done.rc, find_disks(world, "web1")["vda"].path) == (1, other)
    assert "was changed in its definition during the copy" in move.done.err


def test_a_disk_never_shrinks():
    world = pool_disks()
    assert "cannot shrink" in world.kvmha("n1", "disk grow db1 vdb 8M", rc=2).err
    assert has_size("db1", "vdb", 16 * MIB)(world)


def test_a_disk_that_the_guest_does_not_release_is_not_given_up():
    world = pool_disks()
    world.part(Habits).keep_disks.add("db1")
    world.guests.allow("db1", DROP)
    assert "has not released vdb" in world.kvmha("n1", "disk remove db1 vdb", rc=1).err
    assert [disk.unused_since for disk in pair.read_disks(world).values()] == [0]
    # The remedy asks for this: unmount it in the guest.
    world.part(Habits).keep_disks.discard("db1")


def test_prune_keeps_a_disk_that_a_resource_has_named_since_it_looked():
    world = unused_disk()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    (name,) = list_pool(world, "one")
    # A definition would end the disk's seven days by itself; a parameter that is set by hand does not.
    value = f"<nvpair id='by-hand-probe' name='monitor_scripts' value='/root/check {clusters.SHARED}/one/{name}'/>"
    change = f"<primitive id='web1'><instance_attributes id='by-hand'>{value}</instance_attributes></primitive>"
    with held(world, "pool prune", "kvmha-probe", "cibadmin --query") as prune:
        assert world.run("n2", "cibadmin", "--modify", "--scope", "resources", "--xml-text", change).rc == 0
    assert list_pool(world, "one") == [name]
    assert "the configuration was changed in the meantime" in prune.done.err


def test_prune_keeps_a_replicated_disk_that_was_opened_since_it_looked():
    world = pair.with_old_disk()
    device = f"/dev/drbd{pair.read_disks(world)[pair.VDB].minor}"
    boots = [node.boots for node in world.nodes.values()]
    with held(world, "pool prune", "cibadmin --patch") as prune:
        world.nodes["n1"].add_process(["dd", f"if={device}"]).open_files.append((device, os.O_RDONLY))
    assert "in use by" in prune.done.err
    assert pair.is_replicated(world, pair.VDB)
    assert [node.boots for node in world.nodes.values()] == boots


def test_no_disk_moves_to_a_pool_that_it_would_fill():
    world = pair.pair()
    world.nodes["n2"].part(Lvm).pools["vg1/pool"].size = 16 * MIB
    assert "% full on n2" in world.kvmha("n1", "disk move web1 vda slow", rc=2).err
    assert pair.has_disks(world, "web1", vda=16, vdb=8)


def test_no_disk_is_made_in_a_folder_that_another_node_has_not_mounted():
    world = clusters.three_nodes()
    files = world.nodes["n3"].files
    files.put(clusters.SHARED, Folder(world.new_volume()))
    files.make_folders(f"{clusters.SHARED}/one")
    assert "is not there on n3" in world.kvmha("n1", "disk add db1 16M pool=one", rc=2).err
    assert list_pool(world, "one") == []


def test_a_guest_whose_node_is_cut_off_in_the_switch_stays_paused_until_that_is_fenced():
    world = clusters.three_nodes()
    with held(world, "disk move web1 vdb two", "suspend web1"):
        faults.inject(world, faults.CUT, world.nodes["n1"], None)
    assert invariants.find_places(world)["web1"] != "n1"
    assert not is_in_pool("web1", "vdb", "two")(world)


def test_a_switch_goes_on_when_another_node_has_been_fenced():
    world = clusters.three_nodes()
    with held(world, "disk move web1 vdb two", "suspend web1") as move:
        faults.inject(world, faults.CUT, world.nodes["n3"], None)
    assert move.done.rc == 0
    assert invariants.find_places(world)["web1"] == "n1"
