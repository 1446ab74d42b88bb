"""The addresses and controllers that libvirt gives to a q35 machine's virtio devices and SATA disks.

Other machines and other devices get none here.
"""

from __future__ import annotations

from xml.etree.ElementTree import SubElement

from tests.sim.tools.libvirt_constants import libvirtError

PORTS = "controller[@model='pcie-root-port']"

ON_PORTS = (
    "interface/model[@type='virtio']/..", "controller[@model='qemu-xhci']", "controller[@type='virtio-serial']",
    "disk/target[@bus='virtio']/..", "memballoon[@model='virtio']", "rng",
)  # fmt: skip
"""In the order in which they are given a port."""


def _give(device, bus, slot=0, function=0):
    if device.find("address") is None:
        numbers = {"bus": f"{bus:#04x}", "slot": f"{slot:#04x}", "function": f"{function:#x}"}
        SubElement(device, "address", type="pci", domain="0x0000", **numbers)


def _list_places(devices):
    addresses = devices.findall("*/address[@type='pci']")
    return [tuple(int(each.get(name, "0"), 0) for name in ("bus", "slot", "function")) for each in addresses]


def _find_free_port(devices):
    taken = {bus for bus, _slot, _function in _list_places(devices)}
    return min({int(port.get("index")) for port in devices.findall(PORTS)} - taken, default=None)


def _add_controller(devices, kind, **attributes):
    found = devices.find(f"controller[@type='{kind}']")
    return SubElement(devices, "controller", type=kind, index="0", **attributes) if found is None else found


def _add_port(devices):
    index = len(devices.findall("controller[@type='pci']"))
    SubElement(devices, "controller", type="pci", index=str(index), model="pcie-root-port")
    return index


def is_played(domain):
    return "q35" in domain.find("os/type").get("machine")


def assign(domain):
    """Add what a definition lacks. Raises libvirtError."""
    devices = domain.find("devices")
    _add_controller(devices, "usb", model="qemu-xhci")
    _add_controller(devices, "pci", model="pcie-root")
    _give(_add_controller(devices, "sata"), 0, 0x1F, 2)
    for index, controller in enumerate(devices.findall("controller[@type='pci']")):
        controller.attrib.setdefault("index", str(index))
    for port, channel in enumerate(devices.findall("channel/target[@type='virtio']/.."), 1):
        _add_controller(devices, "virtio-serial")
        if channel.find("address") is None:
            SubElement(channel, "address", type="virtio-serial", controller="0", bus="0", port=str(port))
    for disk in devices.findall("disk/target[@bus='sata']/.."):
        if disk.find("address") is None:
            unit = str(ord(disk.find("target").get("dev")[-1]) - ord("a"))
            SubElement(disk, "address", type="drive", controller="0", bus="0", target="0", unit=unit)
    if devices.find("memballoon") is None:
        SubElement(devices, "memballoon", model="virtio")
    if devices.find("graphics") is not None and devices.find("video") is None:
        SubElement(SubElement(devices, "video"), "model", type="cirrus")
    for video in devices.findall("video")[:1] if (0, 1, 0) not in _list_places(devices) else ():
        _give(video, 0, 1)
    _assign_ports(devices)
    _refuse_double_use(_list_places(devices))


def _assign_ports(devices):
    had_ports = devices.find(PORTS) is not None
    while len(devices.findall(PORTS)) < max(_list_places(devices))[0]:
        _add_port(devices)
    for path in ON_PORTS:
        waiting = [device for device in devices.findall(path) if device.find("address") is None]
        for device in sorted(waiting, key=lambda each: each.find("target").get("dev") if each.tag == "disk" else ""):
            _give(device, _find_free_port(devices) or _add_port(devices))
    if not had_ports:
        _add_port(devices)
    first = 2 if devices.find("video/address[@bus='0x00'][@slot='0x01']") is not None else 1
    for port in (port for port in devices.findall(PORTS) if port.find("address") is None):
        taken = _list_places(devices)
        places = ((0, slot, function) for slot in range(first, 0x1F) for function in range(8))
        _give(port, *next(place for place in places if place not in taken))


def _refuse_double_use(places):
    for bus, slot, function in (place for place in places if places.count(place) > 1):
        message = f"Attempted double use of PCI Address 0000:{bus:02x}:{slot:02x}.{function}"
        raise libvirtError("XML_ERROR", message, "DOMAIN")


def plug(domain, disk):
    """Give a virtio disk its place in a running guest. Raises libvirtError."""
    devices = domain.find("devices")
    if disk.find("address") is None:
        if _find_free_port(devices) is None:
            raise libvirtError("INTERNAL_ERROR", "No more available PCI slots", "DOMAIN")
        _give(disk, _find_free_port(devices))
    holder = devices.makeelement("devices", {})
    holder.extend((*devices, disk))
    _refuse_double_use(_list_places(holder))
