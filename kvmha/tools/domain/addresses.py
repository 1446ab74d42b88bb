"""The addresses of a definition's devices, and its controllers: copied from another definition of the same guest.

libvirt gives what is missing in the order of the devices, anew at each start of a transient guest. So one device that
comes or goes moves the others, and Linux names cards and disks after their addresses. Nothing here chooses an address.

Invariant: ``inherit(text, inherit(text, donor))`` is ``inherit(text, donor)``, byte for byte. So a file without
addresses stays the same as the definition that was made from it.
"""

from __future__ import annotations

from xml.etree.ElementTree import Element

from kvmha.tools.domain import find_attribute, parse_number, parse_tree
from kvmha.tools.domain.device_pairs import disk_bus, name_companion, pair_devices
from kvmha.tools.domain.editor import (
    DomainEditor,
    append,
    insert_after,
    make,
    remove,
    remove_parts,
    replace,
)

Key = tuple[str, int]
"""The type and the index of a controller."""

ADDRESSED = (
    "disk",
    "interface",
    "hostdev",
    "controller",
    "memballoon",
    "rng",
    "video",
    "sound",
    "watchdog",
    "filesystem",
    "shmem",
    "vsock",
    "input",
    "channel",
    "serial",
    "redirdev",
    "hub",
    "smartcard",
    "crypto",
)

WITHOUT_ADDRESS = ("none", "pci-root", "pcie-root", "fdc", "itco", "ib700", "pcspk", "sb16", "ramfb")
"""The models and types among those to which libvirt gives none."""

ON_DEMAND = ("scsi", "virtio-serial", "ccid")
"""The controllers that libvirt adds only for a device on them."""

ROOT_PORT = "pcie-root-port"


def find_address(device: Element) -> Element | None:
    """Return the address of a device; ``<address type='pci'/>`` only asks libvirt for one."""
    address = device.find("address")
    return None if address is None or address.attrib == {"type": "pci"} else address


def find_controller(device: Element) -> Key | None:
    """Return the controller that the address of a device names."""
    address = find_address(device)
    if address is None:
        return None
    kind = address.get("type", "")
    index = parse_number(address.get("bus" if kind in ("pci", "usb") else "controller", ""))
    if kind == "drive":
        kind = disk_bus(device) if device.tag == "disk" else "scsi"
    return (kind, index) if kind in ("pci", "usb", "ide", "sata", "fdc", *ON_DEMAND) else None


def find_place(device: Element) -> tuple[object, ...] | None:
    """Return what two devices of a guest cannot share, however their addresses are spelled."""
    address = find_address(device)
    if address is None:
        return None
    numbers = (parse_number(address.get(name, "")) for name in ("bus", "slot", "function", "target", "unit"))
    return (find_controller(device) or address.get("type"), *numbers, address.get("port"), address.get("iobase"))


def list_controllers(domain: Element) -> dict[Key, Element]:
    """Return the controllers that have an index; of a USB controller with companions, itself."""
    controllers = (each for each in domain.findall("devices/controller[@index]") if not name_companion(each))
    return {_key(each): each for each in controllers}


def _key(controller: Element) -> Key:
    return controller.get("type", ""), parse_number(controller.get("index", ""))


def _needs_address(device: Element) -> bool:
    kinds = {device.get("model"), device.get("type"), find_attribute(device, "model", "type")}
    if device.tag == "input":
        return device.get("bus", "usb" if device.get("type") == "tablet" else "") in ("usb", "virtio")
    if device.tag in ("serial", "channel"):
        return find_attribute(device, "target", "type") in ("virtio", "pci-serial", "usb-serial")
    return device.tag in ADDRESSED and kinds.isdisjoint(WITHOUT_ADDRESS)


