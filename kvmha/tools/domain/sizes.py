"""Change the memory and the processors of a definition, and give it room for more of both while the guest runs.

That room is slots for memory modules beside one NUMA cell, and processors that are not plugged in. Unlike a balloon,
neither lets a guest take more than it is counted with, whatever its system does.
"""

from __future__ import annotations

from collections.abc import Mapping
from xml.etree.ElementTree import Element

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.editor import (
    DomainEditor,
    insert_after,
    make,
    prepend,
    remove,
)
from kvmha.tools.domain.memory import parse_memory, parse_vcpus, size_kib

GIB = 1024
"""In MiB."""

LEAST_SLOTS = 4
SLOTS = 16

MOST_ADDED_MIB = 256 * GIB

# The bits of an address on old processors, such as a Xeon E3 up to v2; and those that QEMU gives a named model.
FEWEST_BITS = 36
MODEL_BITS = 40

SMALL_MIB = 8 * GIB
"""The room of a guest up to this size stays within FEWEST_BITS: a later node, or a second site, may be an old one."""

OTHER_ADDRESSES_MIB = 36 * GIB
"""What lies below 4 GiB, and the 32 GiB that q35 and OVMF keep for PCI above the room (QEMU's pc_max_used_gpa)."""

AMD_HOLE_MIB = 1012 * GIB
"""A guest that reaches it on a processor of AMD needs more than MODEL_BITS."""

LEAST_VCPU_ROOM = 16
MOST_VCPU_ROOM = 128


class SizeError(ValueError):
    """The size stands in several places of the definition; the message names them."""


class Room(Record):
    """What a running guest has, and up to what that can grow."""

    memory_mib: int
    most_memory_mib: int
    free_slot: int | None
    """The first one for a memory module."""
    vcpus: int
    most_vcpus: int


