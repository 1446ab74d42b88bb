"""What backups and snapshots refuse, so that they disturb no guest, and no wrong backup counts."""

from __future__ import annotations

from kvmha.policy.guest import GuestIdentity
from kvmha.tools.libvirt.backup import BackupOrder, GuestBackup
from tests.sim import clusters
from tests.sim.guests import STOP
from tests.sim.refusals import (
    assert_refused,
    change_backup,
    edit_stored,
)
from tests.sim.verbs.backups import (
    REPOSITORY,
    list_snapshots,
    read_backups,
    run,
    with_backup,
)
from tests.sim.verbs.disks import (
    MIB,
)
from tests.sim.verbs.guests import find_qemu


def assert_not_backed_up(world, message):
    """The failure is recorded, so the configuration changes."""
    qemu = find_qemu(world, "web1")
    job = qemu.job
    before = read_backups(world, "web1")
    done = world.kvmha("n1", "backup run web1", rc=1)
    assert message in done.out + done.err, done.out + done.err
    assert read_backups(world, "web1") == before
    assert find_qemu(world, "web1") is qemu
    assert qemu.job is job
    assert not qemu.is_frozen


def begin_foreign_backup(world, name):
    qemu = find_qemu(world, name)

    def play(process):
        libvirt = GuestBackup(process.node.host, "qemu:///system", lambda: 60.0)
        guest = GuestIdentity(name=name, uuid=qemu.uuid)
        libvirt.start_backup(guest, BackupOrder(disks=libvirt.running_disks(guest), folder="/var/tmp", prefix="other"))

    assert world.finish(qemu.node.spawn(["virtnbdbackup"], play=play)).rc == 0
    return qemu.job


def test_the_backup_of_another_program_is_not_ended():
    world = with_backup()
    job = begin_foreign_backup(world, "web1")
    assert_not_backed_up(world, "another program makes a backup of it")
    assert_refused(world, "guest clone web1 web2 pool=one --keep-identity", "is under way: wait for its end")
    assert find_qemu(world, "web1").job is job


def test_no_backup_begins_without_room_for_what_the_guest_overwrites():
    world = with_backup()
    world.nodes["n1"].files.get("/var/lib/libvirt").volume.free = 10 * MIB
    assert_not_backed_up(world, "are needed for what the guest overwrites")


def test_a_backup_that_lacks_a_piece_is_not_proven():
    world = with_backup()
    (backup,) = read_backups(world, "web1")
    change_backup(world, "n1", REPOSITORY, backup, dict.pop)
    done = world.kvmha("n1", "backup prove web1", rc=1)
    assert "the backup lacks a part of the guest's disks" in done.out + done.err


def test_no_snapshot_is_made_during_the_backup_of_another_program():
    world = with_backup()
    job = begin_foreign_backup(world, "db1")
    before = list_snapshots(world, "db1")
    assert "a backup is under way" in world.kvmha("n2", "snapshot create db1").err
    assert list_snapshots(world, "db1") == before
    assert find_qemu(world, "db1").job is job


def test_no_snapshot_is_made_of_a_shared_disk():
    world = with_backup()
    edit_stored(world, "db1", "<target dev='vdb'", "<shareable/><target dev='vdb'")
    world.guests.allow("db1", STOP)
    run(world, "guest stop db1")
    before = list_snapshots(world, "db1")
    assert "vdb is <shareable/>" in world.kvmha("n2", "snapshot create db1").err
    assert list_snapshots(world, "db1") == before


def test_no_snapshot_is_made_on_storage_that_is_nearly_full():
    world = with_backup()
    world.nodes["n2"].files.get(clusters.SHARED).volume.free = 100 * MIB
    before = list_snapshots(world, "db1")
    assert "is 100 % full" in world.kvmha("n2", "snapshot create db1", rc=1).err
    assert list_snapshots(world, "db1") == before
