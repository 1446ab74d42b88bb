"""Add, replace and remove the ``<disk>`` elements of a definition."""

from __future__ import annotations

import copy
import itertools
import string
from xml.etree import ElementTree

from kvmha.record import Record
from kvmha.tools.domain import disk_sources, find_attribute, parse_tree
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    remove,
    remove_attributes,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection
    from xml.etree.ElementTree import Element

    from kvmha.tools.domain.disks import Disk

STORAGE_PARTS = ("driver", "source", "auth", "backingStore", "encryption", "mirror")
"""What a disk says of its storage; all else is what the guest sees."""

PREFIXES = {"virtio": "vd", "scsi": "sd", "sata": "sd", "ide": "hd"}
"""By bus, how the targets of its disks begin."""

FIXED_BUSES = ("sata", "ide")
"""QEMU neither plugs nor unplugs their disks while the guest runs."""

IDE_DISKS = 4

STORAGE_SETTINGS = ("cache", "discard")
"""The attributes of ``<driver>`` that belong to the storage, and not to the guest's device."""

NATIVE = "native"
"""The kernel's own asynchronous I/O. It suits no pool: QEMU would also stand still whenever a file has to grow."""

THREADS = "threads"
"""QEMU's default, and the I/O for DRBD. A suspended device holds the thread that submits a write: with NATIVE one that
QEMU's monitor needs, also where the disk has an I/O thread (seen with QEMU 7.2)."""

LOSES_WRITES = "cache='unsafe' ignores flushes: a failover loses writes that the guest takes for stored"


class Mirror(Record):
    """Where a running guest's disk is being copied to."""

    source: str
    index: str
    """Its number among the guest's images."""
    is_ready: bool
    """All is copied, and what the guest writes goes to both."""


def make_driver(image_format: str) -> Element:
    """Return the ``<driver>`` of a new disk: past the host's cache, and with discards."""
    return ElementTree.Element("driver", name="qemu", type=image_format, cache="none", discard="unmap")


def replace_native_io(xml: str, targets: Collection[str]) -> str:
    """Return a definition in which those of these disks that have NATIVE I/O have THREADS."""
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        if read_disk(disk).target in targets:
            for driver in disk.findall(f"driver[@io='{NATIVE}']"):
                driver.set("io", THREADS)
    return editor.xml


def find_unsafe_caches(xml: str) -> tuple[str, ...]:
    """Return the targets of the written disks whose cache ignores flushes. Raises DomainXmlError."""
    elements = parse_tree(xml).findall("devices/disk")
    disks = (read_disk(each) for each in elements if find_attribute(each, "driver", "cache") == "unsafe")
    return tuple(disk.target for disk in disks if disk.is_written)


def name_source(disk: Disk) -> str:
    """Return a disk's path, or its name on a server, as the record of a pool's disk has it."""
    return disk.path or disk.image.name or disk.image.label


def find_element(xml: str, target: str) -> Element | None:
    """Return the disk or drive with a target."""
    return next((disk for disk in parse_tree(xml).findall("devices/disk") if read_disk(disk).target == target), None)


def find_source(xml: str, target: str) -> str:
    """Return the source of the disk with a target; empty if there is none."""
    disk = find_element(xml, target)
    return "" if disk is None else name_source(read_disk(disk))


def find_bus(xml: str, target: str) -> str:
    """Return the bus of a disk; where it is not named, the one that libvirt takes from the target."""
    disk = find_element(xml, target)
    named = "" if disk is None else find_attribute(disk, "target", "bus")
    return named or next((bus for bus, prefix in PREFIXES.items() if target.startswith(prefix)), "")


def find_boot_disk(xml: str) -> str:
    """Return the target of the hard disk that the firmware tries first; empty if there is none."""
    disks = [disk for disk in parse_tree(xml).findall("devices/disk") if not read_disk(disk).is_drive]
    orders = [(find_attribute(disk, "boot", "order"), read_disk(disk).target) for disk in disks]
    ordered = sorted((len(order), order, target) for order, target in orders if order)
    return ordered[0][2] if ordered else orders[0][1] if orders else ""


def find_mirror(running: str, target: str) -> Mirror | None:
    """Return the copy that is being made of a running guest's disk."""
    disk = find_element(running, target)
    mirror = None if disk is None else disk.find("mirror[@job='copy']")
    if mirror is None:
        return None
    copied = read_disk(mirror)
    return Mirror(source=name_source(copied), index=copied.image.index, is_ready=mirror.get("ready") == "yes")


def choose_target(bus: str, taken: Collection[str]) -> str:
    """Return the first free target on a bus; empty if the bus is full."""
    letters = (each for count in (1, 2) for each in itertools.product(string.ascii_lowercase, repeat=count))
    targets = itertools.islice((PREFIXES[bus] + "".join(each) for each in letters), IDE_DISKS if bus == "ide" else None)
    return next((target for target in targets if target not in taken), "")


def format_element(element: Element) -> str:
    """Return the text of an element."""
    alone = copy.copy(element)
    alone.tail = None
    return ElementTree.tostring(alone, encoding="unicode").replace(" />", "/>")


def add_disk(xml: str, disk: Element, *, target: str, bus: str, serial: str) -> str:
    """Return a definition with a pool's disk behind its others. It meets errors as the boot disk does."""
    disk = copy.deepcopy(disk)
    boot_disk = find_element(xml, find_boot_disk(xml))
    policy = "" if boot_disk is None else read_disk(boot_disk).error_policy
    if policy:
        for driver in disk.findall("driver"):
            driver.set("error_policy", policy)
    ElementTree.SubElement(disk, "target", dev=target, bus=bus)
    ElementTree.SubElement(disk, "serial").text = serial
    editor = DomainEditor(xml)
    editor.add_device(disk)
    return editor.xml


def remove_disk(xml: str, target: str) -> str:
    """Return a definition without the disk with a target."""
    editor = DomainEditor(xml)
    remove(*(disk for disk in editor.find("devices/disk") if read_disk(disk).target == target))
    return editor.xml


def replace_storage(xml: str, target: str, storage: Element) -> str:
    """Return a definition whose disk has the source and cache of another ``<disk>``, and stays the same device."""
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        if read_disk(disk).target != target:
            continue
        disk_sources.take_source(disk, storage)
        driver = disk.findall("driver")[-1]
        # Another kind of I/O is the administrator's choice, and works on any storage.
        follows = driver.get("io", NATIVE) == NATIVE
        for name in (*STORAGE_SETTINGS, *(["io"] if follows else [])):
            if value := find_attribute(storage, "driver", name):
                driver.set(name, value)
            else:
                remove_attributes(driver, name)
    return editor.xml
