"""Backups and snapshots together with what else happens to a guest's disks."""

from __future__ import annotations

import json

import pytest

from kvmha.store.files import BEGUN_SNAPSHOTS
from tests.sim import clusters, faults, invariants
from tests.sim.guests import END, MIB, REWIND, STOP
from tests.sim.moments import held
from tests.sim.tools import images
from tests.sim.verbs import backups
from tests.sim.verbs.backups import EARLY, LATE, run
from tests.sim.verbs.disks import find_disks


def open_disks(world, guest):
    return {
        target: images.Image(world.nodes["n1"], image.path, image.image_format)
        for target, image in find_disks(world, guest).items()
    }


def kill_at(world, line, words, count):
    """Kill a command on n2 before its step with these words comes for the n-th time; tell whether it came so far."""
    command = world.start("n2", "kvmha", *line.split())
    seen = []

    def on_step(process, name):
        if process.origin is command and any(word in name for word in words):
            seen.append(name)
            if len(seen) == count:
                command.end()

    world.on_step = on_step
    done = world.finish(command)
    world.on_step = None
    world.settle()
    assert done.rc == (-9 if len(seen) == count else 0), done.err
    return done.rc != 0


@clusters.stored
def after_failover():
    """db1, with vdb in a pool, had the bitmaps of its backup in use when its node lost its power."""
    world = run(backups.with_backup(), "disk move db1 vdb one --override", "backup run db1")
    world.guests.allow("db1", STOP)
    run(world, "guest stop db1", "guest start db1")
    invariants.cut_power(world, world.nodes["n2"])
    world.settle()
    assert all(list(image.qcow2.bitmaps.values()) == [None] for image in open_disks(world, "db1").values())
    return world


@pytest.mark.parametrize("target", ["vda", "vdb"])
@pytest.mark.parametrize("before", [(), ("guest stop db1",)], ids=["running", "stopped"])
def test_a_disk_grows_although_a_failover_has_broken_the_bitmap_of_its_backup(target, before):
    world = run(after_failover(), *before, f"disk grow db1 {target} 32M")
    assert open_disks(world, "db1")[target].size == 32 * MIB
    assert backups.is_backed_up("db1")(run(world, "backup run db1"))


def test_a_restore_writes_nothing_if_only_its_own_node_may_have_the_note_that_keeps_the_guest_stopped():
    world = backups.stopped_with_backup()
    steps = []
    with held(world, backups.RESTORE.line, "cibadmin --patch") as restore:
        faults.inject(world, faults.CUT, world.nodes["n1"], restore.command)
        world.on_step = lambda _process, name: steps.append(name)
    assert restore.done.rc != 0
    assert not [name for name in steps if name.startswith("NBD: write")]


def test_each_disk_keeps_one_bitmap():
    (web1,) = (each for each in invariants.find_qemus(backups.with_three_backups()) if each.name == "web1")
    assert [len(disk.image.bitmaps) for disk in web1.disks.values()] == [1, 1]


def test_a_killed_snapshot_restore_continues_and_a_grown_disk_keeps_its_size():
    world = backups.without_backup()
    run(world, "disk move db1 vda one", "snapshot create db1", "disk grow db1 vda 24M", "backup run db1")
    backups.write_mark(world, LATE)
    world.guests.allow("db1", END, REWIND)
    count = 1
    while kill_at(world, "snapshot restore db1 --confirm db1", (" snapshot -a", " bitmap ", " resize "), count):
        assert invariants.find_leftovers(world) == ["db1 is kept stopped"]
        count += 1
    assert (count > 3, invariants.find_leftovers(world)) == (True, [])
    assert backups.has_mark(backups.read_disks(world, "db1"), EARLY)
    assert open_disks(world, "db1")["vda"].size == 24 * MIB


@pytest.mark.parametrize("line", ["backup restore db1 --confirm db1", "snapshot restore db1 --confirm db1"])
def test_a_restore_leaves_zeros_in_the_part_of_a_disk_that_has_grown_since(line):
    world = run(backups.with_backup(), "disk grow db1 vda 24M")
    (db1,) = (each for each in invariants.find_qemus(world) if each.name == "db1")
    assert db1.write("vda", 22 * MIB, b"newer".ljust(512, b"\0"))
    invariants.write_records(world, 3)
    world.guests.allow("db1", STOP, REWIND)
    assert backups.read_disks(run(world, "guest stop db1"), "db1")["vda"][22 * MIB] == b"newer"
    disks = backups.read_disks(run(world, line), "db1")
    assert (backups.has_mark(disks, EARLY), 22 * MIB in disks["vda"]) == (True, False)
    assert open_disks(world, "db1")["vda"].size == 24 * MIB


def test_what_a_killed_snapshot_create_has_left_is_not_restored_and_goes_with_the_next():
    world = backups.without_backup()
    world.guests.allow("db1", STOP)
    assert kill_at(run(world, "guest stop db1"), "snapshot create db1", (" snapshot -c",), 2)
    assert "lacks vdb" in world.kvmha("n2", "snapshot restore db1 --confirm db1", rc=2).err
    run(world, "snapshot create db1", node="n2")
    assert len(json.loads(world.kvmha("n2", "snapshot list db1 --json", rc=0).out)) == 1
    assert [len(each) for each in backups.list_snapshots(world, "db1")] == [1, 1]
    assert world.nodes["n2"].files.names(BEGUN_SNAPSHOTS.path) == []
