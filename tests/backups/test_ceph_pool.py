"""Disks in a pool of a real Ceph: their life, their snapshots and their backups."""

from __future__ import annotations

import os
import signal

import pytest

from kvmha.actions.pools import rbd_storage
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.disks.pools import MADE
from kvmha.tools.ceph import cluster
from kvmha.tools.qemu import internal_snapshots
from tests import kills
from tests.backups import ceph_pool
from tests.backups.ceph_pool import make_disk, open_storage, plan_disk, read_image, start_on, write_image
from tests.backups.guest import MIB
from tests.backups.snapshot_commands import SnapshotCommands

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/actions/pools/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/tools/restic/",
)

ZEROS = bytes(MIB)


@pytest.fixture(scope="module")
def key(node):
    if Host().which("ceph-osd") is None:
        pytest.skip("ceph-osd is not installed")
    with ceph_pool.ceph_of(node) as key:
        yield key


@pytest.fixture
def storage(node, key):
    return open_storage(node, "rbd")


def rbd(node, line):
    return node.sh(f"rbd --id kvmha -p vms {line}")


def test_a_disk_is_made_grown_cloned_and_deleted_before_its_clone(node, storage, key, monkeypatch):
    commands = []
    run = node.run
    monkeypatch.setattr(node, "run", lambda *argv, **how: commands.append((argv, how)) or run(*argv, **how))
    storage.refuse_unready()
    disk = make_disk(storage, "origin", 1)
    storage.grow(disk, 2 * MIB, is_open=False)
    write_image(node, storage.image(disk), 1)
    clone = plan_disk(storage, "clone", 3, disk.source)
    storage.capture(disk, clone)
    write_image(node, storage.image(disk), 2)
    storage.make(clone, "n1")
    storage.make(clone.replace(state=MADE), "n1")
    assert ("parent: vms/origin" in rbd(node, "info clone"), rbd(node, "snap ls origin")) == (True, "")
    storage.delete(disk)
    assert storage.query_names() & {"origin", "clone"} == {"clone"}
    assert read_image(node, storage.image(clone)) == b"\1" * MIB + 2 * ZEROS
    storage.delete(clone)
    storage.delete(clone)
    assert ("clone" in storage.query_names(), rbd(node, "trash ls --all")) == (False, "")
    assert key not in repr(commands)


def test_an_image_of_somebody_else_is_not_touched(node, key):
    lines = []
    storage = open_storage(node, "rbd", report=lines.append)
    rbd(node, "create --size 1M foreign")
    disk = plan_disk(storage, "foreign")
    for change in (lambda: storage.make(disk, "n1"), lambda: storage.grow(disk, 2 * MIB, is_open=False)):
        with pytest.raises(CommandError, match="not made by kvmha"):
            change()
    storage.delete(disk)
    assert (lines, "size 1 MiB" in rbd(node, "info foreign")) == (["vms/foreign: not made by kvmha, and is kept"], True)


def test_a_user_without_a_key_and_a_node_that_would_get_none_are_refused(node, key):
    with pytest.raises(UserError, match=r"pool ceph: n1: .*no key of client\.nobody"):
        open_storage(node, "rbd", user="nobody").refuse_unready()
    with pytest.raises(UserError, match="n2 is not online"):
        plan_disk(open_storage(node, "rbd", away=("n2",)), "first")


