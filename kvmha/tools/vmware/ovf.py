"""Read an OVF descriptor (DMTF's DSP0243) and its manifest."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import unquote
from xml.etree.ElementTree import Element

from lxml import etree

from kvmha.policy.imports.foreign_machine import (
    AS_THE_SOURCE_SAYS,
    MOST_BYTES,
    MOST_MEMORY_MIB,
    MOST_VCPUS,
    Card,
    Controller,
    Drive,
    Machine,
    SourceError,
    decode_text,
    not_valid,
    parse_boolean,
    parse_mac,
    parse_number,
    printable,
    with_boot_order,
)
from kvmha.policy.values.formats import format_first
from kvmha.record import Record
from kvmha.tools.vmware import virtualbox, vmx

PROCESSOR = "3"
MEMORY = "4"
IDE = "5"
SCSI = "6"
CARD = "10"
DISK = "17"
OTHER_STORAGE = "20"
SERIAL = "21"
VIDEO = "24"
# The values of ResourceType (CIM_ResourceAllocationSettingData).
CD_DRIVES = ("15", "16")
LOGICAL_DISK = "31"

SCSI_MODELS = {"virtualscsi": "pvscsi", "lsilogicsas": "lsisas1068"}

UNITS = {"byte": 0, "bytes": 0, "kb": 10, "kilobytes": 10, "mb": 20, "megabytes": 20, "gb": 30, "gigabytes": 30}

READ_SECTIONS = (
    "Info",
    "Name",
    "References",
    "DiskSection",
    "NetworkSection",
    "VirtualSystem",
    "VirtualSystemCollection",
    "OperatingSystemSection",
    "VirtualHardwareSection",
    "DeploymentOptionSection",
    "Strings",
    "Machine",
    "BootOrderSection",
    "BootDeviceSection",
    "ProductSection",
)

SYSTEMS = {
    "2": "macOS",
    "29": "Solaris",
    "81": "Solaris",
    "41": "BSD",
    "42": "FreeBSD",
    "78": "FreeBSD",
    "43": "NetBSD",
    "65": "OpenBSD",
    **dict.fromkeys(map(str, (67, *range(69, 78), 103, 105)), "Windows"),
}
"""By the id of an OperatingSystemSection (CIM_OperatingSystem's OSType), for one that has no words."""

FIRST_CARD = 7
"""The AddressOnParent that vSphere gives ethernet0."""

LIMITS = ("Reservation", "Limit", "Weight")


class PackageFile(Record):
    """A file that the descriptor names."""

    name: str
    size: int
    """0 if it does not say."""
    is_compressed: bool


class Package(Record):
    """A machine, and its files by name."""

    machine: Machine
    files: Mapping[str, PackageFile]


def parse(content: bytes, default_name: str) -> Package:
    """Return the one machine of a descriptor, with VMware's devices. Raises SourceError."""
    envelope = _parse_tree(content)
    systems = list(envelope.iter("VirtualSystem"))
    if len(systems) != 1:
        raise SourceError(f"VirtualSystem: {len(systems)} machines (expected one: export each by itself)")
    (system,) = systems
    files = _read_files(envelope)
    hardware = system.find("VirtualHardwareSection")
    if hardware is None:
        raise SourceError("VirtualHardwareSection: missing (expected one)")
    names = [
        name.strip()
        for each in system.findall("OperatingSystemSection")
        for name in (
            each.get("osType"),
            each.findtext("OSType"),
            each.findtext("Description"),
            SYSTEMS.get(each.get("id", "")),
        )
        if name and name.strip()
    ]
    machine = Machine(
        name=system.findtext("Name", "").strip() or system.get("id") or default_name,
        memory_mib=0,
        system=min(names, key=lambda name: re.match("other(?!.*linux)", name, re.I) is not None, default=""),
        is_windows=re.search(r"\bwin", " ".join(names), re.I) is not None,
        changed=("chipset, processor model and screen: those of QEMU",),
    )
    machine, items = _choose_items(envelope, hardware, machine)
    settings = {**_read_settings(system), **_read_settings(hardware)}

    def take(key: str) -> str:
        return "".join([settings.pop(own) for own in list(settings) if own.lower() == key.lower()][-1:])

    reader = _Items(envelope, files, items, vmx.read_firmware(machine, take))
    machine = _read_boot_order(system, vmx.order_cards(reader.read(take), take), reader.keys, take)
    for section in system.findall("Machine")[:1]:
        machine = virtualbox.read(section, machine, reader.keys)
    parts = [*envelope, *envelope.findall("VirtualSystemCollection/*"), *system]
    sections = [part.tag for part in parts if part.tag not in (*READ_SECTIONS, "Config", "ExtraConfig")]
    if properties := [each.get("key", "") for each in envelope.iterfind(".//ProductSection/Property")]:
        listed = format_first(properties, 8)
        sections.append(f"the vApp's properties {listed} (an appliance may take its address and password from them)")
    if len(system.findall("VirtualHardwareSection")) > 1:
        sections.append("a further VirtualHardwareSection")
    used = {drive.volume for drive in machine.drives}
    sections += [f"the file {file.name}" for file in files.values() if file.name not in used]
    rest = [*settings, *reader.unread]
    machine = machine.with_notes(
        left_out=[*dict.fromkeys(sections), *([f"settings: {', '.join(rest)}"] if rest else [])]
    )
    return Package(machine=machine, files={file.name: file for file in files.values()})


def _read_boot_order(system: Element, machine: Machine, keys: Mapping[str, str], take: Callable[[str], str]) -> Machine:
    """VMware's sections and those of OVF 2 name items, and come before the settings of a VMX file."""
    machine = vmx.read_boot_order(machine, take)
    named = [each.get("instanceId", "") for each in system.iter("BootOrderSection")]
    named += [_text(each, "InstanceID") for each in system.iter("CIM_BootSourceSetting")]
    order = [keys[name] for name in named if name and name in keys]
    if not order:
        return machine
    return with_boot_order(machine, (*order, *machine.boot_order)).replace(boot_reason=AS_THE_SOURCE_SAYS)


def parse_manifest(content: bytes) -> dict[str, tuple[str, str]]:
    """Return the algorithm and the checksum of each file. Raises SourceError."""
    checksums = {}
    for number, line in enumerate(map(str.strip, decode_text(content).split("\n")), 1):
        match = re.fullmatch(r"(?:SHA-?|SHA2-)(1|256|512) ?\((.+)\) ?= *([0-9a-f]+)", line, re.I | re.ASCII)
        if match is not None:
            checksums[match[2]] = (f"sha{match[1]}", match[3].lower())
        elif line:
            raise SourceError(f"line {number}: not a checksum (expected SHA256(FILE)= and its digits)")
    return checksums


def _parse_tree(content: bytes) -> Element:
    """Return the document without its name spaces, which every program writes in its own way."""
    parser = etree.XMLParser(resolve_entities=False, no_network=True, remove_comments=True, remove_pis=True)
    try:
        root: Any = etree.fromstring(content.lstrip(), parser)
    except etree.XMLSyntaxError as error:
        expected = "an OVF descriptor, in the encoding that its first line names"
        raise SourceError(f"not XML: {printable(' '.join(error.msg.split()))} (expected {expected})") from None
    if root.getroottree().docinfo.doctype:
        raise SourceError(
            "DOCTYPE: not allowed, as it could refer to other files (expected an OVF descriptor without one)"
        )
    return _without_name_spaces(root)


def _without_name_spaces(element: Element) -> Element:
    attributes = {name.rpartition("}")[2]: value for name, value in element.items()}
    tag = element.tag.rpartition("}")[2]
    # OVF 0.9 has the kind of a section in xsi:type.
    if tag in ("Section", "Content") and attributes.get("type"):
        tag = attributes["type"].rpartition(":")[2].removesuffix("_Type")
    plain = Element("InstanceID" if tag == "InstanceId" else tag, attributes)
    plain.text = element.text
    plain.extend([_without_name_spaces(child) for child in element])
    return plain


def _read_files(envelope: Element) -> dict[str, PackageFile]:
    files = {}
    for file in envelope.findall("References/File"):
        name = unquote(file.get("href", ""))
        compression = file.get("compression", "identity")
        if file.get("chunkSize"):
            raise SourceError(f"{name}: is in chunks (export it without --chunkSize)")
        if compression not in ("identity", "", "gzip"):
            raise not_valid(f"{name}: compression", compression, "gzip")
        size = parse_number(f"{name}: size", file.get("size") or "0", -1, MOST_BYTES)
        files[file.get("id", "")] = PackageFile(name=name, size=max(size, 0), is_compressed=compression == "gzip")
    return files


def _read_settings(parent: Element) -> dict[str, str]:
    return {each.get("key", ""): each.get("value", "") for each in parent if each.tag in ("Config", "ExtraConfig")}


def _choose_configuration(envelope: Element) -> list[str]:
    """Return the default configuration, if there are any."""
    offered = envelope.findall("DeploymentOptionSection/Configuration")
    return [each.get("id", "") for each in (*(e for e in offered if e.get("default") == "true"), *offered)][:1]


def _read_properties(envelope: Element) -> dict[str, str]:
    """Return the values of the vApp's properties, by the words that stand for them: ${key}."""
    values = {}
    chosen = set(_choose_configuration(envelope))
    for section in envelope.iter("ProductSection"):
        for each in section.iter("Property"):
            own = [value for value in each.findall("Value") if chosen & set(value.get("configuration", "").split())]
            key = each.get("key", "")
            for name in (key, ".".join(filter(None, (section.get("class"), key, section.get("instance"))))):
                values[f"${{{name}}}"] = (own[0] if own else each).get("value", "")
    return values


def _choose_items(envelope: Element, hardware: Element, machine: Machine) -> tuple[Machine, list[Element]]:
    """Return the devices of the default configuration; a later item adds to an earlier one of its InstanceID."""
    offered = envelope.findall("DeploymentOptionSection/Configuration")
    chosen = _choose_configuration(envelope)
    items: dict[str, Element] = {}
    for number, item in enumerate(part for part in hardware if part.tag.endswith("Item")):
        wanted = item.get("configuration", "").split()
        if item.get("bound", "normal") != "normal" or (wanted and not set(wanted) & set(chosen)):
            continue
        key = f"{_text(item, 'ResourceType')} {_text(item, 'InstanceID') or f'#{number}'}"
        if key in items and not wanted:
            key = f"#{number}"
        items.setdefault(key, Element("Item"))[:0] = list(item)
    others = [
        f"the configuration {each.get('id')} ({chosen[0]} is taken)"
        for each in offered
        if each.get("id", "") not in chosen
    ]
    return machine.with_notes(left_out=others), list(items.values())


def _text(item: Element, name: str) -> str:
    return item.findtext(name, "").strip()


def _parse_bytes(key: str, quantity: str, units: str) -> int:
    power = re.fullmatch(r"byte\*2\^([0-9]{1,2})", units.lower().replace(" ", ""))
    if power is None and units.lower() not in UNITS:
        raise not_valid(f"{key}: unit", units, "one such as byte * 2^20")
    shift = int(power[1]) if power else UNITS[units.lower()]
    return parse_number(key, quantity, 1, MOST_BYTES >> shift) << shift


def _number_cards(items: list[Element]) -> list[int]:
    """Return VMware's number of each card, as far as their names or addresses tell; the items may be in any order."""
    for field, pattern, first in (
        ("ElementName", "ethernet([0-9]{1,2})", 0),
        ("AddressOnParent", "([0-9]{1,2})", FIRST_CARD),
        ("ElementName", "(?:network adapter|ethernet) ([0-9]{1,2})", 1),
        # Later releases of vSphere and Cloud Director count from 0, and their names may be translated.
        ("AddressOnParent", "([0-9]{1,2})", 0),
    ):
        matches = [re.fullmatch(pattern, _text(item, field), re.I) for item in items]
        numbers = [int(match[1]) - first for match in matches if match and int(match[1]) >= first]
        if len(set(numbers)) == len(items):
            return numbers
    return list(range(len(items)))


class _Items:
    """Reads the devices of a machine."""

    def __init__(self, envelope: Element, files: Mapping[str, PackageFile], items: list[Element], machine: Machine):
        self._files = files
        self._items = items
        self._machine = machine
        self._disks = {disk.get("diskId", ""): disk for disk in envelope.findall("DiskSection/Disk")}
        self._parents: dict[str, tuple[str, int]] = {}
        self._drives: list[Drive] = []
        self._attached: set[str] = set()
        self._properties = _read_properties(envelope)
        cards = [item for item in items if _text(item, "ResourceType") == CARD]
        self._card_numbers = dict(zip(cards, _number_cards(cards)))
        self.unread: list[str] = []
        self.keys: dict[str, str] = {}
        """Those of drives and cards, by their InstanceID; of disks also by VirtualBox's UUID."""

    def read(self, take: Callable[[str], str]) -> Machine:
        """``take`` gives the settings of the whole machine."""
        for item in sorted(self._items, key=lambda item: _text(item, "ResourceType") not in (IDE, SCSI, OTHER_STORAGE)):
            self._read_item(item, take)
        if not self._machine.memory_mib:
            raise SourceError("memory: missing (expected an Item with ResourceType 4)")
        self._leave_out(*(f"the disk {name} (not attached)" for name in self._disks if name not in self._attached))
        drives = sorted(self._drives, key=lambda drive: (vmx.BUSES.index(drive.bus), drive.place))
        cards = sorted(self._machine.cards, key=lambda card: int(card.key.removeprefix("ethernet")))
        return self._machine.replace(drives=tuple(drives), cards=tuple(cards))

    def _leave_out(self, *names: str) -> None:
        self._machine = self._machine.with_notes(left_out=names)

    def _read_item(self, item: Element, take: Callable[[str], str]) -> None:
        kind = _text(item, "ResourceType")
        model = _text(item, "ResourceSubType").lower()
        machine = self._machine
        name = _text(item, "ElementName") or _text(item, "Caption") or f"ResourceType {kind}"
        settings = _read_settings(item)
        quantity = _text(item, "VirtualQuantity")
        slot = settings.pop("slotInfo.pciSlotNumber", "")
        if "vtpm" in model:
            raise SourceError(f"{name}: a vTPM: {vmx.NO_VTPM}")
        if kind == PROCESSOR:
            vcpus = parse_number(name, quantity, 1, MOST_VCPUS)
            self._machine = vmx.with_processors(machine, vcpus, "CoresPerSocket", _text(item, "CoresPerSocket") or "1")
        elif kind == MEMORY:
            mib = _parse_bytes(name, quantity, _text(item, "AllocationUnits") or "MB") >> 20
            self._machine = machine.replace(memory_mib=parse_number(name, str(mib), 4, MOST_MEMORY_MIB))
        elif kind in (IDE, SCSI, OTHER_STORAGE):
            self._read_controller(item, {IDE: "ide", SCSI: "scsi"}.get(kind, "nvme" if "nvme" in model else "sata"))
        elif kind in (DISK, LOGICAL_DISK, *CD_DRIVES):
            self._read_drive(item, name, is_cdrom=kind in CD_DRIVES)
        elif kind == CARD:
            key = self.keys[_text(item, "InstanceID")] = f"ethernet{self._card_numbers[item]}"
            slot = take(f"{key}.pciSlotNumber") or slot or "0"
            card = Card(
                key=key,
                model=model or "e1000",
                mac=parse_mac(name, _text(item, "Address")),
                network=_text(item, "Connection"),
                slot_number=max(parse_number(name, slot, -1, 8191), 0),
                is_down=not parse_boolean(name, _text(item, "AutomaticAllocation") or "true"),
            )
            self._machine = machine.replace(cards=(*machine.cards, card))
        elif kind == SERIAL and len(machine.serial_ports) < 4:
            self._machine = machine.replace(serial_ports=(*machine.serial_ports, len(machine.serial_ports)))
        else:
            self._leave_out(*([f"{name} (a device)"] if kind != VIDEO else []))
            return
        limits = [limit for limit in LIMITS if _text(item, limit) not in ("", "0", "-1")]
        self.unread += [f"{key} of {name}" for key in (*settings, *limits)]

    def _read_controller(self, item: Element, bus: str) -> None:
        taken = {index for other, index in self._parents.values() if other == bus}
        address = _text(item, "Address")
        index = int(address) if re.fullmatch("[0-9]", address) else 0
        index = max(taken) + 1 if index in taken else index
        self._parents[_text(item, "InstanceID")] = (bus, index)
        if bus == "scsi":
            model = _text(item, "ResourceSubType").lower() or "lsilogic"
            controller = Controller(kind=bus, index=index, model=SCSI_MODELS.get(model, model))
            self._machine = self._machine.replace(controllers=(*self._machine.controllers, controller))

    def _read_drive(self, item: Element, name: str, *, is_cdrom: bool) -> None:
        bus, index = self._parents.get(_text(item, "Parent"), ("sata", 0))
        taken = {drive.place[3] for drive in self._drives if (drive.bus, drive.place[0]) == (bus, index)}
        unit = parse_number(name, _text(item, "AddressOnParent") or "0", 0, 255)
        unit = max(taken) + 1 if unit in taken else unit
        drive = Drive(key=f"{bus}{index}:{unit}", bus=bus, place=(index, 0, 0, unit), is_cdrom=is_cdrom)
        self.keys[_text(item, "InstanceID")] = drive.key
        if is_cdrom:
            self._drives.append(drive)
            return
        resource = _text(item, "HostResource")
        disk = self._disks.get(resource.rpartition("/")[2])
        if disk is None or (disk.get("fileRef") and disk.get("fileRef") not in self._files):
            raise not_valid(f"{name}: HostResource", resource, "a disk of DiskSection, with a file of References")
        # Each item that names an empty disk gets one of that size.
        if disk.get("fileRef") and disk.get("diskId") in self._attached:
            raise SourceError(f"{name}: {resource} is attached twice (detach one)")
        self._attached.add(disk.get("diskId", ""))
        self.keys[disk.get("uuid", "")] = drive.key
        if disk.get("parentRef"):
            raise SourceError(f"{name}: is a snapshot or linked clone of {disk.get('parentRef')} (export a full clone)")
        capacity = self._properties.get(disk.get("capacity", ""), "") or disk.get("capacity") or ""
        size = _parse_bytes(f"{name}: capacity", capacity, disk.get("capacityAllocationUnits", "byte"))
        kind = disk.get("format") or "vmdk"
        if disk.get("fileRef") and not re.search("vmdk|qcow|vmware", kind, re.I):
            raise not_valid(f"{name}: format", kind, "VMDK or qcow2")
        volume = self._files[disk.get("fileRef", "")].name if disk.get("fileRef") else ""
        if disk.get("fileRef") and not volume:
            raise SourceError(f"{name}: its File has no href (expected the name of a file)")
        self._drives.append(drive.replace(volume=volume, size=size, image_format="qcow2" if "qcow" in kind else "vmdk"))
