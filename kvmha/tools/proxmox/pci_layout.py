"""Where Proxmox plugs each device in. Linux names cards and paths by that, and Windows knows devices by it."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.policy.imports.foreign_machine import Controller, PciAddress, PciBus

FIXED = {"balloon": (0, 3), "watchdog": (0, 4), "sata": (0, 7), "agent": (0, 8), "rng": (1, 29)}

NUMBERED = {
    "net": ((0, 0, 18), (6, 1, 1)),
    "virtio": ((0, 0, 10), (6, 2, 1)),
    "scsihw": ((0, 0, 5), (2, 4, 1)),
    "virtioscsi": ((0, 3, 1),),
}
"""For each kind its rows of devices: the first number in the row, and that one's bus and slot."""


def locate(kind: str, number: int = 0) -> PciAddress:
    """Return the address of a device."""
    if kind in FIXED:
        return PciAddress(bus=f"pci.{FIXED[kind][0]}", slot=FIXED[kind][1])
    first, bus, slot = max(row for row in NUMBERED[kind] if row[0] <= number)
    return PciAddress(bus=f"pci.{bus}", slot=slot + number - first)


def locate_video(chipset: str) -> PciAddress:
    """Return the address of the screen's card."""
    return PciAddress(bus="root", slot=1) if chipset == "q35" else PciAddress(bus="pci.0", slot=2)


def list_buses(chipset: str, used: Collection[str], host_devices: Collection[int]) -> tuple[PciBus, ...]:
    """Return all buses, also the empty ones: the firmware counts them, and enp6s18 is on the sixth.

    ``host_devices`` are the numbers of hostpci on PCI Express; from 4 on, each has a port of its own.
    """

    def bus(name: str, parent: str, slot: int, model: str = "pci-bridge", function: int = 0) -> PciBus:
        return PciBus(name=name, model=model, address=PciAddress(bus=parent, slot=slot, function=function))

    if chipset == "q35":
        buses = [
            PciBus(name="root", model="pcie-root"),
            *(bus(f"port{number}", "root", 0x1C, "pcie-root-port", number) for number in range(4)),
            *(
                bus(f"port{number}", "root", 0x10 + (number - 4) // 8, "pcie-root-port", (number - 4) % 8)
                for number in host_devices
                if number >= 4
            ),
            bus("dmi", "root", 0x1E, "dmi-to-pci-bridge"),
            *(bus(f"pci.{number}", "dmi", number + 1) for number in range(4)),
        ]
    else:
        buses = [PciBus(name="pci.0", model="pci-root"), bus("pci.1", "pci.0", 0x1E), bus("pci.2", "pci.0", 0x1F)]
        if "pci.3" in used:
            buses.append(bus("pci.3", "pci.0", 5))
    return (*buses, *([bus("pci.4", "pci.1", 0x1C)] if "pci.4" in used else []))


def list_usb_controllers(chipset: str) -> tuple[Controller, ...]:
    """Return the controller of the tablet; on q35 it is four functions of one device."""
    if chipset != "q35":
        return (Controller(kind="usb", index=0, model="piix3-uhci"),)
    functions = {"ich9-ehci1": 7, "ich9-uhci1": 0, "ich9-uhci2": 1, "ich9-uhci3": 2}
    return tuple(
        Controller(kind="usb", index=0, model=model, address=PciAddress(bus="root", slot=0x1D, function=function))
        for model, function in functions.items()
    )
