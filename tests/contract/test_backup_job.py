"""Point-in-time views of running guests' disks, on a real libvirt and QEMU."""

from __future__ import annotations

import os
import signal
import stat
from types import SimpleNamespace

import pytest

from kvmha.actions.guest_data.guest_view import ViewError, ViewInterruptedError
from kvmha.features.backup.backup_job import Base, open_running_view
from kvmha.host import Host
from kvmha.resources.virtual_domain.migration.domain_jobs import clear_jobs
from kvmha.tools.libvirt import Libvirt, backup
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.qemu import qemu_img, qemu_process
from tests import private_libvirt

pytestmark = [
    pytest.mark.system,
    pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/features/backup/"),
]

MIB = 1 << 20
PART = 65536

HOST = Host()


@pytest.fixture(scope="module")
def libvirt(tmp_path_factory):
    why = private_libvirt.missing()
    if why:
        pytest.skip(why)
    daemon = private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"))
    try:
        with daemon:
            yield daemon
    finally:
        daemon.end()


def read(disk, mib, size=PART):
    """Read from a view."""
    client = pytest.importorskip("nbd", reason="python3-libnbd is not installed").NBD()
    client.connect_uri(disk.source)
    return bytes(client.pread(size, mib * MIB))


def base_of(view):
    return Base(id="first", checkpoint=view.checkpoint)


def bitmaps(libvirt, name, target):
    path = f"{libvirt.folder}/{name}-{target}.qcow2"
    return qemu_img.parse_bitmaps(HOST.run(*qemu_img.info_argv(path, "qcow2"), timeout=20).out)


def test_a_view_stays_as_it_was_and_the_next_one_tells_what_was_written(libvirt):
    guest = libvirt.guest("both", vda="raw", vdb="qcow2")
    for disk in (0, 1):
        libvirt.write("both", disk, 1, 5)
    with open_running_view(HOST, guest) as (first, _check):
        assert [(disk.target, disk.size, disk.changed) for disk in first.disks] == [
            ("vda", 64 * MIB, None),
            ("vdb", 64 * MIB, None),
        ]
        for number, disk in enumerate(first.disks):
            libvirt.write("both", number, 2, 5)
            libvirt.write("both", number, 2, 9)
            assert (read(disk, 5), read(disk, 9)) == (b"\1" * PART, bytes(PART))
        assert b"<name>both</name>" in first.files["domain.xml"]
        assert not first.frozen
        assert first.base is None
    assert libvirt.virsh("domjobinfo", "both").split() == ["Job", "type:", "None"]
    libvirt.write("both", 1, 3, 20, "128k")
    with open_running_view(HOST, guest, base=base_of(first)) as (second, _check):
        assert second.base == "first"
        assert [disk.changed for disk in second.disks] == [
            ((5 * MIB, PART), (9 * MIB, PART)), ((5 * MIB, PART), (9 * MIB, PART), (20 * MIB, 2 * PART)),
        ]  # fmt: skip
        assert read(second.disks[1], 20) == b"\3" * PART
    assert libvirt.virsh("checkpoint-list", "both", "--name").split() == [f"{second.checkpoint}-vdb"]


def test_a_backup_that_was_not_stored_leaves_the_one_before_as_the_base(libvirt):
    guest = libvirt.guest("failed", vda="qcow2")
    with open_running_view(HOST, guest) as (first, _check):
        pass
    libvirt.write("failed", 0, 1, 1)
    with pytest.raises(ZeroDivisionError), open_running_view(HOST, guest, base=base_of(first)):
        raise ZeroDivisionError
    libvirt.write("failed", 0, 1, 2)
    with open_running_view(HOST, guest, base=base_of(first)) as (third, _check):
        assert third.disks[0].changed == ((1 * MIB, PART), (2 * MIB, PART))


def test_what_was_written_is_known_after_a_stop_and_unknown_after_a_crash(libvirt):
    guest = libvirt.guest("stopped", vda="qcow2")
    with open_running_view(HOST, guest) as (first, _check):
        pass
    libvirt.write("stopped", 0, 1, 1)
    libvirt.virsh("destroy", "stopped")
    libvirt.start("stopped")
    libvirt.write("stopped", 0, 1, 2)
    with open_running_view(HOST, guest, base=base_of(first)) as (second, _check):
        assert second.disks[0].changed == ((1 * MIB, PART), (2 * MIB, PART))
    with open("/run/libvirt/qemu/stopped.pid") as file:
        os.kill(int(file.read()), signal.SIGKILL)
    libvirt.virsh("event", "--domain", "stopped", "--event", "lifecycle", "--timeout", "5", ok=False)
    libvirt.start("stopped")
    with open_running_view(HOST, guest, base=base_of(second)) as (third, _check):
        assert (third.base, third.disks[0].changed) == (None, None)
    libvirt.virsh("destroy", "stopped")
    assert bitmaps(libvirt, "stopped", "vda") == (f"{third.checkpoint}-vda",)


def test_a_guest_can_go_back_to_a_snapshot_that_it_had_at_its_backup(libvirt):
    guest = libvirt.guest("snapped", vda="qcow2")
    with open_running_view(HOST, guest) as (first, _check):
        pass
    libvirt.virsh("snapshot-create-as", "snapped", "before")
    with open_running_view(HOST, guest, base=base_of(first)) as (second, _check):
        assert (second.base, second.disks[0].changed) == (None, None)
    libvirt.write("snapped", 0, 1, 1)
    with open_running_view(HOST, guest, base=base_of(second)) as (third, _check):
        assert third.disks[0].changed == ((1 * MIB, PART),)
    libvirt.virsh("snapshot-revert", "snapped", "before")
    with open_running_view(HOST, guest, base=base_of(third)) as (fourth, _check):
        assert (fourth.disks[0].changed, read(fourth.disks[0], 1)) == (None, bytes(PART))


