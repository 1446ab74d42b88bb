"""The real /proc with a process whose arguments cannot be read, and a real child that waits for its disk."""

from __future__ import annotations

import errno
import os
import subprocess
import sys

import pytest

from kvmha.host import SIGTERM, Host
from kvmha.resources.drbd import lasting_file
from kvmha.tools.libvirt import Libvirt, domain_log
from kvmha.tools.qemu import qemu_process
from tests import private_libvirt

pytestmark = pytest.mark.covers("kvmha/resources/", "kvmha/tools/qemu/")

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"

# In a mount namespace of its own. The process is web1's QEMU by the pid file that it has open, as libvirt leaves it.
STUCK = """
import os, subprocess, sys
from kvmha.host import SIGKILL, UNREADABLE, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.qemu import qemu_process
folder, uuid = sys.argv[1:]
qemu_process.STATUS_FOLDER = folder
qemu_process.STUCK_MARKS = f"{folder}/marks"
host = Host()
with open(f"{folder}/web1.pid", "w") as pid_file:
    qemu = subprocess.Popen(["sleep", "60"], stdin=pid_file)
foreign = subprocess.Popen(["sleep", "60"])
with open(f"{folder}/web1.xml", "w") as file:
    file.write(f"<domstatus state='running' reason='booted' pid='{qemu.pid}'><uuid>{uuid}</uuid></domstatus>")
os.mkfifo(f"{folder}/stuck")
for process in (qemu, foreign):
    subprocess.run(["mount", "--bind", f"{folder}/stuck", f"/proc/{process.pid}/cmdline"], check=True)
web1 = GuestIdentity(name="web1", uuid=uuid)
assert host.cmdline(foreign.pid) == UNREADABLE
assert qemu_process.read_status(host, web1).pid == qemu.pid
assert not host.is_stuck(qemu.pid), "its arguments were not asked for"
assert qemu_process.find_processes(host, web1) == [qemu.pid]
assert host.is_stuck(qemu.pid, wait=0.1) and not host.is_stuck(os.getpid())
assert host.list_names(qemu_process.STUCK_MARKS) == ["web1"]
assert qemu_process.find_processes(host, GuestIdentity(name="db1", uuid=uuid[::-1])) == []
assert host.kill(qemu.pid, SIGKILL, still=lambda: qemu_process.is_process_of_guest(host, qemu.pid, web1), wait=30)
qemu.wait()
assert qemu_process.find_processes(host, web1) == []
print("proved", flush=True)
"""


@pytest.mark.system
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a mount namespace of its own")
def test_arguments_that_cannot_be_read_hold_up_no_search(checkout, tmp_path):
    alone = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
    argv = [*alone, sys.executable, "-c", STUCK, str(tmp_path), UUID]
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout) == (0, "proved\n"), done.stderr


def test_the_error_of_a_child_is_raised(tmp_path):
    with pytest.raises(OSError, match="Not a directory") as raised:
        Host().call_in_child(lambda: os.mkdir("/dev/null/folder"), what=str(tmp_path), timeout=30)
    assert raised.value.errno == errno.ENOTDIR


def test_a_late_write_replaces_no_newer_record(tmp_path, monkeypatch):
    """The disk answers when the file "go" is there."""
    record = tmp_path / "var" / "r0"

    class SlowDisk(Host):
        def write(self, path, text, mode=0o644):
            if path == str(record):
                (tmp_path / "begun").touch()
                any((tmp_path / "go").exists() for _ in self.poll(60, 0.01))
            super().write(path, text, mode)

    host = SlowDisk()
    monkeypatch.setattr(lasting_file, "SPARES", str(tmp_path / "spares"))
    monkeypatch.setattr(lasting_file, "CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(lasting_file, "LOCKS", str(tmp_path / "locks"))
    monkeypatch.setattr(lasting_file, "WAIT_S", 0.05)
    lasting_file.write(host, str(record), "behind")
    assert any((tmp_path / "begun").exists() for _ in host.poll(60, 0.01))
    lasting_file.write(host, str(record), "ahead")
    assert (lasting_file.read(host, str(record)), record.exists()) == ("ahead", False)
    (tmp_path / "go").touch()
    assert any(not host.exists(f"{lasting_file.SPARES}{record}") for _ in host.poll(60, 0.01))
    assert record.read_text() == lasting_file.read(host, str(record)) == "ahead"


def test_a_read_that_hangs_is_left_to_a_child(tmp_path, monkeypatch):
    for name in ("SPARES", "CACHE", "LOCKS"):
        monkeypatch.setattr(lasting_file, name, str(tmp_path / name))
    host = Host()
    record = tmp_path / "r0"
    os.mkfifo(record)
    lasting_file.load(host, str(record), wait_s=0.05, rereads=False)
    try:
        with pytest.raises(TimeoutError):
            lasting_file.read(host, str(record))
    finally:
        record.write_text("ahead")
    assert any(host.read(f"{lasting_file.CACHE}{record}").endswith("ahead") for _ in host.poll(60, 0.01))
    assert lasting_file.read(host, str(record)) == "ahead"


@pytest.fixture
def daemon(tmp_path):
    libvirt = private_libvirt.PrivateLibvirt(tmp_path)
    yield libvirt
    libvirt.end()


@pytest.mark.system
@pytest.mark.skipif(bool(private_libvirt.missing()), reason=private_libvirt.missing())
def test_what_a_real_qemu_shows_without_its_arguments_and_when_its_main_loop_hangs(tmp_path, daemon):
    def is_waiting():
        return qemu_process.is_main_loop_waiting(host, pid, host.process(pid))

    host = Host()
    with daemon:
        guest = daemon.guest("shop", vda="raw")
        pid = qemu_process.read_status(host, guest).pid
        assert qemu_process.read_noted_identity(host, "shop") == guest
        assert qemu_process.find_by_pid_file(host, pid) == "shop"
        assert qemu_process.read_status(host, guest.replace(uuid=UUID)) is None
        assert any(not is_waiting() for _ in host.poll(30, 0.1))
        pipe = tmp_path / "nobody-reads"
        os.mkfifo(pipe)
        pipe.chmod(0o666)
        asker = host.start("virsh", "qemu-monitor-command", "shop", "--hmp", f'pmemsave 0 16 "{pipe}"', log="/dev/null")
        try:
            assert any(is_waiting() for _ in host.poll(30, 0.1))
            libvirt = Libvirt(host, "qemu:///system", lambda: 30.0)
            assert any(libvirt.is_qemu_silent(guest) for _ in host.poll(30, 0.5))
            assert is_waiting()
        finally:
            host.kill(pid, SIGTERM, still=lambda: True, wait=30)
            host.end(asker)
        assert any(not daemon.virsh("list") for _ in host.poll(30, 0.1))
        log = host.read(domain_log.log_path("shop"))
        assert (domain_log.parse_end_reason(log), domain_log.parse_signal_sender(log)[0]) == ("shutdown", os.getpid())
