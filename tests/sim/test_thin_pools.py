"""Thin pools that do not zero their chunks, and snapshots of their metadata that nobody uses."""

from __future__ import annotations

import pytest

from kvmha.policy.values.units import GIB, MIB
from kvmha.storage import layers
from kvmha.store.files import THIN_METADATA
from tests.sim import clusters, invariants
from tests.sim.guests import END, REWIND
from tests.sim.moments import held
from tests.sim.pair import IMAGE, NODES, replica
from tests.sim.refusals import assert_call_refused, assert_refused
from tests.sim.test_thin_disks import DISK, FAR, FIELDS, read_disk, stop, write
from tests.sim.tools import timers
from tests.sim.tools.lvm import OLD_DATA, Lvm
from tests.sim.verbs.backups import run
from tests.sim.week import bring_back, lose, set_up_pair

RESTORE = "backup restore web1 --confirm web1"
NO_ZEROING = "vg0/pool does not zero its blocks, so the disk would get old data"
MESSAGE = ("dmsetup", "message", "/dev/mapper/vg0-pool-tpool", "0")


def find_pool(world, node="n1"):
    return world.nodes[node].part(Lvm).pools["vg0/pool"]


@clusters.stored
def large_chunks():
    """Return the pair with chunks of 1 MiB, and web1, which has a file at FAR and a backup."""
    world = set_up_pair()
    for node in NODES:
        find_pool(world, node).chunk_size = MIB
    invariants.watch(run(world, f"guest create web1 {FIELDS}"))
    write(world, FAR, "a file")
    return run(world, "backup run web1")


def trim(world, offset):
    """Have the guest give a chunk back to the pools."""
    (qemu,) = invariants.find_qemus(world)
    qemu.disks["vda"].image.copy_from({}, offset, offset + MIB)
    for node in NODES:
        del replica(world, node, DISK).lower.blocks[offset // MIB]


def stop_zeroing(world, *nodes):
    for node in nodes:
        assert world.run(node, "lvchange", "--zero", "n", "vg0/pool").rc == 0


# ---------------------------------------------------------------------- zeroing


def test_a_write_uncovers_old_data_only_without_zeroing():
    world = timers.stop(large_chunks())
    stop_zeroing(world, "n2")
    write(world, FAR + GIB, "new")
    assert [OLD_DATA in read_disk(world, node).values() for node in NODES] == [False, True]
    trim(world, FAR + GIB)


@pytest.mark.parametrize("nodes", [NODES, ("n2",)], ids=["both", "the peer"])
def test_a_restore_after_somebody_has_switched_the_zeroing_off_gives_both_replicas_just_the_backup(nodes):
    world = large_chunks()
    expected = read_disk(world)
    trim(world, FAR)
    stop(world).guests.allow("web1", REWIND)
    stop_zeroing(world, *nodes)
    timers.wait_for_watch(world)
    run(world, RESTORE)
    assert read_disk(world) == read_disk(world, "n2") == expected
    assert any("vg0/pool: zeroes its blocks from now on" in text for _at, _tag, text, _fields in world.nodes["n2"].log)


def test_a_pool_without_replicas_stays_as_it_is():
    world = large_chunks()
    assert world.run("n1", "lvcreate", "--thin", "--virtualsize", f"{GIB}b", "--name", "other", "vg1/pool").rc == 0
    assert world.run("n1", "lvchange", "--zero", "n", "vg1/pool").rc == 0
    timers.wait_for_watch(world)
    assert not world.nodes["n1"].part(Lvm).pools["vg1/pool"].zeroes_blocks


def test_no_restore_writes_into_a_pool_that_does_not_zero():
    world = run(large_chunks(), "snapshot create web1")
    trim(world, FAR)
    timers.stop(stop(world))
    stop_zeroing(world, "n1")
    for line in (RESTORE, "snapshot restore web1 --confirm web1"):
        assert_refused(world, line, NO_ZEROING)


def test_no_writer_reaches_a_device_in_a_pool_that_does_not_zero():
    def write_to_it(host):
        with layers.reach(host, layers.plain_disk(host, "/dev/drbd100"), write=True):
            pass

    world = timers.stop(large_chunks())
    stop_zeroing(world, "n1")
    assert_call_refused(world, write_to_it, NO_ZEROING, error=layers.LayerError)


def test_no_image_is_copied_to_a_volume_of_a_pool_that_does_not_zero():
    world = timers.stop(large_chunks())
    assert world.run("n1", "lvcreate", "--thin", "--virtualsize", f"{GIB}b", "--name", "own", "vg0/pool").rc == 0
    stop_zeroing(world, "n1")
    fields = f"memory=512M vcpu=1 network=none image={IMAGE}"
    assert_refused(world, f"guest create web2 {fields} disk=/dev/vg0/own", NO_ZEROING)
    for line in (f"guest create web2 {fields} disk=1G", "disk add web1 1G", "guest clone web1 web2 --keep-identity"):
        assert_refused(world, line, "vg0/pool on n1 does not zero its blocks")


# ------------------------------------------------------------ metadata snapshots


@pytest.mark.parametrize("fault", ["kill", "power cut"])
def test_the_watch_releases_the_metadata_snapshot_of_a_dead_backup_and_the_pool_frees_blocks_again(fault):
    world = large_chunks()
    pool = find_pool(world)
    with held(world, "backup run web1", "release_metadata_snap") as command:
        used = pool.used
        trim(world, FAR)
        world.sleep(2 * timers.WATCH_S)
        assert pool.metadata_snapshot is not None, "released while its command lives"
        assert pool.used == used
        if fault == "kill":
            command.command.end()
        else:
            world.guests.allow("web1", END)
            lose(world, "n1")
            assert pool.metadata_snapshot is not None
            bring_back(world, "n1")
    world.sleep(60)
    assert pool.metadata_snapshot is None
    assert pool.used < used
    assert not world.nodes["n1"].files.names(THIN_METADATA.path)


def test_the_metadata_snapshot_of_another_program_stays_and_is_named():
    world = large_chunks()
    assert "metadata snapshot" not in world.kvmha("n1", "host check").out
    assert world.run("n2", *MESSAGE, "reserve_metadata_snap").rc == 0
    timers.wait_for_watch(world)
    said = world.kvmha("n2", "host check").out
    assert "vg0/pool has a metadata snapshot of another program" in said
    assert " ".join((*MESSAGE, "release_metadata_snap")) in said
    assert world.run("n2", *MESSAGE, "release_metadata_snap").rc == 0
    assert "metadata snapshot" not in world.kvmha("n2", "host check").out
