"""The CD drives of a definition, and their media."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.domain import disk_elements, find_attribute, parse_tree
from kvmha.tools.domain.device_pairs import disk_bus
from kvmha.tools.domain.disks import parse_disks, read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
    remove_attributes,
    remove_parts,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

MEDIUM_PARTS = ("source", "auth", "backingStore", "encryption", "mirror")


class BusFullError(ValueError):
    """The bus that the message names has no room for another drive."""


class Drive(Record):
    """A CD drive."""

    target: str
    bus: str
    source: str
    """The path of its medium, or what the definition has in the place of one; empty without a medium."""
    is_open: bool = False
    """The guest has opened its tray."""


def list_drives(xml: str) -> tuple[Drive, ...]:
    """Return the CD drives of a definition, in its order; none of an empty text."""
    if not xml:
        return ()
    return tuple(
        Drive(
            target=read_disk(disk).target,
            bus=disk_bus(disk),
            source=read_disk(disk).image.label,
            is_open=find_attribute(disk, "target", "tray") == "open",
        )
        for disk in parse_tree(xml).findall("devices/disk[@device='cdrom']")
    )


def add_drive(xml: str, *, bus: str = "", taken: Collection[str] = ()) -> tuple[str, str]:
    """Return a definition with one more empty drive, by default on its chipset's own bus, and the target of that.

    ``taken`` are further targets that it must not get. Raises BusFullError.
    """
    bus = bus or ("sata" if "q35" in find_attribute(parse_tree(xml), "os/type", "machine") else "ide")
    target = disk_elements.choose_target(bus, {*taken, *(disk.target for disk in parse_disks(xml))})
    if not target:
        raise BusFullError(bus)
    editor = DomainEditor(xml)
    parts = make("target", dev=target, bus=bus), make("readonly")
    editor.add_device(make("disk", *parts, type="file", device="cdrom"))
    return editor.xml, target


def with_medium(xml: str, target: str, path: str, *, is_optional: bool = False) -> str:
    """Return a definition whose drive is closed, with this ISO image in it; for an empty path with none.

    With ``is_optional`` a node that lacks the file starts the guest with an empty drive.
    """
    editor = DomainEditor(xml)
    (kind, attribute) = ("block", "dev") if path.startswith("/dev/") else ("file", "file")
    for disk in editor.find("devices/disk"):
        if read_disk(disk).target != target:
            continue
        disk.set("type", kind)
        remove_parts(disk, MEDIUM_PARTS)
        for driver in disk.findall("driver[@type]"):
            driver.set("type", "raw")
        for part in disk.findall("target"):
            remove_attributes(part, "tray")
        if path:
            policy = {"startupPolicy": "optional"} if is_optional else {}
            prepend(disk, make("source", **{attribute: path}, **policy))
    return editor.xml
