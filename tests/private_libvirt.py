"""A libvirt of the tests' own with QEMU guests that have disks and no system: in name spaces, apart from any other."""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import subprocess
import time
import uuid as uuids
from pathlib import Path

from kvmha.host import Host
from kvmha.lab.lab_libvirt import FILES
from kvmha.policy.guests.guest import GuestIdentity

PROGRAMS = ("libvirtd", "virsh", "qemu-system-x86_64", "qemu-img", "unshare")

CLONE_FS = 0x200
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000

START = """\
set -e
cd "$1"
eval "$2"
for pair in etc:/etc/libvirt lib:/var/lib/libvirt cache:/var/cache/libvirt log:/var/log/libvirt run:/run; do
    mkdir -p "${pair%%:*}"
    mount --bind "${pair%%:*}" "${pair#*:}"
done
# libvirt locks a guest's console there.
mkdir -p /run/lock
exec libvirtd ${listens:+--listen}
"""

DOMAIN = """\
<domain type='qemu'>
  <name>{name}</name><uuid>{uuid}</uuid><memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
  <devices>
    <memballoon model='none'/>{disks}
  </devices>
</domain>
"""

DISK = """
    <disk type='file' device='disk'><driver name='qemu' type='{format}'/><source file='{path}'/>
      <target dev='{target}' bus='virtio'/></disk>"""

PROBED = {}
"""What an earlier daemon of this process found out about QEMU, by file: to probe it again takes seconds."""


def missing():
    """Return why there can be none, or nothing."""
    if os.geteuid() != 0:
        return "only root has name spaces of its own"
    return ", ".join(name for name in PROGRAMS if Host().which(name) is None) and "libvirtd or QEMU is not installed"


class PrivateLibvirt:
    """The daemon; within ``entered`` this process sees its files where libvirt has them."""

    def __init__(self, folder, prepare="", has_own_qemu=False):
        """``prepare`` is a script that runs first, in its name spaces and its folder; it may set ``listens``."""
        self.folder = str(folder)
        self._probed = {} if has_own_qemu else PROBED
        for path, text in {**FILES, **self._probed}.items():
            Host().write(f"{folder}/{path}", text)
        argv = ["unshare", "--net", "--mount", "--propagation", "private", "sh", "-c", START, "sh", self.folder]
        argv.append(prepare)
        with open(f"{folder}/libvirtd.log", "w") as log:
            self.daemon = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._outside = os.open("/proc/self/ns/mnt", os.O_RDONLY)
        until = time.monotonic() + 60
        while not os.path.exists(f"{folder}/run/libvirt/libvirt-sock"):
            assert self.daemon.poll() is None, "libvirtd does not start"
            assert time.monotonic() < until, "libvirtd does not answer"
            time.sleep(0.1)

    def __enter__(self):
        with open(f"/proc/{self.daemon.pid}/ns/mnt") as inside:
            _enter(inside.fileno())
        return self

    def __exit__(self, *_error):
        _enter(self._outside)

    def in_network(self):
        return in_network_of(self.daemon.pid)

    def end(self):
        """End all guests and the daemon."""
        for name in os.listdir(f"{self.folder}/run/libvirt/qemu"):
            if name.endswith(".pid"):
                with open(f"{self.folder}/run/libvirt/qemu/{name}") as file:
                    os.kill(int(file.read()), signal.SIGKILL)
        self.daemon.terminate()
        self.daemon.wait(30)
        os.close(self._outside)
        for path in Path(self.folder).glob("cache/qemu/capabilities/*.xml"):
            self._probed[str(path.relative_to(self.folder))] = path.read_text()

    def virsh(self, *words, ok=True):
        """Run virsh(1); return what it printed."""
        done = subprocess.run(["virsh", "--quiet", *words], capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0 or not ok, done.stderr
        return done.stdout.strip()

    def guest(self, name, **disks):
        """Make a guest with these disks: a format for each target, of 64 MiB."""
        known = GuestIdentity(name=name, uuid=str(uuids.uuid4()))
        elements = []
        for target, kind in disks.items():
            path = f"{self.folder}/{name}-{target}.{kind}"
            subprocess.run(["qemu-img", "create", "-q", "-f", kind, path, "64M"], check=True)
            elements.append(DISK.format(format=kind, path=path, target=target))
        with open(f"{self.folder}/{name}.xml", "w") as file:
            file.write(DOMAIN.format(name=name, uuid=known.uuid, disks="".join(elements)))
        self.start(name)
        return known

    def start(self, name):
        """Start a guest from its definition; its processor stands still and costs nothing."""
        self.virsh("create", "--paused", f"{self.folder}/{name}.xml")

    def write(self, name, disk, byte, mib, size="64k"):
        """Write to a running guest's disk, by its number, as the guest would; from that MiB on."""
        device = f"/machine/peripheral/virtio-disk{disk}/virtio-backend"
        said = self.virsh("qemu-monitor-command", "--hmp", name, f'qemu-io -d {device} "write -P {byte} {mib}M {size}"')
        assert "wrote" in said or not said, said


@contextlib.contextmanager
def in_network_of(pid):
    """Have this thread, and what it starts, in the network of a process."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as outside, open(f"/proc/{pid}/ns/net") as inside:
        assert not libc.setns(inside.fileno(), CLONE_NEWNET), os.strerror(ctypes.get_errno())
        try:
            yield
        finally:
            libc.setns(outside.fileno(), CLONE_NEWNET)


def _enter(namespace):
    # Only who shares its folders with no other thread may go to another mount name space (setns(2)).
    libc = ctypes.CDLL(None, use_errno=True)
    folder = os.getcwd()
    for failed in (libc.unshare(CLONE_FS), libc.setns(namespace, CLONE_NEWNS)):
        assert not failed, os.strerror(ctypes.get_errno())
    os.chdir(folder)
