"""Read the VMX file of a guest of ESXi, Workstation or Fusion."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable

from kvmha.policy.imports.foreign_machine import (
    ANY_DISK,
    AS_THE_SOURCE_SAYS,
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
    with_boot_order,
    with_uefi,
)

ENCODING = re.compile(rb'(?:^|[\r\n])[ \t]*\.?encoding\s*=\s*"?([\w-]+)', re.IGNORECASE)

NO_VTPM = "VMware does not export a vTPM's state (switch off BitLocker and the like, and remove the vTPM)"

BUSES = ("scsi", "nvme", "sata", "ide")

EMPTY_DRIVES = ("", "emptybackingstring", "auto detect")

OF_THE_FORMAT = (".encoding", "config.version", "virtualhw.productcompatibility")

FIRST_BRIDGE = 17
"""The slot of pciBridge0, where the file does not tell; the others follow it."""

SWAPS_UUID = 13
"""From this version of the hardware on, a guest reads the first three parts of its UUID with their low bytes first."""


def decode_settings(content: bytes) -> str:
    """Return the text of a VMX file or a VMDK's descriptor, in the encoding that it declares. Raises SourceError."""
    # An editor that writes a byte-order mark leaves the old declaration.
    declared = None if content.startswith(codecs.BOM_UTF8) else ENCODING.search(content)
    # VMware has ICU's names, such as windows-949-2000, of which Python knows only the number.
    return decode_text(content, re.sub(r"(?i)^windows-([0-9]+).*", r"cp\1", declared[1].decode()) if declared else "")


class _Keys:
    """The settings of a file by their keys in small letters; those that are not taken are left out."""

    def __init__(self, content: bytes) -> None:
        self.values: dict[str, str] = {}
        self._spelled: dict[str, str] = {}
        for number, line in enumerate(map(str.strip, decode_settings(content).split("\n")), 1):
            if not line or line.startswith("#"):
                continue
            pair = re.fullmatch(r'([^\s="]+)\s*=\s*(?:"([^"]*)"|([^\s"#]*))\s*(#.*)?', line)
            if pair is None:
                raise SourceError(f'line {number}: not a setting of VMware (expected key = "value")')
            key = pair[1].lower()
            value = pair[2] or pair[3] or ""
            value = re.sub(r"\|([0-7][0-9A-Fa-f])", lambda escape: chr(int(escape[1], 16)), value)
            if self.values.setdefault(key, value) != value:
                raise SourceError(f"line {number}: {pair[1]}: given twice, with two values (expected once)")
            self._spelled[key] = pair[1]

    def take(self, key: str, default: str = "") -> str:
        return self.values.pop(key.lower(), "") or default

    def take_switch(self, key: str, *, default: bool = False) -> bool:
        return parse_boolean(key, self.take(key, str(default)))

    def take_device(self, device: str) -> None:
        for key in [key for key in self.values if key.startswith(f"{device}.")]:
            del self.values[key]

    def take_present(self, pattern: str) -> list[str]:
        """Return the devices of such names that are there, by their numbers; all keys of the others are taken."""
        devices = [key[: -len(".present")] for key in self.values if re.fullmatch(rf"({pattern})\.present", key)]
        present = [device for device in devices if self.take_switch(f"{device}.present")]
        for device in set(devices) - set(present):
            self.take_device(device)
        return sorted(present, key=lambda device: [int(number[:9]) for number in re.findall("[0-9]+", device)])

    def list_rest(self) -> list[str]:
        """Return the keys that are left; more than two of VMware's own with one beginning are named by that."""
        groups: dict[str, list[str]] = {}
        for key in self.values:
            is_of_device = re.match(rf"({'|'.join(BUSES)}|ethernet)[0-9]", key)
            groups.setdefault(key if is_of_device else key.partition(".")[0], []).append(self._spelled[key])
        return [f"{keys[0].partition('.')[0]}.*" if len(keys) > 2 else ", ".join(keys) for keys in groups.values()]


