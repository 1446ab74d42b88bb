"""Guests that boot a Linux from their disk, serve a page and ask each other, and their backups."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import time
import uuid as uuids
from pathlib import Path

from kvmha.actions.backup_store.store import store_view
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.host import Host
from kvmha.lab import guest as lab_guest
from kvmha.lab import image, initramfs
from tests.contract.test_backup_proof import LEASE, WRITER

DISK_MIB, SYSTEM_MIB = 64, 48

INIT = """\
#!/bin/busybox sh
export PATH=/bin
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
for module in /modules/*; do insmod $module; done
for link in lo eth0 eth1; do ip link set $link up; done 2> /dev/null
setsid -c sh < /dev/ttyS0 > /dev/ttyS0 2>&1 &
while sleep 0.5; do date | dd of=/dev/vda bs=512 seek={last_sector} conv=fsync 2> /dev/null; done &
{script}
exec httpd -f -h /www
"""

DOMAIN = """\
<domain type='qemu'>
  <name>{name}</name><uuid>{uuid}</uuid><memory unit='MiB'>{memory_mib}</memory><vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><apic/><tcg><tb-cache unit='MiB'>32</tb-cache></tcg></features>
  <cpu mode='custom' match='exact' check='none'><model fallback='forbid'>{cpu}</model></cpu>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='/srv/{name}.img'/>
      <target dev='vda' bus='virtio'/></disk>
    <console type='pty'/><graphics type='vnc'><listen type='none'/></graphics>{devices}
  </devices>
</domain>
"""

CARD = """<interface type='bridge'><mac address='{mac}'/><source bridge='{bridge}'/><model type='virtio'/>
<rom enabled='no'/></interface>"""


def after_answer_of(address):
    """Return the commands with which a guest waits for another one's page."""
    return f"until timeout 3 wget -q -O /dev/null http://{address}/; do sleep 0.5; done"


def write_disk(path, script):
    """Write a disk whose Linux runs a script, and then serves a page; without a script it only writes to itself."""
    if script is None:
        path.write_bytes((WRITER.ljust(510, b"\0") + b"\x55\xaa").ljust(DISK_MIB << 20, b"\0"))
        return
    host, silent, parts = Host(), lambda _phase, _text: None, path.with_suffix(".parts")
    folder = lab_guest.ensure_guest_files(host, image.ensure_image(host, "bookworm", silent), silent).folder
    parts.mkdir()
    init = INIT.format(script=script, last_sector=(DISK_MIB << 11) - 1)
    files = {
        "init": init,
        "lease": LEASE + '[ "$1" != bound ] || ip route add default via $router\n',
        "www/index.html": "",
    }
    own = initramfs.cpio(initramfs.file_entry(name, text.encode(), mode=0o755) for name, text in files.items())
    (parts / "initrd").write_bytes(Path(folder, "initrd").read_bytes() + own)
    (parts / "syslinux.cfg").write_text(f"default vmlinuz initrd=initrd {lab_guest.COMMAND_LINE}\n")
    for argv in (
        ("truncate", "--size", f"{DISK_MIB}M", path),
        ("/usr/sbin/mkfs.vfat", path, str(SYSTEM_MIB << 10)),
        ("syslinux", "--install", path),
        ("mcopy", "-i", path, f"{folder}/vmlinuz", *parts.iterdir(), "::"),
    ):
        subprocess.run(argv, check=True, capture_output=True, timeout=60)
    shutil.rmtree(parts)


def back_up(place, name, script=None, *, probe="", bridges=("br0",), memory_mib=0, data=(), **fields):
    """Store a backup of such a guest in the repository of a workplace; ``fields`` are those of cluster.yaml.

    ``data`` are texts for its disk behind the system, 4 MiB apart.
    """
    path, uuid = place.folder / f"{name}.img", uuids.uuid5(uuids.NAMESPACE_URL, name)
    path.unlink(missing_ok=True)
    write_disk(path, script)
    with path.open("r+b") as file:
        for number, text in enumerate(data):
            os.pwrite(file.fileno(), text.encode(), (SYSTEM_MIB + 4 * number) << 20)
    macs = (f"52:54:00:{uuid.bytes[:2].hex(':')}:0{number}" for number in range(9))
    devices = "".join(CARD.format(mac=mac, bridge=bridge) for mac, bridge in zip(macs, bridges))
    memory_mib = memory_mib or (16 if script is None else 128)
    xml = DOMAIN.format(name=name, uuid=uuid, memory_mib=memory_mib, cpu=lab_guest.CPU_MODEL, devices=devices)
    facts = {"cluster": "demo", "fields": {**fields, **({"service": {"probe": probe}} if probe else {})}}
    files = {"domain.xml": xml.encode(), "facts.json": json.dumps(facts).encode()}
    disk = DiskView(target="vda", size=DISK_MIB << 20, source=str(path))
    return store_view(place.host, place.restic, GuestView(guest=name, uuid=str(uuid), disks=(disk,), files=files))[0]


def wait_until(is_so, limit_s=240):
    until = time.monotonic() + limit_s
    while not is_so():
        assert time.monotonic() < until
        time.sleep(0.2)


def find_leftovers(node):
    """Return the domains, servers, links and folders of copies."""
    found = node.sh(
        "virsh list --all --name; ls /run/libvirt /sys/class/net | grep -E '^(kvmha-|proof)' || true"
    ).split()
    for pid in node.pids():
        with contextlib.suppress(OSError):
            program = os.path.basename(os.readlink(f"/proc/{pid}/exe"))
            found += [program] * (program in ("nbdkit", "qemu-nbd", "restic", "flock"))
    return found


@contextlib.contextmanager
def in_background(node, words):
    """Give the process of a kvmha command, and a call that returns what it has printed so far."""
    log = node.folder / "command.log"
    with log.open("w") as file:
        command = ["sh", "-c", f"exec {node.program} {words}"]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    try:
        yield process, log.read_text
    finally:
        process.kill()
        process.wait(60)
        print(log.read_text())
        wait_until(lambda: not find_leftovers(node), 60)