def is_complete(xml: str) -> bool:
    """Tell whether a definition leaves libvirt no address to choose, and no device with one to add."""
    domain = parse_tree(xml)
    devices = domain.findall("devices/*")
    controllers = list_controllers(domain)
    return (
        {("pci", 0), ("usb", 0), *filter(None, map(find_controller, devices))} <= controllers.keys()
        and not _list_implied(domain)
        and all(find_address(device) is not None for device in devices if _needs_address(device))
    )


def _list_implied(domain: Element) -> list[str]:
    """Return the devices with an address, other than controllers, that libvirt would add."""
    is_wanted = {
        "memballoon": True,
        "video": domain.find("devices/graphics") is not None,
        "hub": any("." in each.get("port", "") for each in domain.findall("devices/*/address[@type='usb']")),
    }
    return [tag for tag in is_wanted if is_wanted[tag] and domain.find(f"devices/{tag}") is None]


def inherit(xml: str, donor: str) -> str:
    """Return a definition with the addresses and controllers that it lacks, as far as the donor has them.

    What it says itself holds; a device whose place is taken stays without an address. Raises DomainXmlError.
    """
    editor = DomainEditor(xml)
    domain = editor.domain
    other = parse_tree(donor or "<domain/>")
    if _is_q35(domain) != _is_q35(other) or other.find("devices/*/address") is None:
        return xml
    pairs = pair_devices(domain, other)
    _number_controllers(domain, pairs)
    own = list_controllers(domain)
    given = list_controllers(other)
    # A bus of another kind may not have the place.
    rebuilt = {
        key
        for key in own.keys() & given.keys()
        if key[0] in ("pci", "usb") and any(own[key].get(name) != given[key].get(name) for name in ("model", "ports"))
    }
    taken = set(map(find_place, domain.findall("devices/*")))

    def take_address(device: Element) -> list[Element]:
        address = find_address(device)
        place = find_place(device)
        if address is None or place in taken or find_controller(device) in rebuilt:
            return []
        taken.add(place)
        return [_copy_tag(address)]

    for device in domain.findall("devices/*"):
        if device in pairs and device.tag in ADDRESSED and find_address(device) is None:
            address = take_address(pairs[device])
            if address and device.find("address") is not None:
                replace(device.findall("address")[0], *address)
            else:
                append(device, *address)
    added = [
        _copy_tag(device, *_copy_parts(device), *take_address(device))
        for device in _list_lacking(domain, other, set(pairs.values()))
    ]
    _add_devices(editor, *added)
    return editor.xml


def _is_q35(domain: Element) -> bool:
    return "q35" in find_attribute(domain, "os/type", "machine")


def _number_controllers(domain: Element, pairs: dict[Element, Element]) -> None:
    """Give controllers the index and the model of their partners."""
    for controller in domain.findall("devices/controller"):
        if controller in pairs:
            for name in ("index", "model"):
                if name not in controller.attrib and (value := pairs[controller].get(name)):
                    controller.set(name, value)


def _list_lacking(domain: Element, donor: Element, paired: set[Element]) -> list[Element]:
    """Return the donor's controllers and implied devices that a definition lacks, and has a use for."""
    own = list_controllers(domain)
    implied = _list_implied(domain)
    used = set(map(find_controller, domain.findall("devices/*")))
    if domain.find("devices/console/target[@type='virtio']") is not None:
        used.add(("virtio-serial", 0))
    # One without an index takes the first that is free.
    unnumbered = {each.get("type") for each in domain.findall("devices/controller") if "index" not in each.attrib}

    def is_lacking(device: Element) -> bool:
        if device.tag != "controller":
            is_default = find_attribute(device, "model", "type") in ("", "cirrus", "vga")
            return device.tag in implied and is_default and find_address(device) is not None
        key = _key(device)
        if key in own or "index" not in device.attrib or key[0] in unnumbered - {"pci"}:
            return False
        if key[0] == "usb":
            return device.get("model") != "none" and not any(kind == "usb" for kind, _index in own)
        return key in used or key[0] not in ON_DEMAND

    return [device for device in donor.findall("devices/*") if device not in paired and is_lacking(device)]