def parse(content: bytes, default_name: str) -> Machine:
    """Return the machine of a VMX file, with VMware's devices. Raises SourceError."""
    keys = _Keys(content)
    if keys.take_present("vtpm") or any(key.startswith("vtpm.") for key in keys.values):
        raise SourceError(f"vtpm: {NO_VTPM}")
    if keys.take("encryption.keySafe") or keys.take("encryption.data"):
        raise SourceError("encryption.keySafe: the guest is encrypted, perhaps for a vTPM (decrypt it in VMware)")
    if keys.take("checkpoint.vmState"):
        raise SourceError("checkpoint.vmState: it is suspended (resume it, and shut it down)")
    if "virtualhw.version" not in keys.values:
        raise SourceError("virtualHW.version: missing (expected the VMX file of a guest)")
    version = parse_number("virtualHW.version", keys.take("virtualHW.version"), 1, 999)
    system = keys.take("guestOS").lower()
    if system.startswith("arm"):
        raise not_valid("guestOS", system, "a system for x86")
    vcpus = parse_number("numvcpus", keys.take("numvcpus", "1"), 1, MOST_VCPUS)
    machine = Machine(
        name=keys.take("displayName", default_name),
        is_windows=system.startswith(("win", "longhorn")),
        system=system,
        memory_mib=parse_number("memSize", keys.take("memSize", "32"), 4, MOST_MEMORY_MIB),
    )
    machine = with_processors(machine, vcpus, "cpuid.coresPerSocket", keys.take("cpuid.coresPerSocket", "1"))
    machine = read_firmware(machine, keys.take, default="VMware's default")
    machine = _read_drives(keys, _read_uuid(keys, machine, version)).replace(cards=_read_cards(keys))
    return _read_other_devices(keys, read_boot_order(order_cards(machine, keys.take), keys.take))


