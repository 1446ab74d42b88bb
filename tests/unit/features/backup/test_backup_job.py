"""How a view of a running guest's disks ends, without a libvirt."""

from __future__ import annotations

from types import SimpleNamespace

from kvmha.features.backup import backup_job
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt import BACKUP, LibvirtUnreachable
from kvmha.tools.libvirt.backup import socket_path
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import FakeHost, qemu_cmdline

WEB1 = GuestIdentity(name="web1", uuid="5a1c")
FOLDER = "/var/lib/libvirt/qemu/domain-1-web1"


class RestartingLibvirt:
    """A libvirt that answers from the third question on, while QEMU keeps the job."""

    def __init__(self):
        self.questions = 0
        self.has_job = True

    def backup_socket(self, _guest):
        self.questions += 1
        if self.questions < 3:
            raise LibvirtUnreachable("is not reachable")
        return socket_path(FOLDER) if self.has_job else None

    def abort_job(self, _guest):
        self.has_job = False

    def job(self, _guest):
        return BACKUP if self.has_job else ""

    def resume_after_io_error(self, _guest):
        return False


def test_the_job_is_ended_also_if_libvirt_restarts_meanwhile():
    libvirt = RestartingLibvirt()
    tracker = SimpleNamespace(end=lambda is_stored: None)
    backup_job._clean_up(FakeHost(), libvirt, WEB1, FOLDER, tracker, is_stored=True)
    assert not libvirt.has_job


def test_only_our_own_jobs_are_ended_after_their_processes_died(monkeypatch):
    host = FakeHost()
    ended = []
    for pid, name in enumerate(("ours", "theirs", "idle"), 100):
        host.processes[pid] = qemu_cmdline(name, f"uuid-{name}")
        monitor = f"/var/lib/libvirt/qemu/domain-{pid}-{name}/monitor.sock"
        host.files[f"{STATUS_FOLDER}/{name}.xml"] = f"<domstatus><monitor path='{monitor}'/></domstatus>".encode()
    sockets = {"ours": socket_path("/var/lib/libvirt/qemu/domain-100-ours"), "theirs": "/tmp/other.sock"}
    libvirt = RestartingLibvirt()
    libvirt.has_job, libvirt.backup_socket = False, lambda guest: sockets.get(guest.name)
    libvirt.abort_job = lambda guest: ended.append(guest.name)
    monkeypatch.setattr(backup_job, "GuestBackup", lambda *_args: libvirt)
    backup_job.end_dead_jobs(host)
    assert ended == ["ours"]
