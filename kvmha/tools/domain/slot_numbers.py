"""What a definition tells QEMU past libvirt, so that Linux names the guest's cards as on its old hypervisor.

Linux calls a card ens192 if its port says that the slot is number 192. libvirt has no setting for that number, and the
guest sees it only where PCI Express does the hotplug, which has been ACPI's since QEMU 6.1.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

NAMESPACE = "http://libvirt.org/schemas/domain/qemu/1.0"
QEMU = f"{{{NAMESPACE}}}"

NATIVE_HOTPLUG = ("-global", "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off")

PORTS = "devices/controller[@model='pcie-root-port']"


def add(domain: Element, numbers: Mapping[str, int]) -> None:
    """Give a definition native hotplug, and the ports with these indexes the numbers of their slots."""
    ElementTree.register_namespace("qemu", NAMESPACE)
    arguments = ElementTree.SubElement(domain, f"{QEMU}commandline")
    for word in NATIVE_HOTPLUG:
        ElementTree.SubElement(arguments, f"{QEMU}arg", value=word)
    override = ElementTree.Element(f"{QEMU}override")
    for port in (port for port in domain.findall(PORTS) if port.get("index", "") in numbers):
        index = port.get("index", "")
        port[:] = [
            *(part for part in port if part.tag != "alias"),
            ElementTree.Element("alias", name=f"ua-port{index}"),
        ]
        device = ElementTree.SubElement(override, f"{QEMU}device", alias=f"ua-port{index}")
        frontend = ElementTree.SubElement(device, f"{QEMU}frontend")
        ElementTree.SubElement(frontend, f"{QEMU}property", name="slot", type="unsigned", value=str(numbers[index]))
    domain.extend([override] if len(override) else [])


def take_out(domain: Element) -> dict[str, int] | None:
    """Remove what ``add`` has added, and return its numbers; None if the definition has no native hotplug."""
    for arguments in domain.findall(f"{QEMU}commandline"):
        words = [argument.get("value") for argument in arguments]
        at = next((at for at in range(len(words)) if tuple(words[at : at + 2]) == NATIVE_HOTPLUG), None)
        if at is not None:
            del arguments[at : at + 2]
            if not len(arguments):
                domain.remove(arguments)
            return _take_numbers(domain)
    return None


def _take_numbers(domain: Element) -> dict[str, int]:
    numbers = {}
    ports = {alias.get("name"): port for port in domain.findall(PORTS) for alias in port.findall("alias")}
    for override in domain.findall(f"{QEMU}override"):
        for device in list(override):
            settings = [(each.get("name"), each.get("value", "")) for each in device.iter(f"{QEMU}property")]
            (name, number) = settings[0] if len(settings) == 1 else ("", "")
            port = ports.get(device.get("alias"))
            if port is not None and name == "slot" and re.fullmatch("[0-9]{1,4}", number):
                numbers[port.get("index", "")] = int(number)
                override.remove(device)
        if not len(override):
            domain.remove(override)
    return numbers
