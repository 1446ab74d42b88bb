"""On thin volumes, backups, restores, moves and new replicas cost what a disk's data do, and lose none of them."""

from __future__ import annotations

import re
from unittest import mock

import pytest

from kvmha.actions.pools import used_parts
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.features.backup import backup_job
from kvmha.policy.values.units import GIB, MIB
from kvmha.storage import copier
from tests import replies
from tests.sim import clusters, invariants
from tests.sim.guests import MARK, REWIND, STOP
from tests.sim.moments import held, held_at_call
from tests.sim.pair import IMAGE, NODES, pair, replica
from tests.sim.tools import drbd_connection, images, nbd
from tests.sim.tools.drbd_replica import INCONSISTENT
from tests.sim.tools.lvm import CHUNK, Lvm
from tests.sim.verbs.backups import run
from tests.sim.week import bring_back, catch_up, lose, set_up_pair, wipe

SIZE = 32 * GIB
FIELDS = f"memory=512M vcpu=1 disk=32G network=none image={IMAGE} prefers=n1"
DISK = "web1-vda"

FAR = 20 * GIB
"""No other write comes near."""


@clusters.stored
def large_disk():
    """Return the pair with web1 on n1, whose disk has data at its start and at FAR."""
    world = run(set_up_pair(), f"guest create web1 {FIELDS}")
    invariants.watch(world)
    invariants.write_records(world, 8)
    write(world, FAR, "far")
    return world


def write(world, offset, word, guest="web1"):
    (qemu,) = (each for each in invariants.find_qemus(world) if each.name == guest)
    assert qemu.write("vda", offset, word.encode().ljust(512, b"\0"))