def _copy_tag(element: Element, *children: Element) -> Element:
    """Return an element's tag and its attributes without a name space, with other children."""
    return make(element.tag, *children, **{name: value for name, value in element.items() if name.isidentifier()})


def _copy_parts(device: Element) -> list[Element]:
    """Return the children of an added device that do not follow from its index and its address."""
    return [_copy_tag(part) for part in device.findall("model" if device.tag == "video" else "master")]


def _add_devices(editor: DomainEditor, *new: Element) -> None:
    if editor.find("devices"):
        append(editor.find("devices")[0], *new)
    elif new:
        insert_after((editor.find("os") or editor.find("name"))[0], make("devices", *new))


def drop_stale(xml: str, known: str) -> str:
    """Return a definition without the addresses of an earlier one whose chipset, or bus of a disk, it has left."""
    xml = _drop_other_chipset(xml) if known and _is_q35(parse_tree(xml)) != _is_q35(parse_tree(known)) else xml
    editor = DomainEditor(xml)
    earlier = parse_tree(known).findall("devices/disk[address]") if known else []
    for disk in editor.find("devices/disk"):
        same = [old for old in earlier if _read_part(old, "address") == _read_part(disk, "address")]
        is_own = [_read_part(old, "source") == _read_part(disk, "source") for old in same]
        if any(is_own) and all(disk_bus(old) != disk_bus(disk) for old, own in zip(same, is_own) if own):
            remove_parts(disk, ["address"])
    return editor.xml


def _drop_other_chipset(xml: str) -> str:
    """Return a definition without its PCI layout if the root of that is not its chipset's."""
    editor = DomainEditor(xml)
    domain = editor.domain
    if domain.find(f"devices/controller[@model='{'pci-root' if _is_q35(domain) else 'pcie-root'}']") is None:
        return xml
    for device in domain.findall("devices/*"):
        is_built_in = device.get("type") in ("pci", "ide", "sata") or device.get("model") == "piix3-uhci"
        if device.tag == "controller" and is_built_in:
            remove(device)
        elif find_attribute(device, "address", "type") == "pci":
            remove_parts(device, ["address"])
    return editor.xml


def _read_part(device: Element, tag: str) -> list[dict[str, str]]:
    return [dict(part.attrib) for part in device.findall(tag)]


def has_free_port(xml: str) -> bool:
    """Tell whether a device could be plugged into a PCIe root port of a definition with addresses."""
    return bool(list_free_ports(parse_tree(xml)))


def list_free_ports(domain: Element) -> dict[Key, Element]:
    """Return the PCIe root ports that no address names."""
    used = set(map(find_controller, domain.findall("devices/*")))
    controllers = list_controllers(domain).items()
    return {key: each for key, each in controllers if each.get("model") == ROOT_PORT and key not in used}


def add_port(xml: str) -> str:
    """Return a definition with one more PCIe root port, which has no address yet."""
    editor = DomainEditor(xml)
    index = max(index for kind, index in list_controllers(editor.domain) if kind == "pci") + 1
    _add_devices(editor, make("controller", type="pci", index=str(index), model=ROOT_PORT))
    return editor.xml


def plan_plugging(xml: str, disk: Element, running: str) -> list[Element] | None:
    """Return the controller that a running guest lacks for a disk of its definition, if any, and the disk.

    None if the guest has no such PCI slot, or not a free one.
    """
    now = parse_tree(running)
    key = find_controller(disk)
    present = list_controllers(now)
    defined = list_controllers(parse_tree(xml))
    is_lacking = key is not None and key[0] in ON_DEMAND and key not in present and key in defined
    devices = [defined[key], disk] if key is not None and is_lacking else [disk]
    bus = find_controller(devices[0])
    if bus is None or bus[0] != "pci":
        return devices
    is_free = bus in present and find_place(devices[0]) not in map(find_place, now.findall("devices/*"))
    return devices if is_free else None
