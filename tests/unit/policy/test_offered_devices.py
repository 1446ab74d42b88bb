"""An imported guest gets only devices that the node's QEMU has."""

from __future__ import annotations

import pytest

from kvmha.policy.imports.foreign_machine import Card, Controller, Drive, Machine
from kvmha.policy.imports.offered_devices import fit_devices

RHEL = {"virtio-scsi-pci", "virtio-net-pci", "e1000", "e1000e", "rtl8139", "ich9-ahci", "VGA"}

LABELS = {"serial": "s", "vendor": "v"}

MACHINE = Machine(
    name="web1",
    memory_mib=512,
    controllers=tuple(
        Controller(kind="scsi", index=n, model=name) for n, name in enumerate(("vmpvscsi", "virtio-scsi"))
    ),
    drives=(
        Drive(key="sata0", bus="sata", is_cdrom=True),
        *(Drive(key=f"scsi{n}", bus="scsi", place=(0, 0, n, 0), labels=LABELS) for n in range(6)),
        Drive(key="other", bus="scsi", place=(1, 0, 0, 3)),
    ),
    cards=(Card(key="net0", model="vmxnet3"), Card(key="net1", model="virtio")),
    devices={"video": None},
    video="vmvga",
)


def test_what_qemu_has_stays():
    assert fit_devices(MACHINE, {*RHEL, "pvscsi", "vmxnet3", "vmware-svga"}) == MACHINE


@pytest.mark.parametrize(("chipset", "card", "sata"), [("q35", "e1000e", [1]), ("pc", "e1000", [0, 1])])
def test_what_it_lacks_is_replaced_and_named(chipset, card, sata):
    machine = fit_devices(MACHINE.replace(chipset=chipset), RHEL)
    assert [(drive.bus, drive.place[0], drive.place[3]) for drive in machine.drives] == [
        *(("sata", 0, port) for port in range(6)),
        ("sata", 1, 0),
        ("scsi", 0, 3),
    ]
    assert machine.drives[1].labels == {"serial": "s"}
    assert [(each.kind, each.index) for each in machine.controllers] == [("scsi", 0), *(("sata", n) for n in sata)]
    assert ([each.model for each in machine.cards], machine.video) == ([card, "virtio"], "vga")
    assert machine.changed[0] == "scsi0: on SATA, as QEMU here has no vmpvscsi: the guest needs a driver for AHCI"
    assert len(machine.changed) == 8
