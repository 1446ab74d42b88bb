"""Read an OVF descriptor (DMTF's DSP0243) and its manifest."""

from __future__ import annotations

import re
from urllib.parse import unquote
from xml.etree import ElementTree

from kvmha.policy.foreign_machine import (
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
)
from kvmha.record import Record
from kvmha.tools.vmware import vmx

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from xml.etree.ElementTree import Element

ENCODING = r"""<\?xml[^>]*encoding\s*=\s*["']([\w-]+)"""

PROCESSOR, MEMORY, IDE, SCSI, CARD, DISK, OTHER_STORAGE, SERIAL, VIDEO = (
    "3",
    "4",
    "5",
    "6",
    "10",
    "17",
    "20",
    "21",
    "24",
)
CD_DRIVES = ("15", "16")
"""The values of ResourceType (CIM_ResourceAllocationSettingData)."""

SCSI_MODELS = {"virtualscsi": "pvscsi", "lsilogicsas": "lsisas1068"}

UNITS = {"byte": 0, "bytes": 0, "kb": 10, "kilobytes": 10, "mb": 20, "megabytes": 20, "gb": 30, "gigabytes": 30}

READ_SECTIONS = (
    "Info", "Name", "References", "DiskSection", "NetworkSection", "VirtualSystem", "VirtualSystemCollection",
    "OperatingSystemSection", "VirtualHardwareSection", "DeploymentOptionSection", "Strings",
)  # fmt: skip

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
    (system,), files = systems, _read_files(envelope)
    hardware = system.find("VirtualHardwareSection")
    if hardware is None:
        raise SourceError("VirtualHardwareSection: missing (expected one)")
    kind = " ".join(
        f"{each.get('osType', '')} {each.findtext('Description', '')} {each.findtext('OSType', '')}"
        for each in system.findall("OperatingSystemSection")
    )
    machine = Machine(
        name=system.findtext("Name", "").strip() or system.get("id") or default_name, memory_mib=0,
        is_windows=re.search(r"\bwin", kind, re.I) is not None,
        changed=("chipset, processor model and screen: those of QEMU",),
    )  # fmt: skip
    machine, items = _choose_items(envelope, hardware, machine)
    settings = _read_settings(hardware)
    if settings.pop("firmware", "bios").lower() == "efi":
        switches = [
            settings.pop(key, "false") for key in ("bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled")
        ]
        machine = vmx.with_uefi(machine, is_secure="true" in map(str.lower, switches))
    reader = _Items(envelope, files, items, machine)
    machine = reader.read()
    parts = [*envelope, *envelope.findall("VirtualSystemCollection/*"), *system]
    sections = [part.tag for part in parts if part.tag not in READ_SECTIONS]
    sections += ["a further VirtualHardwareSection"] * (len(system.findall("VirtualHardwareSection")) > 1)
    used = {drive.volume for drive in machine.drives}
    sections += [f"the file {file.name}" for file in files.values() if file.name not in used]
    rest = [*settings, *reader.unread]
    machine = machine.with_notes(left_out=[*dict.fromkeys(sections), *[f"settings: {', '.join(rest)}"] * bool(rest)])
    return Package(machine=machine, files={file.name: file for file in files.values()})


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
    text = decode_text(content, ENCODING).strip()
    if "<!DOCTYPE" in text:
        raise SourceError("DOCTYPE: it could name other files (expected an OVF descriptor without one)")
    try:
        root = ElementTree.fromstring(text)
    except (ElementTree.ParseError, ValueError) as error:
        raise SourceError(f"not XML: {error} (expected an OVF descriptor)") from None
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
        element.attrib = {name.rpartition("}")[2]: value for name, value in element.attrib.items()}
    return root


def _read_files(envelope: Element) -> dict[str, PackageFile]:
    files = {}
    for file in envelope.findall("References/File"):
        name, compression = unquote(file.get("href", "")), file.get("compression", "identity")
        if file.get("chunkSize"):
            raise SourceError(f"{name}: is in chunks (export it without --chunkSize)")
        if compression not in ("identity", "", "gzip"):
            raise not_valid(f"{name}: compression", compression, "gzip")
        size = parse_number(f"{name}: size", file.get("size") or "0", -1, MOST_BYTES)
        files[file.get("id", "")] = PackageFile(name=name, size=max(size, 0), is_compressed=compression == "gzip")
    return files


def _read_settings(parent: Element) -> dict[str, str]:
    return {each.get("key", ""): each.get("value", "") for each in parent if each.tag in ("Config", "ExtraConfig")}