def test_a_guest_on_ceph_and_in_a_folder_has_snapshots_and_backups(node, guest, storage, monkeypatch):
    snapshot = SnapshotCommands(guest, monkeypatch)
    folder = open_storage(node, "folder")
    disks = {"vda": (storage, make_disk(storage, "web1-vda", 4)), "vdb": (folder, make_disk(folder, "web1-vdb", 4))}

    def write(byte):
        for target in disks:
            guest.io(target, f"write -P {byte} 0 1M")

    def read():
        return [read_image(node, pool.image(disk)) for pool, disk in disks.values()]

    def holds(byte, mib=4):
        return [bytes([byte]) * MIB + (mib - 1) * ZEROS, bytes([byte]) * MIB + 3 * ZEROS]

    start_on(guest, **disks)
    write(1)
    first = snapshot.create()
    assert first in rbd(node, "snap ls web1-vda")
    write(2)
    guest.back_up()
    running = guest.backups()[-1]["id"]
    monkeypatch.setattr(rbd_storage, "CLOSE_LIMIT_S", 0.0)
    with pytest.raises(CommandError, match="is open"):
        storage.delete(disks["vda"][1])
    storage.grow(disks["vda"][1], 6 * MIB, is_open=True)
    guest.sh("virsh -q blockresize web1 vda 6M")
    guest.io("vda", "write -P 9 5M 1M")
    snapshot.restore(first)
    assert read() == holds(1, 6)
    guest.back_up()
    stopped = guest.backups()[-1]["id"]
    second = snapshot.create()
    for backup, byte in ((running, 2), (stopped, 1)):
        guest.kvmha(f"restore web1 --id {backup} --confirm web1")
        assert read() == holds(byte, 6)
    snapshot(f"remove web1 {first}")
    start_on(guest, **disks)
    for snapshot_id in (second, *snapshot.ids("undo")):
        snapshot(f"remove web1 {snapshot_id}")
    assert rbd(node, "snap ls web1-vda") == ""


@pytest.mark.slow
def test_a_hung_ceph_is_an_error(node, guest, storage, monkeypatch):
    snapshot = SnapshotCommands(guest, monkeypatch)
    start_on(guest, vda=(storage, make_disk(storage, "hung", 1)))
    monkeypatch.setattr(cluster, "TIMEOUT_S", 1.0)
    monkeypatch.setattr(internal_snapshots, "INFO_TIMEOUT_S", 1.0)
    pid = int((ceph_pool.CEPH / "osd.pid").read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(UserError, match="no answer from Ceph within 1 s"):
            storage.refuse_unready()
        assert "vda (rbd/vms/hung): qemu-img did not end within 1 s" in snapshot("create web1", 1)
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.slow
def test_the_disk_of_a_running_guest_is_cloned_and_keeps_its_snapshots(node, guest, storage, monkeypatch):
    snapshot = SnapshotCommands(guest, monkeypatch)
    origin = make_disk(storage, "running", 1)
    start_on(guest, vda=(storage, origin))
    made = snapshot.create()
    clone = plan_disk(storage, "copy", 1, origin.source)
    guest.io("vda", "write -P 1 0 1M")
    storage.capture(origin, clone)
    guest.io("vda", "write -P 2 0 1M")
    storage.make(clone, "n1")
    assert snapshot.ids() == [made]
    snapshot.restore()
    assert [read_image(node, storage.image(disk)) for disk in (origin, clone)] == [ZEROS, b"\1" * MIB]
    storage.delete(origin)
    assert read_image(node, storage.image(clone)) == b"\1" * MIB


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_each_step_may_be_the_last(node, storage, monkeypatch):
    origin = make_disk(storage, "template", 1)
    write_image(node, storage.image(origin), 1)
    before = storage.query_names()
    clone = plan_disk(storage, "killed", 1, origin.source)

    def is_killed(step, work):
        changes = [(node, "run", kills.first_of("create", "clone", "set", "rename", "purge", "remove"))]
        return kills.after_steps(monkeypatch, changes, work, kills.kill_at(step + 1))

    def make():
        storage.prepare_capture(origin, clone)
        storage.capture(origin, clone)
        storage.make(clone, "n1")

    step = 0
    while is_killed(step, make):
        # With a new snapshot, and with the old one.
        make() if step % 2 else storage.make(clone, "n1")
        assert (read_image(node, storage.image(clone)), storage.query_names()) == (b"\1" * MIB, {*before, "killed"})
        is_killed(step, lambda: storage.delete(clone))
        storage.delete(clone)
        assert (storage.query_names(), rbd(node, "snap ls template")) == (before, "")
        step += 1
    assert step == 5