JOB = """\
<domainbackup mode='pull'><server transport='unix' socket='{0}.sock'/>
<disks><disk name='vda' backup='yes' type='file'><scratch file='{0}.scratch'/></disk></disks></domainbackup>"""


def test_a_dead_runs_job_is_ended_and_a_foreign_one_is_not(libvirt):
    guest = libvirt.guest("busy", vda="raw")
    folder = os.path.dirname(libvirt.virsh("qemu-monitor-command", "--hmp", "busy", "info chardev").split("unix:")[1])
    for path in (f"{folder}/kvmha-backup", f"{libvirt.folder}/foreign"):
        with open(f"{libvirt.folder}/job.xml", "w") as file:
            file.write(JOB.format(path))
        libvirt.virsh("backup-begin", "busy", f"{libvirt.folder}/job.xml")
        if path.endswith("kvmha-backup"):
            with open_running_view(HOST, guest) as (view, _check):
                assert read(view.disks[0], 0) == bytes(PART)
            continue
        with pytest.raises(ViewError, match="busy: another program makes a backup of it"):
            make_view(guest)
        assert f"{path}.sock" in libvirt.virsh("backup-dumpxml", "busy")


def test_what_a_power_cut_has_left_is_removed(libvirt):
    guest = libvirt.guest("cut", vda="raw")
    folder = os.path.dirname(qemu_process.monitor_path(HOST, guest))
    left = [backup.scratch_path(folder, "vda"), backup.scratch_path(f"{folder}-of-the-last-boot", "vdb")]
    for path in left:
        HOST.write(path, "overwritten blocks")
    os.mknod(backup.socket_path(folder), stat.S_IFSOCK)
    with open_running_view(HOST, guest) as (view, _check):
        assert read(view.disks[0], 0) == bytes(PART)
    assert not any(map(os.path.exists, left))


def make_view(guest, meanwhile=lambda: None, **options):
    """Make a view, and read it for as long as it is there."""
    with open_running_view(HOST, guest, **options) as (_view, check):
        meanwhile()
        for _ in range(200):
            check()
            HOST.sleep(0.1)


def test_a_backup_that_the_cluster_ends_is_interrupted(libvirt):
    guest = libvirt.guest("moving", vda="raw")

    def prepare_move():
        agent = SimpleNamespace(
            host=HOST, time_left=lambda: 60.0, param=lambda _name: "abort",
            report=SimpleNamespace(log=lambda text, **_how: log.append(text)),
        )  # fmt: skip
        clear_jobs(agent, guest, "n2", Libvirt(HOST, "qemu:///system", agent.time_left))

    log = []
    with pytest.raises(ViewInterruptedError, match="moving: backup interrupted: another program or the cluster"):
        make_view(guest, prepare_move)
    assert log == ["moving: backup aborted for the migration to n2"]
    with pytest.raises(ViewInterruptedError, match="moving: backup interrupted: the guest moves or stops"):
        make_view(guest, lambda: libvirt.virsh("destroy", "moving"))
    with pytest.raises(ViewInterruptedError, match="moving: does not run on this node"):
        make_view(guest)


def test_a_second_interrupt_does_not_leave_the_job(libvirt, monkeypatch):
    guest = libvirt.guest("twice", vda="raw")
    abort = GuestBackup.abort_job

    def interrupted_abort(*words):
        os.kill(os.getpid(), signal.SIGINT)
        abort(*words)

    monkeypatch.setattr(GuestBackup, "abort_job", interrupted_abort)
    with pytest.raises(KeyboardInterrupt), open_running_view(HOST, guest):
        raise KeyboardInterrupt
    assert libvirt.virsh("domjobinfo", "twice").split() == ["Job", "type:", "None"]


def test_what_libvirt_refuses_is_a_failure(libvirt, monkeypatch):
    guest = libvirt.guest("refused", vda="qcow2")
    monkeypatch.setattr(backup, "scratch_path", lambda _folder, target, _prefix: f"/nowhere/{target}")
    with pytest.raises(ViewError, match=r"refused: cannot be backed up: libvirt says: .*/nowhere/vda") as raised:
        make_view(guest)
    assert not isinstance(raised.value, ViewInterruptedError)


def test_a_backup_ends_before_its_scratch_files_have_no_room(libvirt):
    guest = libvirt.guest("writer", vda="raw")
    folder = f"/var/lib/libvirt/qemu/domain-{libvirt.virsh('domid', 'writer')}-writer"
    before = libvirt.virsh("domstate", "writer", "--reason")
    # Zeros would take no room.
    libvirt.write("writer", 0, 6, 0, "60M")

    def write():
        for mib in range(0, 60, 2):
            libvirt.write("writer", 0, 7, mib, "2M")

    HOST.run("mount", "-t", "tmpfs", "-o", "size=50m", "tmpfs", folder, timeout=10)
    try:
        with pytest.raises(
            ViewError, match=r"writer: 50 MiB are free in .* \(65 MiB are needed for what the guest overwrites"
        ):
            make_view(guest)
        with pytest.raises(ViewError, match=r"writer: backup aborted: .* MiB are left in"):
            make_view(guest, write, reserve=20 * MIB)
        assert libvirt.virsh("domstate", "writer", "--reason") == before
        assert libvirt.virsh("domjobinfo", "writer").split() == ["Job", "type:", "None"]
    finally:
        HOST.run("umount", "--lazy", folder, timeout=10)
