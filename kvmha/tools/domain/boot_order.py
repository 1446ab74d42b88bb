"""What a guest's firmware is, and what it boots from: disks and drives by target, interfaces by MAC address."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.device_pairs import disk_bus
from kvmha.tools.domain.drives import list_drives
from kvmha.tools.domain.editor import (
    DomainEditor,
    insert_after,
    make,
    prepend,
    remove,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from xml.etree.ElementTree import Element

KINDS = {"hd": "disk", "cdrom": "cdrom", "fd": "floppy", "network": "interface"}
"""By ``<boot dev>``, the kind of device of which libvirt takes the first."""

# Of the metadata that name the drive from which the agent's next start boots.
ONCE_URI = "urn:kvmha:boot-once:1"
ONCE_TAG = "kvmha-boot:once"

# Of the metadata that name the file from which guest create has a guest installed.
#
# Without its folder: a running guest keeps them, and an image whose path it has is not removed.
INSTALLER_URI = "urn:kvmha:installer:1"
INSTALLER_TAG = "kvmha-installer:installer"


class Firmware(Record):
    """What a guest boots with."""

    kind: str
    """bios or uefi."""
    secure_boot: bool
    tpm: bool


def read_firmware(xml: str) -> Firmware:
    """Return the firmware of a definition."""
    domain = parse_tree(xml)
    is_uefi = domain.find("os[@firmware='efi']") is not None or domain.find("os/loader[@type='pflash']") is not None
    secure = ("os/loader[@secure='yes']", "os/firmware/feature[@name='secure-boot'][@enabled='yes']")
    has_no_keys = domain.find("os/firmware/feature[@name='enrolled-keys'][@enabled='no']") is not None
    return Firmware(
        kind="uefi" if is_uefi else "bios",
        tpm=domain.find("devices/tpm") is not None,
        secure_boot=any(domain.find(path) is not None for path in secure) and not has_no_keys,
    )


def _name_device(device: Element) -> str:
    if device.tag == "disk":
        return find_attribute(device, "target", "dev")
    return find_attribute(device, "mac", "address").lower() or device.tag


def list_bootable(xml: str) -> list[str]:
    """Return the devices that an order can name."""
    return [_name_device(each) for each in parse_tree(xml).findall("devices/*") if each.tag in ("disk", "interface")]


def read_order(xml: str) -> tuple[str, ...]:
    """Return the devices that the firmware tries, in their order."""
    domain = parse_tree(xml)
    if ordered := domain.findall("devices/*[boot]"):
        ordered.sort(key=lambda device: parse_number(find_attribute(device, "boot", "order")))
        return tuple(map(_name_device, ordered))
    disks = domain.findall("devices/disk")
    first = {}
    # libvirt keeps the disks of a bus together, by their targets (virDomainDiskInsert).
    buses = [disk_bus(disk) for disk in disks]
    disks.sort(key=lambda disk: (buses.index(disk_bus(disk)), len(_name_device(disk)), _name_device(disk)))
    for device in reversed((*disks, *domain.findall("devices/interface"))):
        first[device.get("device", device.tag).replace("lun", "disk")] = _name_device(device)
    kinds = [KINDS.get(boot.get("dev", "")) for boot in domain.findall("os/boot")] or ["disk"]
    return tuple(dict.fromkeys(first[kind] for kind in kinds if kind is not None and kind in first))


def with_order(xml: str, names: Sequence[str]) -> str:
    """Return a definition whose firmware tries these of ``list_bootable``, in this order."""
    if read_order(xml) == tuple(names):
        return xml
    editor = DomainEditor(xml)
    remove(*editor.find("os/boot"), *editor.find("devices/*/boot"))
    for device in editor.find("devices/*"):
        if device.tag in ("disk", "interface") and _name_device(device) in names:
            prepend(device, make("boot", order=str(names.index(_name_device(device)) + 1)))
    return editor.xml


def read_boot_once(xml: str) -> str:
    """Return the drive from which the next start boots; empty for the usual order."""
    return _read_mark(xml, ONCE_URI, ONCE_TAG, "drive")


def with_boot_once(xml: str, target: str) -> str:
    """Return a definition whose next start, and only that, boots from a drive; for an empty target none does."""
    return _with_mark(xml, ONCE_URI, ONCE_TAG, "drive", target)


def has_installer(xml: str) -> bool:
    """Tell whether a guest still has the installer of guest create in a drive."""
    file = _read_mark(xml, INSTALLER_URI, INSTALLER_TAG, "file")
    return bool(file) and any(drive.source.endswith(f"/{file}") for drive in list_drives(xml))


def with_installer(xml: str, path: str) -> str:
    """Return a definition that names the file of its installer; for an empty path, none."""
    return _with_mark(xml, INSTALLER_URI, INSTALLER_TAG, "file", path.rpartition("/")[2])


def _read_mark(xml: str, uri: str, tag: str, attribute: str) -> str:
    return (
        find_attribute(parse_tree(xml), f"metadata/{{{uri}}}{tag.partition(':')[2]}", attribute) if uri in xml else ""
    )


def _with_mark(xml: str, uri: str, tag: str, attribute: str, value: str) -> str:
    if _read_mark(xml, uri, tag, attribute) == value:
        return xml
    editor = DomainEditor(xml)
    editor.remove_metadata(uri)
    if value:
        if not editor.find("metadata"):
            insert_after(editor.find("name")[0], make("metadata"))
        prepend(editor.find("metadata")[0], make(tag, **{f"xmlns:{tag.partition(':')[0]}": uri, attribute: value}))
    return editor.xml