def parse_room(xml: str) -> Room:
    """Return the room in a definition. Raises DomainXmlError."""
    domain = parse_tree(xml)
    mib = -(-parse_memory(xml).most_kib // 1024)
    taken = {parse_number(each.get("slot", "")) for each in domain.findall("devices/memory/address[@type='dimm']")}
    slots = range(parse_number(find_attribute(domain, "maxMemory", "slots")) if _has_one_cell(domain) else 0)
    return Room(
        memory_mib=mib,
        most_memory_mib=size_kib(domain.find("maxMemory")) // 1024 if slots else mib,
        free_slot=next((slot for slot in slots if slot not in taken), None),
        vcpus=parse_vcpus(xml) or 1,
        most_vcpus=_count_all_vcpus(domain),
    )


def _count_addresses_mib(bits: int) -> int:
    """Return the addresses for a guest's memory and its room; each slot takes 1 GiB of them besides its module."""
    return min(1 << (bits - 20), AMD_HOLE_MIB) - OTHER_ADDRESSES_MIB


def _set_memory_room(editor: DomainEditor, mib: int, bits: int) -> None:
    """Give a guest with this memory the room that such addresses reach: first fewer slots, then less, then none."""
    addresses = _count_addresses_mib(bits)
    most = min(8 * mib, mib + MOST_ADDED_MIB, addresses - LEAST_SLOTS * GIB)
    if most > mib:
        editor.set_value("maxMemory", str(most), slots=str(min(SLOTS, (addresses - most) // GIB)), unit="MiB")
    else:
        remove(*editor.find("maxMemory"))


def is_addressable(xml: str, bits: int) -> bool:
    """Tell whether addresses of that many bits reach all of a definition's room for memory."""
    domain = parse_tree(xml)
    slots = parse_number(find_attribute(domain, "maxMemory", "slots"))
    return size_kib(domain.find("maxMemory")) // 1024 + slots * GIB <= _count_addresses_mib(bits)


def with_addressable_room(xml: str, bits: int) -> str:
    """Return a new guest's definition with no more room for memory than addresses of that many bits reach."""
    editor = DomainEditor(xml)
    if not is_addressable(xml, bits):
        _set_memory_room(editor, parse_room(xml).memory_mib, bits)
    return editor.xml


def _choose_most_vcpus(count: int) -> int:
    return max(count, min(max(4 * count, LEAST_VCPU_ROOM), MOST_VCPU_ROOM))


def with_room(xml: str) -> str:
    """Return a definition that has neither a topology nor NUMA cells with room for more memory and processors."""
    editor = DomainEditor(xml)
    room = parse_room(xml)
    most = _choose_most_vcpus(room.vcpus)
    _set_memory_room(editor, room.memory_mib, FEWEST_BITS if room.memory_mib <= SMALL_MIB else MODEL_BITS)
    editor.set_value("vcpu", str(most), current=str(room.vcpus))
    # Cores, as Windows for desktops uses two sockets at most.
    topology = make("topology", sockets="1", cores=str(most), threads="1")
    cell = make("cell", id="0", cpus=f"0-{most - 1}", memory=str(room.memory_mib), unit="MiB")
    if not editor.find("cpu"):
        insert_after(editor.find("os")[0], make("cpu"))
    prepend(editor.find("cpu")[0], topology, make("numa", cell))
    return editor.xml


def _has_one_cell(domain: Element) -> bool:
    """Tell whether all memory is one NUMA cell, and plain modules in it."""
    modules = domain.findall("devices/memory")
    is_plain = all(each.attrib == {"model": "dimm"} and each.find("source") is None for each in modules)
    return len(domain.findall("cpu/numa/cell")) == 1 and is_plain


def _count_all_vcpus(domain: Element) -> int:
    return parse_number((domain.findtext("vcpu") or "").strip().lstrip("0")) or 1


def _are_plugged_in_order(domain: Element) -> bool:
    """Tell whether ``<vcpus>``, which libvirt writes for a running guest, says no more than ``current`` does."""
    enabled = [parse_number(each.get("id", "")) for each in domain.findall("vcpus/vcpu[@enabled='yes']")]
    return enabled == list(range(len(enabled)))


def set_memory(xml: str, mib: int) -> str:
    """Return the definition with this memory, all of it there from the start. Raises SizeError."""
    editor = DomainEditor(xml)
    domain = parse_tree(xml)
    if (editor.find("cpu/numa/cell") or editor.find("maxMemory")) and not _has_one_cell(domain):
        raise SizeError("its memory is divided among <numa> cells or memory devices")
    remove(*editor.find("devices/memory"))
    for cell in editor.find("cpu/numa/cell"):
        cell.set("memory", str(mib))
        cell.set("unit", "MiB")
    # QEMU refuses slots without room.
    if editor.find("maxMemory") and size_kib(domain.find("maxMemory")) <= mib * 1024:
        # It may be on an old processor, unless it is too large for one even without room.
        may_be_old = is_addressable(xml, FEWEST_BITS) and mib <= _count_addresses_mib(FEWEST_BITS) + 2 * GIB
        _set_memory_room(editor, mib, FEWEST_BITS if may_be_old else MODEL_BITS)
    editor.set_value("memory", str(mib), unit="MiB")
    if editor.find("currentMemory"):
        editor.set_value("currentMemory", str(mib), unit="MiB")
    return editor.xml


def set_vcpus(xml: str, count: int) -> str:
    """Return the definition with this number of virtual CPUs, and the room that it had. Raises SizeError."""
    editor = DomainEditor(xml)
    domain = parse_tree(xml)
    most = _count_all_vcpus(domain)
    topology = domain.find("cpu/topology")
    has_only_cores = topology is None or parse_number(topology.get("cores", "")) == most
    is_stretchable = has_only_cores and _has_one_cell(domain)
    fits = count <= most and (is_stretchable or bool(find_attribute(domain, "vcpu", "current")))
    cells = editor.find("cpu/numa/cell")
    if not _are_plugged_in_order(domain) or (len(cells) > 1 and not fits):
        raise SizeError("its virtual CPUs are divided among <numa> cells, or listed in <vcpus>")
    remove(*editor.find("vcpus"))
    if fits:
        editor.set_value("vcpu", str(most), current=str(count))
    elif is_stretchable:
        most = _choose_most_vcpus(count)
        editor.set_value("vcpu", str(most), current=str(count))
        for element in editor.find("cpu/topology"):
            element.set("cores", str(most))
        editor.find("cpu/numa/cell")[0].set("cpus", f"0-{most - 1}")
    else:
        editor.set_value("vcpu", str(count), current=None)
        for element in editor.find("cpu/topology"):
            for name, number in _divide_vcpus(element.attrib, count).items():
                element.set(name, str(number))
        for cell in cells:
            cell.set("cpus", f"0-{count - 1}")
    return editor.xml


def _divide_vcpus(topology: Mapping[str, str], count: int) -> dict[str, int]:
    """Return a topology with that many virtual CPUs. The cores change; the other levels stay where they divide it.

    Sockets never become more: licences count them, and Windows for desktops uses two at most.
    """
    levels = {}
    for name in (name for name in ("threads", "sockets", "dies", "clusters") if name in topology):
        number = parse_number(topology[name])
        levels[name] = number if number and count % number == 0 else 1
        count //= levels[name]
    return {**levels, "cores": count}


def forget_plugging(domain: Element) -> None:
    """Remove from a parsed definition what only tells whether memory and processors came at the start or later."""
    if _has_one_cell(domain):
        for devices in domain.findall("devices"):
            devices[:] = [device for device in devices if device.tag != "memory"]
        for cell in domain.findall("cpu/numa/cell"):
            cell.attrib = {name: value for name, value in cell.attrib.items() if name not in ("memory", "unit")}
    if _are_plugged_in_order(domain):
        domain[:] = [element for element in domain if element.tag != "vcpus"]
    for element in domain.findall(f"vcpu[@current='{_count_all_vcpus(domain)}']"):
        del element.attrib["current"]
