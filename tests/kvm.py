"""Guests under KVM on private libvirts. They run a firmware that counts, which works also where KVM boots no Linux."""

from __future__ import annotations

import contextlib
import functools
import os
import select
import subprocess
import tempfile
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests import private_libvirt

NO_KVM = "no usable KVM"
"""The words of the skip."""

PATIENCE_S = 60

# Real mode. It prints a count of four hexadecimal digits on the first serial port, and needs no memory or interrupt.
CODE = bytes.fromhex(
    "31db"  #                xor bx, bx
    "43 b90400 baf803"  #    next: inc bx; mov cx, 4; mov dx, 0x3f8
    "c1c304 88d8 240f"  #    digit: rol bx, 4; mov al, bl; and al, 15
    "0430 3c39 7602 0407"  # add al, '0'; cmp al, '9'; jbe print; add al, 7
    "ee e2ee"  #             print: out dx, al; loop digit
    "b00a ee"  #             mov al, 10; out dx, al
    "b960ea e2fe"  #         mov cx, 60000; wait: loop wait
    "ebdd"  #                jmp next
)
FIRMWARE = (CODE.ljust(0xFFF0, b"\0") + bytes.fromhex("e90d00")).ljust(0x10000, b"\0")
"""64 KiB. A processor begins 16 bytes before the end, where this jumps to the code."""

DOMAIN = """\
<domain type='kvm'>
  <name>{name}</name><uuid>{uuid}</uuid><memory unit='MiB'>32</memory><vcpu>{vcpus}</vcpu>
  <os><type arch='x86_64' machine='q35'>hvm</type></os>
  <features><acpi/></features>{cpu}
  <devices><memballoon model='none'/></devices>
</domain>
"""

OWN_UUID = """echo 'host_uuid = "00000000-0000-4000-8000-{:012}"' >> etc/libvirtd.conf"""

# QEMU finds its modules and ROMs relative to where it is.
POORER = """
qemu=$(command -v qemu-system-x86_64)
mkdir -p real/bin && ln -s /usr/lib /usr/share real/ && touch real/bin/qemu-system-x86_64
mount --bind "$qemu" real/bin/qemu-system-x86_64
printf '#!/bin/sh\\nexec %s/real/bin/qemu-system-x86_64 "$@" {options}\\n' "$PWD" > poorer && chmod +x poorer
mount --bind poorer "$qemu"
"""


@functools.cache
def missing():
    """Return why no guest can run under KVM here, or nothing. The device may be there, and yet run nothing."""
    if reason := private_libvirt.missing():
        return reason
    if not os.path.exists("/dev/kvm"):
        return f"{NO_KVM}: there is no /dev/kvm"
    with tempfile.NamedTemporaryFile() as rom:
        Path(rom.name).write_bytes(FIRMWARE)
        argv = ["qemu-system-x86_64", "-accel", "kvm", "-cpu", "host", "-M", "q35", "-m", "16", "-nodefaults"]
        argv += ["-display", "none", "-bios", rom.name, "-serial", "stdio"]
        with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as qemu:
            printed = select.select([qemu.stdout], [], [], PATIENCE_S)[0] and os.read(qemu.stdout.fileno(), 1)
            qemu.kill()
            error = qemu.stderr.read().decode(errors="replace").strip()
    return "" if printed == b"0" else f"{NO_KVM}: {error or 'a firmware does not run'}"


class KvmHost(private_libvirt.PrivateLibvirt):
    """A private libvirt that guests can migrate to; its processor ``lacks`` these features, by QEMU's names.

    They are missing in its host-model and for host-passthrough. QEMU still gives them to a model that names them.
    """

    def __init__(self, folder, number=1, lacks=(), prepare=""):
        options = " ".join(f"-global host-x86_64-cpu.{feature}=off" for feature in lacks)
        script = "\n".join([OWN_UUID.format(number), POORER.format(options=options) if lacks else "", prepare])
        super().__init__(folder, script, has_own_qemu=bool(lacks))
        self.uri = f"qemu+unix:///system?socket={self.folder}/run/libvirt/libvirt-sock"
        self.migrate_uri = f"unix://{self.folder}/memory"

    def virsh(self, *words, ok=True):
        """Run virsh(1) on this libvirt, from any name space."""
        return super().virsh("--connect", self.uri, *words, ok=ok)

    def migrate(self, name, target):
        self.virsh("migrate", "--live", name, target.uri, "--migrateuri", target.migrate_uri)

    def has_feature(self, name, feature):
        """Tell whether QEMU gives a running guest a feature. The guest's own CPUID may show the real processor."""
        path = "/machine/unattached/device[0]"
        return self.virsh("qemu-monitor-command", "--hmp", name, f"qom-get {path} {feature}") == "true"


@contextlib.contextmanager
def hosts(tmp_path_factory, *lacks):
    """Start a KvmHost for each tuple of features that it lacks, or skip: ``hosts(factory, (), ("cx16",))``."""
    if reason := missing():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        started = []
        for number, features in enumerate(lacks, 1):
            started.append(KvmHost(tmp_path_factory.mktemp("kvm"), number, features))
            stack.callback(started[-1].end)
        yield started


class Counter:
    """The firmware, and the file into which one guest counts, on whichever host. It keeps a processor busy."""

    def __init__(self, folder, name="counter"):
        self.rom = Path(folder, "counter.rom")
        self.log = Path(folder, f"{name}.log")
        self.rom.write_bytes(FIRMWARE)
        self.log.write_text("")

    def put_into(self, xml):
        """Return a definition for BIOS with this firmware and this first serial port; all else stays."""
        domain = ElementTree.fromstring(xml)
        ElementTree.SubElement(domain.find("os"), "loader", type="rom").text = str(self.rom)
        devices = domain.find("devices")
        for port in [*devices.findall("serial"), *devices.findall("console")]:
            devices.remove(port)
        serial = ElementTree.SubElement(devices, "serial", type="file")
        ElementTree.SubElement(serial, "source", path=str(self.log), append="on")
        return ElementTree.tostring(domain, encoding="unicode")

    def counts(self):
        return [int(line, 16) for line in self.log.read_text().split("\n")[:-1]]

    def wait(self):
        """Wait until the guest has counted on; fail if it has ever begun again or left a number out."""
        before = len(self.counts())
        until = time.monotonic() + PATIENCE_S
        while len(counts := self.counts()) < before + 2:
            assert time.monotonic() < until, "the guest does not count"
            time.sleep(0.05)
        assert counts == [number & 0xFFFF for number in range(1, len(counts) + 1)], "the guest has lost its count"
