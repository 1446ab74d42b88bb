"""The real command imports guests whose disks print their names, and the real firmware boots what it has defined."""

from __future__ import annotations

import json
import re
from xml.etree import ElementTree

import pytest

from kvmha.host import Host
from kvmha.tools.guest_images import virt_v2v
from tests import boot_disks
from tests.boot_disks import BIOS_BOOT, LINUX, bios_code, bios_disk, data_disk, gpt, uefi_disk
from tests.foreign_guests import CONF, OVF, VIRTUALBOX, to_vmdk
from tests.zoo.conftest import node  # noqa: F401

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/features/imports/")]

slow = pytest.mark.slow(
    rare="tests/unit/features/imports/test_boot.py has the choice; an ordinary test boots each firmware once"
)

LIMIT_S = 180

DISKS = {
    "bios": bios_disk,
    "uefi": uefi_disk,
    "data": lambda path, _name: data_disk(path),
    "windows data": data_disk,
    "gpt": lambda path, name: boot_disks.write(path, gpt(bios_code(name), BIOS_BOOT, LINUX)),
    "debian": lambda path, name: uefi_disk(path, name, files=["EFI/debian/grubx64.efi"]),
    "windows": lambda path, name: uefi_disk(path, name, files=["EFI/Microsoft/Boot/bootmgfw.efi"], has_gpt=False),
}


def vmware(disks, more=""):
    def write(folder):
        text = f'virtualHW.version = "19"\nmemSize = "256"\ndisplayName = "new1"\n{more}\n'
        for number, (key, kind) in enumerate(disks.items()):
            to_vmdk(DISKS[kind](folder / "raw", key), folder / f"{number}.vmdk", "monolithicSparse")
            text += f'{key}.present = "TRUE"\n{key}.fileName = "{number}.vmdk"\n'
        (folder / "new1.vmx").write_text(text)

    return write


def proxmox(disks, more):
    def write(folder):
        text = re.sub(r"(?m)^(scsi0|boot|cpu):.*\n", "", CONF) + more
        for key, kind in disks.items():
            DISKS[kind](folder / f"drive-{key}.img", key)
            text += f"\n{key}: local:vm-101-{key},size=8M"
        (folder / "qemu-server.conf").write_text(text)

    return write


def export(kind, descriptor):
    def write(folder):
        to_vmdk(DISKS[kind](folder / "raw", "scsi0:0"), folder / "new1.vmdk")
        (folder / "new1.ovf").write_text(descriptor.replace("2^30", "2^22"))

    return write


def scsi(model):
    return f'scsi0.present = "TRUE"\nscsi0.virtualDev = "{model}"\n'


EFI = 'firmware = "efi"\n'

CASES = {
    "ide beside scsi": (vmware({"ide0:0": "bios", "scsi0:0": "windows data"}, scsi("pvscsi")), "bios", "ide0:0"),
    "no default loader": (vmware({"scsi0:0": "data", "scsi0:1": "debian"}, EFI + scsi("pvscsi")), "uefi", "scsi0:1"),
}
MORE_CASES = {
    "empty boot line": (proxmox({"ide0": "data", "virtio1": "bios"}, "boot: "), "bios", "virtio1"),
    "no bootdisk": (proxmox({"scsi0": "data", "scsi1": "gpt"}, "boot: cdn\nmachine: q35"), "bios", "scsi1"),
    "bootdisk": (proxmox({"sata0": "bios", "scsi3": "bios"}, "bootdisk: scsi3"), "bios", "scsi3"),
    "ovmf": (proxmox({"scsi0": "uefi", "scsi1": "uefi"}, "boot: order=scsi1\nbios: ovmf"), "uefi", "scsi1"),
    "hddOrder": (
        vmware({"scsi0:0": "bios", "scsi0:9": "bios"}, scsi("pvscsi") + 'bios.hddOrder = "scsi0:9"'), "bios", "scsi0:9",
    ),
    "sas": (vmware({"scsi0:0": "data", "scsi0:2": "gpt"}, scsi("lsisas1068")), "bios", "scsi0:2"),
    "eighth port": (vmware({**{f"sata0:{n}": "data" for n in range(7)}, "sata0:7": "bios"}), "bios", "sata0:7"),
    "windows on nvme": (vmware({"nvme0:0": "windows", "scsi0:0": "windows data"}, EFI), "uefi", "nvme0:0"),
    "virtualbox": (export("uefi", VIRTUALBOX), "uefi", "scsi0:0"),
    "silent export": (export("uefi", OVF), "uefi", "scsi0:0"),
}  # fmt: skip


def boot(place, name):
    """Return the name that the guest prints; it is emulated, as a KVM may be there and run no firmware."""
    domain = ElementTree.fromstring(place.kvmha(("guest", "show", name, "--xml")).out)
    log = place.folder / f"{name}.log"
    domain.set("type", "qemu")
    domain.remove(domain.find("cpu"))
    ElementTree.SubElement(domain.find("devices/serial"), "log", file=str(log))
    (place.folder / f"{name}.xml").write_text(ElementTree.tostring(domain, encoding="unicode"))
    edited = place.kvmha(("guest", "edit", name, f"{place.folder}/{name}.xml"))
    assert edited.rc == 0, edited.err
    place.start(name)
    try:
        for _ in Host().poll(LIMIT_S, 0.2):
            if printed := re.search(rb"BOOT (\S+)\r\n|UEFI Interactive Shell", log.read_bytes()):
                return (printed[1] or printed[0]).decode()
        return log.read_bytes()
    finally:
        place.sh(f"virsh destroy {name}")
        place.stop(name)


@pytest.mark.parametrize("case", [*CASES, *(pytest.param(case, marks=slow) for case in MORE_CASES)])
def test_the_disk_that_the_import_names_is_booted(node, case):  # noqa: F811
    (write, firmware, disk) = {**CASES, **MORE_CASES}[case]
    name = case.replace(" ", "-")
    folder = node.folder / name
    folder.mkdir()
    write(folder)
    options = ("--as-is", "--override", "--json")
    done = node.kvmha(("guest", "import", str(folder), f"name={name}", "network=br0", *options))
    assert done.rc == 0, done.err
    try:
        told = json.loads(done.out)
        assert (told["firmware"]["value"], told["boot"]["value"]) == (firmware, disk)
        assert f"{name}: boots from: {disk}, now {told['boot']['target']} (" in done.err
        assert boot(node, name) == disk
    finally:
        node.kvmha(("guest", "remove", name, "--force", "--confirm", name))


@slow
def test_a_guest_that_virt_v2v_turns_down_boots_as_it_is(node, monkeypatch):  # noqa: F811
    (node.folder / "unknown").mkdir()
    vmware({"scsi0:0": "bios"}, scsi("pvscsi"))(node.folder / "unknown")
    monkeypatch.setattr(virt_v2v, "find_program", lambda _host: "sh")
    refusal = "echo 'virt-v2v is unable to convert this guest type (linux/unknown)'; exit 1"
    monkeypatch.setattr(virt_v2v, "convert_argv", lambda *_: ("sh", "-c", refusal))
    done = node.kvmha(("guest", "import", f"{node.folder}/unknown", "name=unknown", "--override"))
    try:
        assert (done.rc, "not converted after all" in done.out) == (0, True), done.out + done.err
        assert boot(node, "unknown") == "scsi0:0"
    finally:
        node.kvmha(("guest", "remove", "unknown", "--force", "--confirm", "unknown"))
