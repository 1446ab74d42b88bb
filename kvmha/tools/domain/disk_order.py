"""Keep the order of a guest's virtio disks, by which Linux calls them vda, vdb and so on.

libvirt gives a new disk the first free slot. If that is one that a card has left, the new disk is vda at the next boot.
"""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree.ElementTree import Element

from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.addresses import ROOT_PORT, list_controllers
from kvmha.tools.domain.device_pairs import disk_bus
from kvmha.tools.domain.editor import (
    DomainEditor,
    append,
    make,
)

Slot = tuple[int, int]
"""The numbers of a PCI bus, and of a slot in it."""

SLOTS_OF_PC = range(2, 32)


def place_new_disks(xml: str, running: str = "") -> str:
    """Return a definition whose virtio disks without an address lie behind those with earlier targets.

    It is left to libvirt where that does the same, or no slot behind them is free, also in the ``running`` guest.
    """
    editor = DomainEditor(xml)
    free = _list_free(editor.domain)
    if running:
        free &= _list_free(parse_tree(running))
    disks = sorted(editor.find("devices/disk"), key=_rank)
    last: Slot = (0, 0)
    for disk in (each for each in disks if disk_bus(each) == "virtio"):
        behind = [slot for slot in free if slot > last]
        # With a model of its own it may need another kind of bus.
        if disk.find("address") is None and "model" not in disk.attrib and 0 < len(behind) < len(free):
            bus, slot = last = min(behind)
            numbers = {"domain": "0x0000", "bus": f"{bus:#04x}", "slot": f"{slot:#04x}", "function": "0x0"}
            append(disk, make("address", type="pci", **numbers))
        last = max([last, *_list_slots([disk])])
    return editor.xml


def _rank(disk: Element) -> tuple[int, str]:
    target = find_attribute(disk, "target", "dev")
    return len(target), target


def _list_slots(devices: Iterable[Element]) -> set[Slot]:
    addresses = (address for device in devices for address in device.findall("address[@type='pci']"))
    return {(parse_number(each.get("bus", "")), parse_number(each.get("slot", ""))) for each in addresses}


def _list_free(domain: Element) -> set[Slot]:
    """Return the slots that a disk could be plugged into."""
    slots: set[Slot] = set()
    for (_kind, index), bus in list_controllers(domain).items():
        if find_attribute(bus, "target", "hotplug") != "off":
            numbers = {"pci-root": SLOTS_OF_PC, ROOT_PORT: range(1)}.get(bus.get("model", ""), ())
            slots.update((index, number) for number in numbers)
    return slots - _list_slots(domain.findall("devices/*"))
