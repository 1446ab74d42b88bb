"""Which devices of two definitions of a guest are the same; one may be as libvirt writes it, with all defaults."""

from __future__ import annotations

from kvmha.tools.domain import find_attribute, parse_number
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.host_devices import name_source

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

BUSES = {"vd": "virtio", "sd": "scsi", "hd": "ide", "fd": "fdc", "ub": "usb"}
"""The bus that libvirt takes from the beginning of a disk's target."""

TRAITS = (
    (".", "type"),
    (".", "model"),
    (".", "name"),
    ("target", "name"),
    ("target", "dir"),
    ("target", "port"),
    ("model", "type"),
    ("source", "dev"),
)
"""What tells other devices of one kind from each other."""


def disk_bus(disk: Element) -> str:
    """Return the bus of a disk, also where it does not name one."""
    return find_attribute(disk, "target", "bus") or BUSES.get(find_attribute(disk, "target", "dev")[:2], "")


def name_companion(controller: Element) -> str:
    """Return what tells a USB controller's companion from the others; libvirt adds ``<master>`` to those of ICH9."""
    model = controller.get("model", "")
    return model if model.startswith("ich9-uhci") else find_attribute(controller, "master", "startport")


def pair_devices(domain: Element, other: Element) -> dict[Element, Element]:
    """Return for each device of a definition the same one in another, if that has it; none is given twice."""
    own, free = ({each: _read_keys(each) for each in tree.findall("devices/*")} for tree in (domain, other))
    free = dict(sorted(free.items(), key=lambda item: parse_number(item[0].get("index", ""))))
    pairs: dict[Element, Element] = {}
    for rank in range(3):
        for device, keys in own.items():
            if device in pairs or keys[rank] is None:
                continue
            same = (each for each in free if each.tag == device.tag and free[each][rank] == keys[rank])
            partner = next((each for each in same if _has_traits(each, device)), None)
            if partner is not None:
                pairs[device] = partner
                del free[partner]
    return pairs


def _read_keys(device: Element) -> tuple[object, object, object]:
    """Return what makes a device the same as another, the surest first; None says nothing."""
    if device.tag == "disk":
        disk = read_disk(device)
        bus = disk_bus(device)
        # On other buses the target stands for the address, which the next disk with that target would get too.
        return (bus, disk.image.label) if disk.image.label and bus == "virtio" else None, (bus, disk.target), None
    if device.tag == "interface":
        network = find_attribute(device, "source", "network") or find_attribute(device, "source", "bridge")
        return find_attribute(device, "mac", "address").lower() or None, (network,), None
    if device.tag == "hostdev":
        kind = (device.get("type"), device.get("model"))
        return (kind, name_source(device)), kind, None
    if device.tag == "controller":
        kind = (device.get("type"), name_companion(device))
        index = device.get("index")
        return None if index is None else (kind, parse_number(index)), kind if device.get("model") else None, kind
    default = {"input": "usb" if device.get("type") == "tablet" else "ps2", "serial": "isa-serial"}.get(device.tag, "")
    bus = device.get("bus") or find_attribute(device, "target", "type") or default
    return (bus, [find_attribute(device, *trait) for trait in TRAITS]), bus, None


def _has_traits(partner: Element, device: Element) -> bool:
    """Tell whether a partner has all that a device says of itself, where its keys do not tell."""
    if device.tag == "controller":
        index = device.get("index")
        has_model = device.get("model") in (None, partner.get("model"))
        if index is None:
            return has_model
        # Where a bus can be depends on its model: piix3-uhci has one place only.
        is_other_bus = device.get("type") in ("pci", "usb") and not has_model
        return parse_number(index) == parse_number(partner.get("index", "")) and not is_other_bus
    if device.tag in ("disk", "interface", "hostdev"):
        return True
    return all(find_attribute(device, *trait) in ("", find_attribute(partner, *trait)) for trait in TRAITS)