def with_processors(machine: Machine, vcpus: int, key: str, cores_per_socket: str) -> Machine:
    """Return a machine with these processors; with 0 VMware chooses the cores of a socket. Raises SourceError."""
    cores = parse_number(key, cores_per_socket, 0, vcpus) or vcpus
    if vcpus % cores:
        raise not_valid(key, cores_per_socket, f"a divisor of {vcpus}")
    return machine.replace(sockets=vcpus // cores, cores=cores)


def read_firmware(machine: Machine, take: Callable[[str], str], default: str = "") -> Machine:
    """Return a machine with the firmware of these settings; ``default`` is why none is BIOS. Raises SourceError."""
    firmware = take("firmware").lower()
    if firmware not in ("", "bios", "efi", "uefi"):
        raise not_valid("firmware", firmware, "bios or efi")
    if firmware.endswith("efi"):
        keys = ("uefi.secureBoot.enabled", "bootOptions.efiSecureBootEnabled")
        switches = [parse_boolean(key, take(key) or "false") for key in keys]
        machine = with_uefi(machine, is_secure=any(switches))
    return machine.replace(
        is_firmware_named=bool(firmware), firmware_reason=AS_THE_SOURCE_SAYS if firmware else default
    )


def read_boot_order(machine: Machine, take: Callable[[str], str]) -> Machine:
    """Return a machine with the boot order of these settings; without them VMware has it only in the .nvram file."""
    order, disks, classes = (
        re.findall(r"[\w:]+", take(f"bios.{name}").lower()) for name in ("bootOrder", "hddOrder", "bootDeviceClasses")
    )
    cards = [card.key for card in machine.cards]
    kinds = {
        "hdd": [*disks, ANY_DISK],
        "cdrom": [drive.key for drive in machine.drives if drive.is_cdrom],
        "ethernet": cards,
        "net": cards,
    }
    words = ["net"] if classes == ["allow:net"] and not order else order
    keys = [key for word in (*words, "hdd") for key in kinds.get(word, [word])]
    machine = with_boot_order(machine, keys).replace(boot_reason=AS_THE_SOURCE_SAYS if words or disks else "")
    unknown = [f"{key} in the boot order" for key in disks if key not in machine.boot_order]
    return machine.with_notes(
        left_out=unknown + (["bios.bootDeviceClasses"] if bool(classes) and words is order else [])
    )


def order_cards(machine: Machine, take: Callable[[str], str]) -> Machine:
    """Return a machine with its cards in the order of the PCI bus; one that has no slot yet comes last."""
    bridges = {}
    for number in range(31):
        key = f"pciBridge{number}.pciSlotNumber"
        if (slot := parse_number(key, take(key) or "-1", -1, 8191)) > 0:
            bridges[number] = slot

    def locate(slot: int, depth: int = 0) -> tuple[int, ...]:
        """Return device and function of each step from the root. A slot is FFF.BBBBB.DDDDD (VMware's KB 2047927)."""
        function = slot >> 10
        bus = (slot >> 5) & 31
        device = slot & 31
        if not bus or depth > len(bridges):
            return device, function
        return (*locate(bridges.get(bus - 1, (FIRST_BRIDGE + bus - 1) & 31), depth + 1)[:-1], function, device, 0)

    cards = sorted(machine.cards, key=lambda card: locate(card.slot_number) if card.slot_number else (32,))
    unknown = [card.key for card in cards if not card.slot_number]
    reason = f"the source has no PCI slot for {'them' if len(unknown) == len(cards) else ', '.join(unknown)}"
    return machine.replace(
        cards=tuple(cards), cards_reason=reason if unknown else "by their PCI slots", are_cards_guessed=bool(unknown)
    )


def _read_uuid(keys: _Keys, machine: Machine, version: int) -> Machine:
    # Not at the top: every status imports this module, and uuid takes milliseconds.
    import uuid

    text = keys.take("uuid.bios")
    if not text:
        return machine
    digits = re.sub("[ -]", "", text)
    if not re.fullmatch("[0-9a-fA-F]{32}", digits):
        raise not_valid("uuid.bios", text, "16 bytes")
    raw = bytes.fromhex(digits)
    seen = uuid.UUID(bytes_le=raw) if version >= SWAPS_UUID else uuid.UUID(bytes=raw)
    return machine.replace(uuid=str(seen), smbios={"serial": f"VMware-{raw[:8].hex(' ')}-{raw[8:].hex(' ')}"})


def _read_drives(keys: _Keys, machine: Machine) -> Machine:
    drives = []
    controllers = []
    left_out = []
    for bus in BUSES:
        present = keys.take_present(f"{bus}[0-9]")
        for device in present:
            keys.take(f"{device}.pciSlotNumber")
            if keys.take(f"{device}.sharedBus", "none").lower() != "none":
                raise SourceError(f"{device}.sharedBus: its disks are shared with other guests (detach them)")
            if bus == "scsi":
                model = keys.take(f"{device}.virtualDev", "buslogic").lower()
                controllers.append(Controller(kind=bus, index=int(device[-1]), model=model))
        for key in keys.take_present(f"{bus}[0-9]:[0-9]{{1,3}}"):
            kind = keys.take(f"{key}.deviceType", "disk").lower()
            name = keys.take(f"{key}.fileName")
            index, unit = map(int, key.removeprefix(bus).split(":"))
            drive = Drive(key=key, bus=bus, place=(index, 0, 0, unit))
            if "cdrom" in kind:
                drives.append(drive.replace(is_cdrom=True))
                if name.lower() not in EMPTY_DRIVES:
                    left_out.append(f"{name} in {key} (the drive is empty)")
                keys.take_device(key)
            elif kind == "scsi-passthru":
                left_out.append(f"{key} (a device of that host)")
                keys.take_device(key)
            elif not name.lower().endswith(".vmdk"):
                raise not_valid(f"{key}.fileName", name, "a VMDK file")
            elif keys.take(f"{key}.sharing", "none").lower() != "none":
                raise SourceError(f"{key}.sharing: it is shared with other guests (detach it)")
            else:
                drives.append(drive.replace(volume=name, image_format="vmdk"))
                if not keys.values.get(f"{key}.redo"):
                    keys.take(f"{key}.redo")
    return machine.replace(drives=tuple(drives), controllers=tuple(controllers)).with_notes(left_out=left_out)


def _read_cards(keys: _Keys) -> tuple[Card, ...]:
    cards = []
    for key in keys.take_present("ethernet[0-9]{1,2}"):
        fixed = keys.take(f"{key}.address")
        generated = keys.take(f"{key}.generatedAddress")
        is_static = keys.take(f"{key}.addressType").lower() == "static"
        keys.take(f"{key}.generatedAddressOffset")
        names = (keys.take(f"{key}.{name}") for name in ("networkName", "dvs.portgroupId", "vnet", "connectionType"))
        slot = parse_number(f"{key}.pciSlotNumber", keys.take(f"{key}.pciSlotNumber", "0"), -1, 8191)
        cards.append(
            Card(
                key=key,
                model=keys.take(f"{key}.virtualDev", "vlance").lower(),
                mac=parse_mac(key, (fixed if is_static else generated) or fixed or generated),
                network=next(filter(None, list(names)), "bridged"),
                slot_number=max(slot, 0),
                is_down=not keys.take_switch(f"{key}.startConnected", default=True),
            )
        )
    return tuple(cards)


def _read_other_devices(keys: _Keys, machine: Machine) -> Machine:
    ports = keys.take_present("serial[0-3]")
    replaced = keys.take_present("pcibridge[0-9:]+|svga|hpet0")
    others = keys.take_present(r"[\w:]+")
    for device in (*ports, *replaced, *others):
        keys.take_device(device)
    for key in OF_THE_FORMAT:
        keys.take(key)
    left_out = [f"the host's end of {port}" for port in ports]
    left_out += [f"{name} (a device{' of that host' if name.startswith('pcipassthru') else ''})" for name in others]
    rest = keys.list_rest()
    left_out += [f"settings: {', '.join(rest)}"] if rest else []
    return machine.replace(serial_ports=tuple(int(port[-1]) for port in ports)).with_notes(
        left_out=left_out, changed=["chipset, processor model and screen: those of QEMU"]
    )
