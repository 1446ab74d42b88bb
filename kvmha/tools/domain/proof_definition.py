"""The definition of a guest's copy, which is started beside the guest itself.

Invariant: it has nothing that the guest has: no disk, device, network or file of a node. Only what is named here stays.
"""

from __future__ import annotations

from collections.abc import Mapping
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.tools.domain import parse_tree, slot_numbers
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.memory import parse_memory

SETTINGS = ("os", "features", "cpu", "clock", "sysinfo", "pm")
DEVICES = ("emulator", "controller", "video", "input")

DISK_PARTS = ("target", "address", "boot", "serial", "wwn")
INTERFACE_PARTS = ("mac", "model", "address", "boot")

TAP = "kvmha-proof"
"""What the names of its links on the node begin with. libvirt makes them, and connects them to nothing."""

AGENT = "org.qemu.guest_agent.0"


def make_definition(
    xml: str,
    *,
    name: str,
    uuid: str,
    disks: Mapping[str, str],
    nvram: str,
    tap: str = TAP,
    is_interactive: bool = False,
) -> str:
    """Return the definition with another name and UUID, half of the virtual CPUs, and disks at sockets of NBD.

    ``disks`` has the sockets by target, ``nvram`` is a file for the variables of UEFI, and the names of its links begin
    with ``tap``. One that ``is_interactive`` has consoles, may reboot, and pauses when a disk fails. Raises ValueError.
    """
    domain = parse_tree(xml)
    new = ElementTree.Element("domain", type=domain.get("type", "kvm"))
    ElementTree.SubElement(new, "name").text = name
    ElementTree.SubElement(new, "uuid").text = uuid
    ElementTree.SubElement(new, "vcpu").text = str(_half_of_cpus(domain))
    # Its NUMA cells, which may be all that says how much it has, are left out.
    ElementTree.SubElement(new, "memory").text = str(parse_memory(xml).most_kib)
    new.extend(child for child in domain if child.tag in SETTINGS)
    _remove(new, "cpu", "topology", "numa")
    for cpu in new.findall("cpu[model]"):
        # A running guest has every feature of its node there, and another node may lack one: QEMU leaves that out.
        cpu.set("check", "none")
    for system in new.findall("sysinfo/system"):
        for entry in system.findall("entry[@name='uuid']"):
            system.remove(entry)
    for settings in new.findall("os"):
        _replace_nvram(settings, nvram)
    # Whoever watches it counts how often it ends, and starts it again.
    for event in ("on_poweroff", "on_reboot", "on_crash"):
        ElementTree.SubElement(new, event).text = "restart" if is_interactive and event == "on_reboot" else "destroy"
    devices = ElementTree.SubElement(new, "devices")
    for device in domain.findall("devices/*"):
        copy = _copy_device(device, disks)
        if copy is not None:
            devices.append(copy)
    for number, card in enumerate(devices.findall("interface")):
        ElementTree.SubElement(card, "target", dev=f"{tap}{number}")
    if is_interactive:
        _add_consoles(domain, devices)
        for driver in devices.findall("disk/driver"):
            driver.set("error_policy", "stop")
    elif domain.find("devices/serial") is not None or domain.find("devices/console") is not None:
        # Some systems do not start without one.
        ElementTree.SubElement(devices, "serial", type="null")
    ElementTree.SubElement(devices, "memballoon", model="none")
    if (slots := slot_numbers.take_out(domain)) is not None:
        slot_numbers.add(new, slots)
    return ElementTree.tostring(new, encoding="unicode")


def list_taps(definition: str) -> list[str]:
    """Return the links that a guest with such a definition has on the node."""
    return [target.get("dev", "") for target in parse_tree(definition).findall("devices/interface/target")]


def list_macs(definition: str) -> list[str]:
    """Return the MAC addresses of a definition's network cards."""
    return [mac.get("address", "") for mac in parse_tree(definition).findall("devices/interface/mac[@address]")]


def _add_consoles(domain: Element, devices: Element) -> None:
    """Add a console of the guest's kind, and a screen if the guest has one; nothing listens for either."""
    console = domain.find("devices/console/target")
    if console is not None and console.get("type") == "virtio":
        ElementTree.SubElement(ElementTree.SubElement(devices, "console", type="pty"), "target", type="virtio")
    else:
        ElementTree.SubElement(devices, "serial", type="pty")
    if domain.find("devices/graphics") is not None or devices.find("video") is not None:
        ElementTree.SubElement(ElementTree.SubElement(devices, "graphics", type="vnc"), "listen", type="none")


def _half_of_cpus(domain: Element) -> int:
    element = domain.find("vcpu")
    text = "" if element is None else element.get("current") or (element.text or "").strip()
    return max(int(text) // 2, 1) if text.isdecimal() else 1


def _remove(parent: Element, path: str, *names: str) -> None:
    for element in parent.findall(path):
        for child in [child for child in element if child.tag in names]:
            element.remove(child)


def _replace_nvram(settings: Element, path: str) -> None:
    """Have the firmware keep its variables in another file; the guest's own may be in use."""
    old = settings.find("nvram")
    loader = settings.find("loader")
    if old is None and settings.get("firmware") != "efi" and (loader is None or loader.get("type") != "pflash"):
        return
    kept = {} if old is None else {name: old.get(name, "") for name in ("template", "format") if old.get(name)}
    if old is not None:
        settings.remove(old)
    ElementTree.SubElement(settings, "nvram", kept).text = path


def _copy_device(device: Element, disks: Mapping[str, str]) -> Element | None:
    if device.tag == "disk":
        return _copy_disk(device, disks)
    if device.tag == "interface":
        return _copy_parts(device, INTERFACE_PARTS, type="ethernet")
    if device.tag == "channel" and device.find(f"target[@name='{AGENT}']") is not None:
        channel = _copy_parts(device, ("address",), type="unix")
        ElementTree.SubElement(channel, "target", type="virtio", name=AGENT)
        return channel
    if device.tag == "tpm":
        return _copy_tpm(device)
    if device.tag not in DEVICES:
        return None
    if device.tag == "controller":
        # It may name a thread for its disks.
        _remove(device, ".", "driver")
    if device.tag == "video":
        for model in device.findall("model[@type='qxl']"):
            # It does not work without SPICE.
            model.attrib = {"type": "vga"}
    return None if device.get("type") in ("passthrough", "evdev") else device


def _copy_tpm(device: Element) -> Element | None:
    """Return an emulated TPM, whose state is put where libvirt looks for it; one of the node belongs to nobody else."""
    backend = device.find("backend[@type='emulator']")
    if backend is None:
        return None
    tpm = ElementTree.Element("tpm", {name: value for name, value in device.attrib.items() if name == "model"})
    version = {name: value for name, value in backend.attrib.items() if name in ("type", "version")}
    ElementTree.SubElement(tpm, "backend", version).extend(backend.findall("encryption"))
    return tpm


def _copy_disk(device: Element, disks: Mapping[str, str]) -> Element | None:
    socket = disks.get(read_disk(device).target)
    if socket is None:
        return None
    disk = _copy_parts(device, DISK_PARTS, type="network", device="disk")
    ElementTree.SubElement(disk, "driver", name="qemu", type="raw")
    source = ElementTree.SubElement(disk, "source", protocol="nbd")
    ElementTree.SubElement(source, "host", transport="unix", socket=socket)
    return disk


def _copy_parts(device: Element, names: tuple[str, ...], /, **attributes: str) -> Element:
    copy = ElementTree.Element(device.tag, attributes)
    copy.extend(child for child in device if child.tag in names)
    return copy
