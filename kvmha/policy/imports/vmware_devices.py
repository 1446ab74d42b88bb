"""The devices of QEMU that a guest of VMware gets: those that it knows, those that every system knows, or virtio.

The readers of VMX and OVF give drives with VMware's bus, controller and unit, and controllers with VMware's models.
"""

from __future__ import annotations

import re

from kvmha.policy.imports.foreign_machine import Card, Controller, Drive, Machine, PciAddress, PciBus, with_targets

AS_IS = "as-is"
EMULATED = "emulated"
VIRTIO = "virtio"

SCSI_MODELS = {"pvscsi": ("vmpvscsi", 64), "lsisas1068": ("lsisas1068", 8)}
"""The controllers that QEMU has too: libvirt's name, and how many targets each has. OVMF boots from neither."""

CARD_MODELS = {
    "vmxnet3": "vmxnet3",
    "e1000": "e1000",
    "e1000e": "e1000e",
    "vlance": "pcnet",
    "pcnet32": "pcnet",
    "virtio": VIRTIO,
}

NOT_LINUX = (
    r"bsd|solaris|illumos|darwin|\bmac ?os|netware|\bos/?2|ecomstation|\b(ms)?dos|openserver|unixware|vmkernel|\besx"
    r"|qnx|haiku|pfsense|opnsense"
)
"""In the names that VMware, VirtualBox and appliances have for systems; Windows is told apart by the readers."""

# libvirt takes some of the spare ports for USB and the like; the others are for disks that are added later.
SATA_PORTS = 6
SPARE_PORTS = 7


def choose_devices(machine: Machine, kind: str, *, is_converted: bool = False) -> Machine:
    """Return a guest of VMware with devices of that kind; ``is_converted`` if virt-v2v works on its disks."""
    machine = _with_boot_bus_first(machine)
    drives, controllers, changed = _choose_drives(machine, kind)
    buses = [PciBus(name="root", model="pcie-root")]
    cards = []
    for card in machine.cards:
        model = _choose_card(card, kind, machine.is_windows)
        if model != CARD_MODELS.get(card.model):
            changed.append(f"{card.key}: {model}, was {card.model}")
        slot_number = _number_slot(card.slot_number) if may_be_linux(machine) else 0
        if machine.is_windows:
            changed.append(f"{card.key}: a new network interface for Windows, without its fixed addresses")
        elif may_be_linux(machine) and not slot_number and not card.address:
            changed.append(f"{card.key}: its slot is not known, so Linux may give it another name")
        if not card.address:
            buses.append(PciBus(name=card.key, model="pcie-root-port", slot_number=slot_number))
        cards.append(card.replace(model=model, address=card.address or PciAddress(bus=card.key, slot=0)))
    spare = SPARE_PORTS + len(controllers) + sum(drive.bus == VIRTIO for drive in drives)
    buses += [PciBus(name=f"spare{number}", model="pcie-root-port") for number in range(spare)]
    controllers.append(Controller(kind="usb", index=0, model="qemu-xhci"))
    return machine.replace(
        chipset="q35",
        buses=tuple(buses),
        controllers=tuple(controllers),
        drives=with_targets(drives, "vd" if is_converted else ""),
        cards=tuple(cards),
        has_native_hotplug=any(bus.slot_number for bus in buses),
        devices=dict.fromkeys(("video", "tablet", "agent", *(("balloon", "rng") if kind == VIRTIO else ()))),
        has_local_time=machine.is_windows,
    ).with_notes(changed=changed)


def may_be_linux(machine: Machine) -> bool:
    """Tell whether a guest may name its cards by their slots; other systems count them."""
    return not machine.is_windows and not re.search(NOT_LINUX, machine.system, re.I)


def _find_boot_disk(machine: Machine) -> Drive | None:
    return min((drive for drive in machine.disks if drive.boot), key=lambda drive: drive.boot, default=None)


def _with_boot_bus_first(machine: Machine) -> Machine:
    """The disks of one kind of controller keep their order, which the guest's names for them follow."""
    first = _find_boot_disk(machine)
    if first is None:
        return machine
    return machine.replace(drives=tuple(sorted(machine.drives, key=lambda drive: drive.bus != first.bus)))


def _number_slot(pci_slot_number: int) -> int:
    """Return the slot that the guest sees: above 1023 is the function of the port, so 1184 is ens161."""
    return (pci_slot_number & 1023) + (pci_slot_number >> 10)


def _choose_card(card: Card, kind: str, is_windows: bool) -> str:
    if kind == VIRTIO:
        return VIRTIO
    if kind == EMULATED and is_windows:
        return "e1000e"
    return CARD_MODELS.get(card.model, "e1000")


def _choose_drives(machine: Machine, kind: str) -> tuple[list[Drive], list[Controller], list[str]]:
    models = {controller.index: controller.model for controller in machine.controllers}
    drives = []
    changed = []
    scsi = dict[int, str]()
    ports = 0
    first = _find_boot_disk(machine)
    for drive in machine.drives:
        index = drive.place[0]
        unit = drive.place[3]
        old = models.get(index, "scsi") if drive.bus == "scsi" else drive.bus
        model, targets = SCSI_MODELS.get(old, ("", 0))
        if kind == VIRTIO and not drive.is_cdrom:
            drives.append(drive.replace(bus=VIRTIO))
            changed.append(f"{drive.key}: on virtio, was on {old}")
        elif kind == AS_IS and unit < targets and not (machine.is_uefi and drive == first):
            scsi[index] = model
            drives.append(drive.replace(place=(list(scsi).index(index), 0, unit, 0)))
        else:
            drives.append(drive.replace(bus="sata", place=(ports // SATA_PORTS, 0, 0, ports % SATA_PORTS)))
            ports += 1
            if old != "sata":
                needs = "" if drive.is_cdrom else ": the guest needs a driver for AHCI"
                changed.append(f"{drive.key}: on SATA, was on {old}{needs}")
    controllers = [Controller(kind="scsi", index=index, model=model) for index, model in enumerate(scsi.values())]
    controllers += [Controller(kind="sata", index=index) for index in range(1, -(-ports // SATA_PORTS))]
    return drives, controllers, changed
