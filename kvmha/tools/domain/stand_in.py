"""A definition that libvirt is given only to say which addresses and controllers a guest would get.

Invariant: it has neither the guest's identity nor its disks, UEFI variables or TPM. So whoever starts or deletes one
that was left behind touches nothing of the guest.
"""

from __future__ import annotations

from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.addresses import find_controller, find_place, list_controllers

NAME = "kvmha-addresses"
UUID = "6b766d68-6100-4000-8000-616464726573"

NO_FILE = "/nonexistent/kvmha"

BUILT_IN = ("video", "sound", "pci", "usb", "ide", "sata")
"""The devices and controllers for which libvirt has slots of their own."""

LEFT_OUT = {
    ".": ("name", "uuid", "genid", "title", "metadata", "sysinfo", "seclabel"),
    "os": ("firmware", "loader", "nvram", "smbios", "kernel", "initrd", "dtb"),
    "devices": ("tpm",),
    "devices/disk": ("source", "backingStore", "auth", "encryption", "mirror", "driver"),
}


def make_stand_in(xml: str, running: str = "") -> str:
    """Return the stand-in of a definition. The PCI slots of the ``running`` guest's devices are not free in it."""
    domain = parse_tree(xml)
    for path, tags in LEFT_OUT.items():
        for parent in domain.findall(path):
            parent[:] = [child for child in parent if child.tag not in tags]
    ElementTree.SubElement(domain, "name").text = NAME
    ElementTree.SubElement(domain, "uuid").text = UUID
    for settings in domain.findall("os"):
        settings.attrib.pop("firmware", None)
        # It cannot start.
        ElementTree.SubElement(settings, "kernel").text = NO_FILE
    for number, disk in enumerate(domain.findall("devices/disk")):
        disk.set("type", "block")
        ElementTree.SubElement(disk, "source", dev=f"{NO_FILE}-{number}")
    if running:
        for devices in domain.findall("devices"):
            devices.extend(_occupy_slots(domain, parse_tree(running)))
    return ElementTree.tostring(domain, encoding="unicode")


def _occupy_slots(domain: Element, running: Element) -> list[Element]:
    """Return a device for each slot that only the running guest uses, so that a new one can be plugged in at once."""
    buses = {key for key in list_controllers(domain) if key[0] == "pci"}
    taken = set(map(find_place, domain.findall("devices/*")))
    fillers = []
    for device in running.findall("devices/*"):
        is_built_in = (device.get("type") if device.tag == "controller" else device.tag) in BUILT_IN
        if not is_built_in and find_controller(device) in buses and find_place(device) not in taken:
            filler = ElementTree.Element("rng", model="virtio")
            filler.extend((ElementTree.Element("backend", model="random"), *device.findall("address")))
            fillers.append(filler)
    return fillers
