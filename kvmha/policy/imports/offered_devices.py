"""Give an imported guest only devices that a node's QEMU has: RHEL's lacks those of VMware, and LSI's controllers."""

from __future__ import annotations

import itertools
from collections.abc import Collection

from kvmha.policy.imports.foreign_machine import Controller, Machine
from kvmha.policy.imports.vmware_devices import SATA_PORTS

QEMU_NAMES = {
    "lsilogic": "lsi53c895a",
    "lsisas1068": "mptsas1068",
    "lsisas1078": "megasas",
    "vmpvscsi": "pvscsi",
    "virtio-scsi": "virtio-scsi-pci",
    "virtio": "virtio-net-pci",
}
"""QEMU's names of libvirt's models of controllers and cards, where they differ."""

VIDEO_NAMES = {"cirrus": "cirrus-vga", "vmvga": "vmware-svga"}

SPARE_CARDS = {"q35": ("e1000e", "e1000", "virtio"), "pc": ("e1000", "e1000e", "virtio")}
"""First those for which every system has a driver."""


def fit_devices(machine: Machine, offered: Collection[str]) -> Machine:
    """Return a machine with SATA, Intel's cards and VGA for what is not among QEMU's ``offered`` devices."""
    machine = _fit_cards(_fit_drives(machine, offered), offered)
    if "video" in machine.devices and machine.video in VIDEO_NAMES and VIDEO_NAMES[machine.video] not in offered:
        return machine.replace(video="vga").with_notes(changed=[f"video: vga, as QEMU here has no {machine.video}"])
    return machine


def _is_offered(model: str, offered: Collection[str]) -> bool:
    return QEMU_NAMES.get(model, model) in offered


def _fit_cards(machine: Machine, offered: Collection[str]) -> Machine:
    spares = SPARE_CARDS["q35" if machine.chipset == "q35" else "pc"]
    cards = []
    changed = []
    for card in machine.cards:
        model = next((each for each in (card.model, *spares) if _is_offered(each, offered)), card.model)
        if model != card.model:
            changed.append(f"{card.key}: {model}, as QEMU here has no {card.model}")
        cards.append(card.replace(model=model))
    return machine.replace(cards=tuple(cards)).with_notes(changed=changed)


def _fit_drives(machine: Machine, offered: Collection[str]) -> Machine:
    scsi = [each for each in machine.controllers if each.kind == "scsi"]
    lacking = {each.index: each.model for each in scsi if each.model and not _is_offered(each.model, offered)}
    if not lacking:
        return machine
    # libvirt would fill a gap in the numbers with a controller of LSI.
    kept = [each.index for each in scsi if each.index not in lacking]
    taken = {drive.place for drive in machine.drives if drive.bus == "sata"}
    ports = ((number // SATA_PORTS, 0, 0, number % SATA_PORTS) for number in itertools.count())
    free = (place for place in ports if place not in taken)
    drives = []
    changed = []
    for drive in machine.drives:
        index = drive.place[0]
        if drive.bus != "scsi":
            drives.append(drive)
        elif index in lacking:
            labels = {name: value for name, value in drive.labels.items() if name in ("serial", "wwn")}
            drives.append(drive.replace(bus="sata", place=next(free), labels=labels))
            needs = "" if drive.is_cdrom else ": the guest needs a driver for AHCI"
            changed.append(f"{drive.key}: on SATA, as QEMU here has no {lacking[index]}{needs}")
        else:
            drives.append(drive.replace(place=(kept.index(index), *drive.place[1:])))
    controllers = [each for each in machine.controllers if each.kind != "scsi"]
    controllers += [each.replace(index=kept.index(each.index)) for each in scsi if each.index in kept]
    # The first one is a part of q35.
    present = {each.index for each in controllers if each.kind == "sata"} | ({0} if machine.chipset == "q35" else set())
    needed = {drive.place[0] for drive in drives if drive.bus == "sata"}
    controllers += [Controller(kind="sata", index=index) for index in sorted(needed - present)]
    return machine.replace(drives=tuple(drives), controllers=tuple(controllers)).with_notes(changed=changed)
