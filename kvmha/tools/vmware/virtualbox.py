"""What VirtualBox says of a guest only in its own section of an OVF descriptor, vbox:Machine."""

from __future__ import annotations

import re
from collections.abc import Mapping
from xml.etree.ElementTree import Element

from kvmha.policy.imports.foreign_machine import (
    ANY_DISK,
    AS_THE_SOURCE_SAYS,
    UUID,
    Card,
    Machine,
    PciAddress,
    not_valid,
    parse_mac,
    parse_number,
    with_boot_order,
    with_uefi,
)

PCI_SLOTS = (3, 8, 9, 10, 16, 17, 18, 19)
"""Of its adapters, so Linux calls the first two enp0s3 and enp0s8 (ConsoleImpl2.cpp)."""

SLOT_OF_82545EM = 17
"""A first adapter of this type changes places with the one there."""

BUSES = ("ide", "sata", "scsi", "nvme")
"""In the order in which its BIOS counts disks."""

READ = ("Firmware", "Network", "Boot", "CPU", "Memory", "StorageControllers", "BIOS")


def read(section: Element, machine: Machine, disk_keys: Mapping[str, str]) -> Machine:
    """Return a machine with its firmware, UUID, cards and boot order; ``disk_keys`` are by UUID. Raises SourceError."""
    hardware = section.find("Hardware")
    if hardware is None:
        return machine.with_notes(left_out=["VirtualBox's own settings"])
    firmware = next((each.get("type", "BIOS") for each in hardware.findall("Firmware")), "BIOS")
    if firmware.upper() not in ("BIOS", "EFI", "EFI64", "EFIDUAL"):
        raise not_valid("Firmware", firmware, "BIOS, or EFI for 64 bits")
    if not machine.is_firmware_named:
        machine = machine if firmware.upper() == "BIOS" else with_uefi(machine, is_secure=False)
        machine = machine.replace(is_firmware_named=True, firmware_reason=AS_THE_SOURCE_SAYS)
    uuid = (hardware.get("uuid") or section.get("uuid") or "").strip("{}").lower()
    if uuid and not re.fullmatch(UUID, uuid):
        raise not_valid("Machine: uuid", uuid, "a UUID")
    machine = _read_cards(hardware, machine.replace(maker="VirtualBox", uuid=uuid))
    if not machine.boot_reason:
        machine = _read_boot_order(section, machine, disk_keys)
    rest = dict.fromkeys(each.tag for each in hardware if each.tag not in READ and (len(each) or each.attrib))
    return machine.with_notes(left_out=[f"VirtualBox's settings: {', '.join(rest)}"] if rest else [])


def _read_cards(hardware: Element, machine: Machine) -> Machine:
    """It exports an item for each adapter that is enabled, in their order."""
    adapters = {
        parse_number("Adapter: slot", each.get("slot", "0"), 0, 35): each
        for each in hardware.findall("Network/Adapter")
        if each.get("enabled") == "true"
    }
    if len(adapters) != len(machine.cards):
        return machine.with_notes(left_out=["VirtualBox's adapters (they are not those of the descriptor's items)"])
    slots = list(PCI_SLOTS)
    if 0 in adapters and adapters[0].get("type") == "82545EM":
        slots[slots.index(SLOT_OF_82545EM)] = slots[0]
        slots[0] = SLOT_OF_82545EM
    pairs = list(zip(machine.cards, sorted(adapters)))
    cards = []
    for card, number in pairs:
        # The item has only the kind of a network, such as Internal.
        names = {_name_network(adapters[each]) for other, each in pairs if other.network == card.network}
        network = _name_network(adapters[number]) if len(names) > 1 else ""
        address = PciAddress(bus="root", slot=slots[number]) if number < len(slots) else None
        cards.append(_read_card(adapters[number], card).replace(address=address, network=network or card.network))
    cards.sort(key=lambda card: card.address.slot if card.address else 32)
    is_known = all(card.address for card in cards)
    reason = "by VirtualBox's PCI slots" if is_known else "VirtualBox has no fixed PCI slots for more than eight"
    return machine.replace(cards=tuple(cards), cards_reason=reason, are_cards_guessed=not is_known)


def _name_network(adapter: Element) -> str:
    return next((each.get("name", "") for each in adapter if each.tag != "DisabledModes"), "")


def _read_card(adapter: Element, card: Card) -> Card:
    kind = adapter.get("type", "").lower()
    digits = adapter.get("MACAddress", "").replace(":", "")
    model = "virtio" if kind == "virtio" else {"am79": "pcnet32", "8254": "e1000"}.get(kind[:4], card.model)
    mac = parse_mac(card.key, ":".join(re.findall("..?", digits)))
    return card.replace(model=model, mac=card.mac or mac, is_down=card.is_down or adapter.get("cable") == "false")


def _read_boot_order(section: Element, machine: Machine, disk_keys: Mapping[str, str]) -> Machine:
    skipped = {
        disk_keys.get(image.get("uuid", "").strip("{}"))
        for controller in section.iter("StorageController")
        for image in controller.iter("Image")
        if controller.get("Bootable") == "false"
    }
    disks = sorted(machine.disks, key=lambda drive: (BUSES.index(drive.bus), drive.place))
    kinds = {
        # Its UEFI keeps the order in its variables.
        "HardDisk": [*(drive.key for drive in disks if drive.key not in skipped and not machine.is_uefi), ANY_DISK],
        "DVD": [drive.key for drive in machine.drives if drive.is_cdrom],
        "Network": [card.key for card in machine.cards],
    }
    entries = sorted(section.findall("Hardware/Boot/Order"), key=lambda entry: entry.get("position", ""))
    order = [key for entry in entries for key in kinds.get(entry.get("device", ""), ())]
    return with_boot_order(machine, (*order, *kinds["HardDisk"])).replace(boot_reason="as VirtualBox has it")
