"""What backups and snapshots refuse, so that they disturb no guest, and no wrong backup counts."""

from __future__ import annotations

import re

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.guest_data import stopped_disks
from kvmha.errors import UserError
from kvmha.features.backup import last_backup, machine_backup, peer_backup
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt.backup import GuestBackup, JobRequest
from tests.sim import clusters
from tests.sim.guest_stories import virsh
from tests.sim.guests import STOP
from tests.sim.moments import held_at_call
from tests.sim.pair import fill_pool
from tests.sim.refusals import (
    assert_call_refused,
    assert_refused,
    call_for_error,
    change_backup,
    edit_stored,
    kill_before,
)
from tests.sim.verbs.backups import (
    REPOSITORY,
    is_backed_up,
    list_snapshots,
    pair_with_backup,
    read_backups,
    removed_with_backup,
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
        libvirt.start_backup(guest, JobRequest(disks=libvirt.running_disks(guest), folder="/var/tmp", prefix="other"))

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


def test_the_disks_of_a_guest_that_has_started_are_not_read_as_if_it_were_stopped():
    def read(host):
        with stopped_disks.open_stopped_view(host, "web1", host.read("/root/web1.xml")):
            pass

    assert_call_refused(with_backup(), read, "cannot be backed up here", error=stopped_disks.ViewInterruptedError)


def test_a_backup_does_not_end_another_job_of_libvirt(monkeypatch):
    world = with_backup()
    begin_foreign_backup(world, "web1")
    with monkeypatch.context() as patch:
        patch.setattr(GuestBackup, "job", lambda *_arguments: "dump")
        assert_not_backed_up(world, "during another job of libvirt (dump)")


def test_no_snapshot_is_made_while_a_disk_is_copied():
    world = with_backup()
    kill_before(world, "disk move db1 vda one --override", "blockCopy", "blockJobSetSpeed")
    before = list_snapshots(world, "db1")
    assert "a disk is being copied" in world.kvmha("n2", "snapshot create db1").err
    assert list_snapshots(world, "db1") == before


def test_a_peer_whose_thin_pool_fills_up_leaves_the_backup_to_the_guests_node(monkeypatch):
    world = pair_with_backup()
    monkeypatch.setattr(peer_backup, "POOL_INTERVAL_S", 0.0)
    monkeypatch.setattr(peer_backup, "WATCH_INTERVAL_S", 0.0)
    with held_at_call(world, "backup run web1", peer_backup, "_choose_reader"):
        fill_pool(world, "n2", 97)
    said = " ".join(text for _at, _identifier, text, _fields in world.nodes["n1"].log[-3:])
    assert re.search(r"thin pool vg0/pool is \d+ % full", said), said
    assert is_backed_up("web1")(world)


def test_a_peer_does_not_back_up_disks_of_different_moments(monkeypatch):
    def create_during_writes(*arguments, create=peer_backup.SnapshotMaker.create):
        return create(*arguments).replace(is_identical=False)

    world = pair_with_backup()
    monkeypatch.setattr(peer_backup.SnapshotMaker, "create", create_during_writes)
    monkeypatch.setattr(peer_backup, "has_agent", lambda *_arguments: False)
    run(world, "backup run web1")
    assert "would be backed up at different moments" in str(world.nodes["n1"].log)
    assert is_backed_up("web1")(world)


def test_no_second_final_backup_begins_during_the_first(monkeypatch):
    def hold_twice(host):
        with last_backup._hold(host, "web1"), last_backup._hold(host, "web1"):
            pass

    world = with_backup()
    monkeypatch.setattr(last_backup, "WAIT_LIMIT_S", 1.0)
    assert_call_refused(world, hold_twice, "is still being made")


def assert_domain_not_backed_up(world, message, error):
    def back_up(host):
        machine_backup.back_up_domain(host, cluster_records.read_known(host).settings, "web1", is_last=True, say=print)

    virsh(world, "n1", "define", "/root/web1.xml")
    before = read_backups(world, "web1")
    assert message in call_for_error(world, back_up, error=error)
    assert read_backups(world, "web1") == before


def test_a_domain_with_saved_memory_gets_no_final_backup(monkeypatch):
    def find_saved(backup, find=machine_backup._DomainBackup._find_domain):
        return find(backup).replace(is_saved=True)

    world = removed_with_backup()
    monkeypatch.setattr(machine_backup._DomainBackup, "_find_domain", find_saved)
    assert_domain_not_backed_up(world, "its memory is saved", UserError)


def test_the_backup_of_a_domain_that_is_started_meanwhile_does_not_count(monkeypatch):
    def start_and_store(*arguments, store=machine_backup.store_view, **options):
        monkeypatch.setattr(machine_backup._DomainBackup, "_is_active", lambda _backup: True)
        return store(*arguments, **options)

    world = removed_with_backup()
    monkeypatch.setattr(machine_backup, "store_view", start_and_store)
    assert_domain_not_backed_up(world, "the guest was started", machine_backup.ViewInterruptedError)