def _choose_items(envelope: Element, hardware: Element, machine: Machine) -> tuple[Machine, list[Element]]:
    """Return the devices of the default configuration; a later item adds to an earlier one of its InstanceID."""
    offered = envelope.findall("DeploymentOptionSection/Configuration")
    chosen = [each.get("id", "") for each in (*(e for e in offered if e.get("default") == "true"), *offered)][:1]
    items: dict[str, Element] = {}
    for number, item in enumerate(part for part in hardware if part.tag.endswith("Item")):
        wanted = item.get("configuration", "").split()
        if item.get("bound", "normal") != "normal" or (wanted and not set(wanted) & set(chosen)):
            continue
        key = f"{_text(item, 'ResourceType')} {_text(item, 'InstanceID') or f'#{number}'}"
        if key in items and not wanted:
            key = f"#{number}"
        items.setdefault(key, ElementTree.Element("Item"))[:0] = list(item)
    others = [f"the configuration {each.get('id')} ({chosen[0]} is taken)" for each in offered
              if each.get("id", "") not in chosen]  # fmt: skip
    return machine.with_notes(left_out=others), list(items.values())


def _text(item: Element, name: str) -> str:
    return item.findtext(name, "").strip()


def _parse_bytes(key: str, quantity: str, units: str) -> int:
    power = re.fullmatch(r"byte\*2\^([0-9]{1,2})", units.lower().replace(" ", ""))
    if power is None and units.lower() not in UNITS:
        raise not_valid(f"{key}: unit", units, "one such as byte * 2^20")
    shift = int(power[1]) if power else UNITS[units.lower()]
    return parse_number(key, quantity, 1, MOST_BYTES >> shift) << shift


class _Items:
    """Reads the devices of a machine."""

    def __init__(self, envelope: Element, files: Mapping[str, PackageFile], items: list[Element], machine: Machine):
        self._files, self._items, self._machine = files, items, machine
        self._disks = {disk.get("diskId", ""): disk for disk in envelope.findall("DiskSection/Disk")}
        self._parents: dict[str, tuple[str, int]] = {}
        self._drives: list[Drive] = []
        self.unread: list[str] = []

    def read(self) -> Machine:
        for item in sorted(self._items, key=lambda item: _text(item, "ResourceType") not in (IDE, SCSI, OTHER_STORAGE)):
            self._read_item(item)
        if not self._machine.memory_mib:
            raise SourceError("memory: missing (expected an Item with ResourceType 4)")
        self._leave_out(*(f"the disk {name} (not attached)" for name in self._disks))
        drives = sorted(self._drives, key=lambda drive: (vmx.BUSES.index(drive.bus), drive.place))
        return self._machine.replace(drives=vmx.with_boot_order(drives, []))

    def _leave_out(self, *names: str) -> None:
        self._machine = self._machine.with_notes(left_out=names)

    def _read_item(self, item: Element) -> None:
        kind, model, machine = _text(item, "ResourceType"), _text(item, "ResourceSubType").lower(), self._machine
        name = _text(item, "ElementName") or _text(item, "Caption") or f"ResourceType {kind}"
        settings, quantity = _read_settings(item), _text(item, "VirtualQuantity")
        slot = settings.pop("slotInfo.pciSlotNumber", "0")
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
        elif kind in (DISK, *CD_DRIVES):
            self._read_drive(item, name, is_cdrom=kind != DISK)
        elif kind == CARD:
            card = Card(
                key=f"ethernet{len(machine.cards)}", model=model or "e1000",
                mac=parse_mac(name, _text(item, "Address")),
                network=_text(item, "Connection"), slot_number=max(parse_number(name, slot, -1, 8191), 0),
                is_down=not parse_boolean(name, _text(item, "AutomaticAllocation") or "true"),
            )  # fmt: skip
            self._machine = machine.replace(cards=(*machine.cards, card))
        elif kind == SERIAL and len(machine.serial_ports) < 4:
            self._machine = machine.replace(serial_ports=(*machine.serial_ports, len(machine.serial_ports)))
        else:
            self._leave_out(*[f"{name} (a device)"] * (kind != VIDEO))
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
        if is_cdrom:
            self._drives.append(drive)
            return
        resource = _text(item, "HostResource")
        disk = self._disks.pop(resource.rpartition("/")[2], None)
        if disk is None or (disk.get("fileRef") and disk.get("fileRef") not in self._files):
            raise not_valid(f"{name}: HostResource", resource, "a disk of DiskSection, with a file of References")
        if disk.get("parentRef"):
            raise SourceError(f"{name}: is a snapshot or linked clone of {disk.get('parentRef')} (export a full clone)")
        size = _parse_bytes(f"{name}: capacity", disk.get("capacity", ""), disk.get("capacityAllocationUnits", "byte"))
        kind = disk.get("format") or "vmdk"
        if disk.get("fileRef") and not re.search("vmdk|qcow|vmware", kind, re.I):
            raise not_valid(f"{name}: format", kind, "VMDK or qcow2")
        volume = self._files[disk.get("fileRef", "")].name if disk.get("fileRef") else ""
        if disk.get("fileRef") and not volume:
            raise SourceError(f"{name}: its File has no href (expected the name of a file)")
        self._drives.append(drive.replace(volume=volume, size=size, image_format="qcow2" if "qcow" in kind else "vmdk"))
