"""How a picture of a running guest's disks ends, without a libvirt."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.backup import disk_picture
from kvmha.policy.guest import GuestIdentity
from kvmha.tools.libvirt import BACKUP, LibvirtUnreachable
from kvmha.tools.libvirt.backup import socket_path
from kvmha.tools.qemu_process import STATUS_FOLDER
from tests.fakes import FakeHost, qemu_cmdline

WEB1 = GuestIdentity(name="web1", uuid="5a1c")
FOLDER = "/var/lib/libvirt/qemu/domain-1-web1"


class RestartingLibvirt:
    """A libvirt that answers from the third question on, while QEMU keeps the job."""

    def __init__(self):
        self.questions, self.has_job = 0, True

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
    disk_picture._clean_up(FakeHost(), libvirt, WEB1, FOLDER, tracker, is_stored=True)
    assert not libvirt.has_job


def test_only_our_own_jobs_are_ended_after_their_processes_died(monkeypatch):
    host, ended = FakeHost(), []
    for pid, name in enumerate(("ours", "theirs", "idle"), 100):
        host.processes[pid] = qemu_cmdline(name, f"uuid-{name}")
        monitor = f"/var/lib/libvirt/qemu/domain-{pid}-{name}/monitor.sock"
        host.files[f"{STATUS_FOLDER}/{name}.xml"] = f"<domstatus><monitor path='{monitor}'/></domstatus>".encode()
    sockets = {"ours": socket_path("/var/lib/libvirt/qemu/domain-100-ours"), "theirs": "/tmp/other.sock"}
    libvirt = SimpleNamespace(backup_socket=lambda guest: sockets.get(guest.name))
    monkeypatch.setattr(disk_picture, "GuestBackup", lambda *_args: libvirt)
    monkeypatch.setattr(disk_picture, "_abort", lambda _host, _libvirt, guest: ended.append(guest.name))
    disk_picture.end_dead_jobs(host)
    assert ended == ["ours"]


@pytest.mark.parametrize(("frozen", "thawed", "expected"), [(2, 2, True), (2, 0, False), (0, 0, False)])
def test_a_picture_is_called_frozen_only_if_file_systems_were(frozen, thawed, expected):
    libvirt = SimpleNamespace(freeze=lambda _guest: frozen, thaw=lambda _guest: thawed)
    host = FakeHost()
    host.start, host.end = lambda *_argv, log: 7, lambda _pid: None
    guest = disk_picture.FrozenGuest(host, libvirt, WEB1, "qemu:///system")
    with guest:
        pass
    assert guest.was_frozen == expected
