"""What makes a definition that of a new guest: its own identity, and its own disks."""

from __future__ import annotations

import hashlib
import platform
import uuid as uuids
from collections.abc import Mapping
from xml.etree import ElementTree

from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.boot_order import with_boot_once
from kvmha.tools.domain.disk_elements import NATIVE, STORAGE_PARTS
from kvmha.tools.domain.disk_order import place_new_disks
from kvmha.tools.domain.disks import parse_disks, read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
    remove,
    remove_attributes,
    remove_parts,
    replace,
)
from kvmha.tools.domain.screens import without_listeners

MAC_PREFIX = "52:54:00"
"""The addresses that libvirt and QEMU give to guests."""

CHOSEN_BY_LIBVIRT = ("devices/interface/target", "devices/tpm/backend/source")
"""Names and paths on the host that libvirt chooses for each guest unless a definition has them."""

ON_THE_HOST = ("file", "pipe", "unix", "tcp", "udp", "dev")
"""The types of character devices that end in a file or port of the host."""


def with_identity(xml: str, uuid: str) -> str:
    """Return a definition with this UUID, and MAC addresses, genid and serial numbers that follow from it."""
    editor = DomainEditor(xml)
    editor.set_value("uuid", uuid)
    for number, mac in enumerate(editor.find("devices/interface/mac")):
        mac.set("address", derive_mac(uuid, number))
    if editor.find("genid"):
        editor.set_value("genid", str(uuids.uuid5(uuids.UUID(uuid), "genid")))
    for part in ("system", "baseBoard", "chassis"):
        for entry in editor.find(f"sysinfo/{part}/entry"):
            if entry.get("name") in ("uuid", "serial"):
                replace(entry, make("entry", uuid, name=entry.attrib["name"]))
    return editor.xml


def derive_mac(uuid: str, number: int) -> str:
    """Return the MAC address that follows from a guest's UUID for its card with that number."""
    return f"{MAC_PREFIX}:{hashlib.sha256(f'{uuid} {number}'.encode()).digest()[:3].hex(':')}"


def _is_x86(domain: ElementTree.Element) -> bool:
    return (find_attribute(domain, "os/type", "arch") or platform.machine()) in ("x86_64", "i686")


def with_generation_id(xml: str) -> str:
    """Return a definition by which a restore can tell the guest that it was set back. That needs a PC with ACPI."""
    domain = parse_tree(xml)
    if not _is_x86(domain) or domain.find("features/acpi") is None:
        return xml
    editor = DomainEditor(xml)
    editor.set_value("genid", str(uuids.uuid5(uuids.UUID(domain.findtext("uuid", "")), "genid")))
    return editor.xml


def with_panic_device(xml: str) -> str:
    """Return a definition whose kernel can tell libvirt of a panic. Only a PC has the ISA bus for that device."""
    domain = parse_tree(xml)
    if not _is_x86(domain) or domain.find("devices/panic") is not None:
        return xml
    editor = DomainEditor(xml)
    editor.add_device(make("panic", model="isa"))
    return editor.xml


def with_storage(xml: str, disks: Mapping[str, ElementTree.Element | None]) -> str:
    """Return a definition whose disks lie where these do, by target; a disk is removed for None."""
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        target = read_disk(disk).target
        if target not in disks:
            continue
        new = disks[target]
        if new is None:
            remove(disk)
            continue
        drivers = disk.findall("driver")
        disk.attrib.clear()
        disk.attrib.update(new.attrib)
        remove_parts(disk, STORAGE_PARTS)
        prepend(disk, *new)
        for driver, before in zip(disk.findall("driver"), drivers):
            for name, value in before.items():
                if name not in driver.attrib and (name, value) != ("io", NATIVE):
                    driver.set(name, value)
    return editor.xml


def as_clone(xml: str, name: str) -> str:
    """Return a definition with another name, and without the ports, paths and numbers that two guests cannot share.

    ``with_identity`` and ``with_storage`` make the rest its own.
    """
    editor = DomainEditor(xml)
    editor.set_value("name", name)
    for path in CHOSEN_BY_LIBVIRT:
        remove(*editor.find(path))
    for nvram in editor.find("os/nvram"):
        remove_attributes(nvram, "type")
        if nvram.attrib:
            replace(nvram, make("nvram", **nvram.attrib))
        else:
            remove(nvram)
    for element in editor.find("devices/interface/virtualport/parameters"):
        remove_attributes(element, "interfaceid")
    for cid in editor.find("devices/vsock/cid"):
        replace(cid, make("cid", auto="yes"))
    for tag in ("serial", "console", "parallel", "channel"):
        for device in editor.find(f"devices/{tag}"):
            if device.get("type") in ON_THE_HOST or device.find("log") is not None:
                _remove_host_end(device)
    return with_boot_once(without_listeners(editor.xml), "")


def _remove_host_end(device: ElementTree.Element) -> None:
    """Let a character device end in no file or port that the definition names."""
    kind = device.get("type", "")
    if kind in ON_THE_HOST:
        kind = "unix" if kind == "unix" and device.find("target[@type='virtio']") is not None else "pty"
    device.attrib.clear()
    device.set("type", kind)
    remove_parts(device, ("source", "protocol", "log"))


def list_shared_folders(xml: str) -> list[str]:
    """Return the folders of the host that a guest is given."""
    return [source.get("dir", "") for source in parse_tree(xml).findall("devices/filesystem/source[@dir]")]


def with_seed_alone(xml: str, iso: str) -> str:
    """Return the definition of a first boot with an ISO image for cloud-init as a disk, and with all links down."""
    editor = DomainEditor(xml)
    for card in editor.find("devices/interface"):
        remove_parts(card, ["link"])
        prepend(card, make("link", state="down"))
    taken = {disk.target for disk in parse_disks(xml)}
    # It comes last, so the guest's own disks keep their names.
    target = next(name for name in (f"vdz{letter}" for letter in "zyxwvu") if name not in taken)
    storage = make("driver", name="qemu", type="raw"), make("source", file=iso)
    device = make("target", dev=target, bus="virtio"), make("readonly")
    editor.add_device(make("disk", *storage, *device, type="file", device="disk"))
    return place_new_disks(editor.xml)
