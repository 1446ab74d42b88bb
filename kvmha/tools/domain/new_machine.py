"""What makes a definition that of a new guest: its own identity, and its own disks."""

from __future__ import annotations

import hashlib
import platform
import uuid as uuids
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.boot_order import with_boot_once
from kvmha.tools.domain.disk_elements import NATIVE
from kvmha.tools.domain.disk_order import place_new_disks
from kvmha.tools.domain.disks import parse_disks, read_disk
from kvmha.tools.domain.screens import without_listeners
from kvmha.tools.domain.text import DomainText

if TYPE_CHECKING:
    from collections.abc import Mapping

MAC_PREFIX = "52:54:00"
"""The addresses that libvirt and QEMU give to guests."""

STORAGE_PARTS = ("driver", "source", "auth", "backingStore", "encryption", "mirror")
"""What a disk says of its storage; all else is what the guest sees."""

CHOSEN_BY_LIBVIRT = ("devices/interface/target", "devices/tpm/backend/source")
"""Names and paths on the host that libvirt chooses for each guest unless a definition has them."""

ON_THE_HOST = ("file", "pipe", "unix", "tcp", "udp", "dev")
"""The types of character devices that end in a file or port of the host."""


def with_identity(xml: str, uuid: str) -> str:
    """Return a definition with this UUID, and MAC addresses, genid and serial numbers that follow from it."""
    text = DomainText(xml)
    text.set_value("uuid", uuid)
    for number, mac in enumerate(text.find("devices/interface/mac")):
        text.set_attribute(mac, "address", derive_mac(uuid, number))
    for element in text.find("genid"):
        text.replace(element, f"<genid>{uuids.uuid5(uuids.UUID(uuid), 'genid')}</genid>")
    for entry in (entry for part in ("system", "baseBoard", "chassis") for entry in text.find(f"sysinfo/{part}/entry")):
        if entry.attributes.get("name") in ("uuid", "serial"):
            text.replace(entry, f"<entry name='{entry.attributes['name']}'>{uuid}</entry>")
    return text.text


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
    text = DomainText(xml)
    text.set_value("genid", str(uuids.uuid5(uuids.UUID(domain.findtext("uuid", "")), "genid")))
    return text.text


def with_panic_device(xml: str) -> str:
    """Return a definition whose kernel can tell libvirt of a panic. Only a PC has the ISA bus for that device."""
    domain = parse_tree(xml)
    if not _is_x86(domain) or domain.find("devices/panic") is not None:
        return xml
    text = DomainText(xml)
    text.add_device("panic", "<panic model='isa'/>")
    return text.text


def with_storage(xml: str, disks: Mapping[str, ElementTree.Element | None]) -> str:
    """Return a definition whose disks lie where these do, by target; a disk is removed for None."""
    text = DomainText(xml)
    for place, old in zip(text.find("devices/disk"), parse_tree(xml).findall("devices/disk")):
        target = read_disk(old).target
        if target not in disks:
            continue
        new = disks[target]
        if new is None:
            text.remove(place)
            continue
        disk = ElementTree.Element("disk", new.attrib)
        disk.extend((*new, *(part for part in old if part.tag not in STORAGE_PARTS)))
        for driver, before in zip(disk.findall("driver"), old.findall("driver")):
            kept = {name: value for name, value in before.attrib.items() if (name, value) != ("io", NATIVE)}
            driver.attrib = {**kept, **driver.attrib}
        text.replace(place, _format(disk))
    return text.text


def as_clone(xml: str, name: str) -> str:
    """Return a definition with another name, and without the ports, paths and numbers that two guests cannot share.

    ``with_identity`` and ``with_storage`` make the rest its own.
    """
    text = DomainText(xml)
    domain = parse_tree(xml)
    text.set_value("name", name)
    for path in CHOSEN_BY_LIBVIRT:
        for element in text.find(path):
            text.remove(element)
    for place, nvram in zip(text.find("os/nvram"), domain.findall("os/nvram")):
        kept = {key: value for key, value in nvram.attrib.items() if key != "type"}
        text.replace(place, _format(ElementTree.Element("nvram", kept)) if kept else "")
    for element in text.find("devices/interface/virtualport/parameters"):
        text.remove_attribute(element, "interfaceid")
    for cid in text.find("devices/vsock/cid"):
        text.replace(cid, "<cid auto='yes'/>")
    for tag in ("serial", "console", "parallel", "channel"):
        for place, device in zip(text.find(f"devices/{tag}"), domain.findall(f"devices/{tag}")):
            if device.get("type") in ON_THE_HOST or device.find("log") is not None:
                text.replace(place, _format(_without_host_end(device)))
    return with_boot_once(without_listeners(text.text), "")


def _without_host_end(device: ElementTree.Element) -> ElementTree.Element:
    """Return a character device that ends in no file or port that the definition names."""
    kind = device.get("type", "")
    if kind in ON_THE_HOST:
        kind = "unix" if kind == "unix" and device.find("target[@type='virtio']") is not None else "pty"
    new = ElementTree.Element(device.tag, type=kind)
    new.extend(part for part in device if part.tag not in ("source", "protocol", "log"))
    return new


def list_shared_folders(xml: str) -> list[str]:
    """Return the folders of the host that a guest is given."""
    return [source.get("dir", "") for source in parse_tree(xml).findall("devices/filesystem/source[@dir]")]


def with_seed_alone(xml: str, iso: str) -> str:
    """Return the definition of a first boot with an ISO image for cloud-init as a disk, and with all links down."""
    text = DomainText(xml)
    for card in text.find("devices/interface"):
        links = [part for part in text.children(card) if part.path[-1] == "link"]
        if links:
            text.set_attribute(links[0], "state", "down")
        else:
            text.insert_into(card, "<link state='down'/>")
    taken = {disk.target for disk in parse_disks(xml)}
    # It comes last, so the guest's own disks keep their names.
    target = next(name for name in (f"vdz{letter}" for letter in "zyxwvu") if name not in taken)
    disk = ElementTree.Element("disk", type="file", device="disk")
    ElementTree.SubElement(disk, "driver", name="qemu", type="raw")
    ElementTree.SubElement(disk, "source", file=iso)
    ElementTree.SubElement(disk, "target", dev=target, bus="virtio")
    ElementTree.SubElement(disk, "readonly")
    text.insert_after(text.find("devices/disk")[-1], _format(disk))
    return place_new_disks(text.text)


def _format(element: ElementTree.Element) -> str:
    ElementTree.indent(element, level=2)
    return ElementTree.tostring(element, encoding="unicode")
