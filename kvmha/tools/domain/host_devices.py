"""The devices of its host without which libvirt does not start a guest: USB, PCI and mediated ones."""

from __future__ import annotations

from kvmha.policy.guests import normalize
from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_number

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element


class UsbDevice(Record):
    """A USB device of a host, or what a definition says of the one that it wants; what it leaves open is empty."""

    product: str = ""
    """Vendor and product, as lsusb has them: 10c4:ea60."""
    bus: int = 0
    number: int = 0
    port: str = ""

    @property
    def label(self) -> str:
        """Its name in a message."""
        place = f"port {self.port}" if self.port else f"device {self.number}"
        return " ".join(filter(None, ("USB device", self.product, f"at bus {self.bus} {place}" if self.bus else "")))


def list_host_devices(domain: Element, *, is_needed: bool = False) -> list[Element]:
    """Return the devices that a guest gets of its host; ``is_needed`` leaves out those that it starts without."""
    devices = (*domain.findall("devices/hostdev"), *domain.findall("devices/interface[@type='hostdev']"))
    # libvirt reads the policy of USB devices only.
    optional = domain.findall("devices/hostdev[@type='usb']/source[@startupPolicy='optional']/..") if is_needed else ()
    return [device for device in devices if device not in optional]


def name_source(device: Element) -> str:
    """Return such a device as ``GuestNeeds.devices`` names it; empty for one that has no such name."""
    address = device.find("source/address")
    if device.find("source/vendor") is not None and device.find("source/product") is not None:
        ids = (find_attribute(device, f"source/{tag}", "id") for tag in ("vendor", "product"))
        return ":".join(f"{parse_number(text):04x}" for text in ids)
    if address is not None and address.get("uuid"):
        return normalize.normalize_device(address.get("uuid", ""))
    if address is None or device.get("type") not in ("pci", "hostdev") or address.get("type", "pci") != "pci":
        return ""
    domain, bus, slot, function = (
        parse_number(address.get(name, "")) for name in ("domain", "bus", "slot", "function")
    )
    return f"{domain:04x}:{bus:02x}:{slot:02x}.{function:x}"


def list_device_paths(domain: Element) -> list[str]:
    """Return where the kernel has the PCI and mediated devices that a guest needs."""
    named = ((device.get("type"), name_source(device)) for device in list_host_devices(domain, is_needed=True))
    buses = {"pci": "pci", "hostdev": "pci", "mdev": "mdev"}
    return [f"/sys/bus/{buses[kind]}/devices/{name}" for kind, name in named if name and kind in buses]


def list_usb_devices(domain: Element) -> list[UsbDevice]:
    """Return the USB devices that a guest needs, by what libvirt looks for (virHostdevFindUSBDevice)."""
    wanted = []
    for device in (each for each in list_host_devices(domain, is_needed=True) if each.get("type") == "usb"):
        product = name_source(device)
        address = device.find("source/address")
        # An address that libvirt has filled in itself is only where the device was last.
        if address is None or (product and find_attribute(device, "source", "autoAddress") == "yes"):
            wanted.append(UsbDevice(product=product))
        else:
            bus, number = (parse_number(address.get(name, "")) for name in ("bus", "device"))
            wanted.append(UsbDevice(product=product, bus=bus, number=number, port=address.get("port", "")))
    return [each for each in wanted if each.product or each.bus]