def discard(world, offset):
    """Have the guest give a chunk back to the pools."""
    (qemu,) = invariants.find_qemus(world)
    qemu.disks["vda"].image.copy_from({}, offset, offset + CHUNK)
    for node in NODES:
        del replica(world, node, DISK).lower.blocks[offset // CHUNK]


def read_disk(world, node="n1", name=DISK):
    return without_counter(replica(world, node, name).lower.records)


def without_counter(records):
    """The guest writes its numbered records at any time; the invariants look after those."""
    return {offset: record for offset, record in records.items() if not record.startswith(MARK)}


def read_backup(world):
    world.kvmha("n1", "backup restore web1 --as /srv/restored", rc=0)
    return without_counter(images.read_records(world.nodes["n1"], "/srv/restored/vda.img", "raw"))


def find_read_mib(world, node):
    texts = (text for _at, _identifier, text, _fields in world.nodes[node].log)
    return int(re.findall(r"backed up: (\d+) MiB read", "\n".join(texts))[-1])


def stop(world):
    world.guests.allow("web1", STOP)
    return run(world, "guest stop web1")


# ---------------------------------------------------------------------- backups


def test_a_backup_reads_only_the_data_at_first_after_a_migration_and_of_a_stopped_guest():
    world = large_disk()
    run(world, "backup run web1")
    assert find_read_mib(world, "n1") == 1
    run(world, "migrate web1 n2", "backup run web1", node="n2")
    assert find_read_mib(world, "n2") == 1
    run(stop(world), "backup run web1")
    assert find_read_mib(world, "n1") == 1
    assert read_backup(world) == read_disk(world)


def test_what_is_written_after_the_thin_pool_was_asked_is_in_the_backup():
    world = large_disk()
    with held_at_call(world, "backup run web1", backup_job, "_start_job") as command:
        write(world, 2 * FAR // 5, "late")
        expected = read_disk(world)
    assert command.done.rc == 0
    assert read_backup(world) == expected


def test_what_is_discarded_after_the_moment_of_the_backup_is_in_it():
    world = large_disk()
    expected = read_disk(world)
    with held_at_call(world, "backup run web1", backup_job, "_describe_guest") as command:
        discard(world, FAR)
        write(world, 2 * FAR // 5, "too late")
    assert command.done.rc == 0
    assert read_backup(world) == expected


def test_the_blocks_of_a_replica_that_is_behind_prove_nothing():
    world = large_disk()
    own = replica(world, "n1", DISK)
    assert used(world) is not None
    own.change(disk=INCONSISTENT)
    assert used(world) is None
    own.change(disk=replica(world, "n2", DISK).disk)


def test_the_blocks_of_a_volume_that_is_not_attached_prove_nothing():
    world = large_disk()
    assert world.run("n1", "lvcreate", "--thin", "--virtualsize", f"{SIZE}b", "--name", "other", "vg0/pool").rc == 0
    files = world.nodes["n1"].files
    path = f"/etc/drbd.d/{DISK}.res"
    before = files.read(path)
    files.put(path, before.replace(f"/dev/vg0/{DISK};".encode(), b"/dev/vg0/other;"))
    assert used(world) is None
    files.put(path, before)


def used(world):
    return replies.ask(world, "n1", "pool-used-parts", path="/dev/drbd100", size=SIZE)["parts"]


# ------------------------------------------------------------ restores and moves


def test_a_restore_reads_only_what_the_disk_has_and_empties_what_is_newer(mocker):
    world = run(large_disk(), "backup run web1")
    expected = read_disk(world)
    write(world, FAR + GIB, "newer")
    stop(world).guests.allow("web1", REWIND)
    reads = mocker.spy(nbd.Handle, "pread")
    run(world, "backup restore web1 --confirm web1")
    assert read_disk(world) == read_disk(world, "n2") == expected
    assert 0 < sum(call.args[1] for call in reads.call_args_list) < 16 * MIB


@pytest.mark.parametrize("node", NODES)
def test_a_move_of_a_stopped_guest_copies_only_the_parts_with_data(mocker, node):
    world = stop(large_disk())
    expected = read_disk(world)
    copies = mocker.spy(copier, "copy_disk")
    run(world, "disk move web1 vda slow", node=node)
    (moved,) = (name for name in world.nodes["n2"].part(Lvm).volumes if re.fullmatch(r"vg1/[\w-]+", name))
    assert read_disk(world, "n2", moved.removeprefix("vg1/")) == expected
    assert 0 < sum(call.args[3] for call in copies.call_args_list) < 16 * MIB


# ------------------------------------------------------------------ new replicas


@pytest.fixture
def compared(mocker):
    """The bytes of each resync."""
    sizes = []
    work_through = drbd_connection._work_through

    def count(source, target, bitmap, goes_on):
        sizes.append(bitmap.size)
        return work_through(source, target, bitmap, goes_on)

    mocker.patch.object(drbd_connection, "_work_through", count)
    return sizes


def test_disks_and_clones_that_were_made_without_a_host_cost_it_only_their_data(compared):
    world = set_up_pair()
    lose(world, "n2")
    run(world, f"guest create web1 {FIELDS}", "backup run web1")
    write(world, FAR, "far")
    run(world, "guest clone web1 web2 --stopped --keep-identity", "backup run web2")
    write(world, FAR + GIB, "only the origin")
    bring_back(world, "n2")
    catch_up(world)
    assert len(compared) == 2
    assert max(compared) < SIZE / 1000


def with_empty_n2():
    world = run(large_disk(), "backup run web1", "drain n2")
    lose(world, "n2")
    wipe(world, "n2")
    bring_back(world, "n2")
    return world


def use_n2(world):
    catch_up(run(world, "undrain n2"))


def test_a_host_without_its_disks_gets_their_data_and_what_is_written_during_the_repair(compared):
    world = with_empty_n2()
    with held(world, "pool repair n2", "restore-md") as command:
        write(world, FAR + GIB, "late")
    assert command.done.rc == 0
    use_n2(world)
    assert 0 < max(compared) < SIZE / 1000


def test_a_replica_whose_source_does_not_tell_its_blocks_is_compared_whole(compared):
    world = with_empty_n2()
    with held_at_call(world, "pool repair n2", used_parts, "query") as command:
        world.nodes["n1"].files.remove(replica(world, "n1", DISK).holder)
    assert command.done.rc == 0
    use_n2(world)
    assert compared == [SIZE]


# ------------------------------------------------------------------------ clones

CLONE = "guest clone web1 web2 --stopped --keep-identity"


def test_a_guest_is_paused_for_its_clone_only_while_the_volumes_are_made():
    world = pair()
    programs = []

    def note(_process, name):
        (qemu,) = invariants.find_qemus(world)
        if not qemu.is_executing:
            programs.extend(re.findall(r"\b(?:lv[a-z]+|drbd[a-z]+)\b", name))

    world.on_step = note
    assert world.kvmha("n1", CLONE, rc=0).out.count("was paused") == 1
    world.on_step = None
    assert set(programs) == {"lvcreate"}


def test_a_clone_is_made_again_if_a_replica_missed_a_write_and_has_caught_up_since():
    world = pair()
    capture = DrbdStorage.capture
    missed = []

    def capture_apart(storage, origin, disk):
        if origin.name != DISK or missed:
            return capture(storage, origin, disk)
        # As if the link had failed just before the pause, and were back just after it.
        missed.append(replica(world, "n2", DISK).lower.records.pop(0))
        capture(storage, origin, disk)
        replica(world, "n2", DISK).lower.records[0] = missed[0]
        for node in NODES:
            replica(world, node, DISK).metadata.current += 2
        return None

    with mock.patch.object(DrbdStorage, "capture", capture_apart):
        assert world.kvmha("n1", CLONE, rc=0).out.count("was paused") == 2
    assert read_disk(world, "n2", "web2-vda") == read_disk(world, "n1", "web2-vda") == read_disk(world)
