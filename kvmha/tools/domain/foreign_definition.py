"""A definition that is not trusted, written anew with only what the guest itself consists of.

Invariant: the result names no file, device, program, port or socket of the host, except for the firmware that a package
has installed, and for bridges and networks. What is not in the tables here is left out, also what libvirt learns later.
Disks have no sources.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.tools.domain import parse_tree, slot_numbers
from kvmha.tools.domain.moved_definition import ANY_NETWORK, name_network
from kvmha.tools.domain.screens import without_listeners

WORD = r"[\w .:+-]*"
"""No path, and no comma, by which a value would become a further option of QEMU."""

FIRMWARE = r"/usr/share/(OVMF|AAVMF|ovmf|edk2|edk2-ovmf|qemu|qemu-efi-aarch64|seabios)(/\w[\w.-]*)+\.(fd|bin|qcow2)"

ADDRESS = "type domain bus slot function multifunction controller target unit port iobase irq reg cssid ssid devno"
CHARACTER_DEVICES = ("serial", "console", "parallel", "channel")

ELEMENTS = {
    "name": "", "uuid": "", "genid": "", "title": "", "description": "", "memory": "unit", "currentMemory": "unit",
    "maxMemory": "unit slots", "vcpu": "current", "vcpus": "", "vcpus/vcpu": "id enabled hotpluggable order",
    "on_poweroff": "", "on_reboot": "", "on_crash": "",
    "os": "firmware", "os/type": "arch machine", "os/loader": "readonly type secure stateless format",
    "os/nvram": "template templateFormat format", "os/boot": "dev", "os/bootmenu": "enable timeout",
    "os/smbios": "mode", "os/bios": "useserial rebootTimeout", "os/firmware": "", "os/firmware/feature": "name enabled",
    "sysinfo": "type", "sysinfo/*": "", "sysinfo/*/entry": "name",
    "cpu": "mode match check migratable", "cpu/model": "fallback vendor_id", "cpu/vendor": "",
    "cpu/topology": "sockets dies clusters cores threads", "cpu/feature": "policy name", "cpu/cache": "level mode",
    "cpu/maxphysaddr": "mode bits limit", "cpu/numa": "", "cpu/numa/cell": "id cpus memory unit",
    "clock": "offset adjustment basis timezone", "clock/timer": "name tickpolicy present track frequency mode",
    "pm": "", "pm/suspend-to-mem": "enabled", "pm/suspend-to-disk": "enabled",
    "features": "", "features/acpi": "", "features/apic": "eoi", "features/pae": "", "features/hap": "state",
    "features/vmport": "state", "features/smm": "state", "features/smm/tseg": "unit", "features/pmu": "state",
    "features/pvspinlock": "state", "features/ioapic": "driver", "features/vmcoreinfo": "state",
    "features/gic": "version", "features/ps2": "state", "features/tcg": "", "features/tcg/tb-cache": "unit",
    "features/hyperv": "mode", "features/hyperv/*": "state retries value", "features/hyperv/*/direct": "state",
    "features/kvm": "", "features/kvm/hidden": "state", "features/kvm/poll-control": "state",
    "devices": "", "devices/*/address": ADDRESS, "devices/*/boot": "order", "devices/*/acpi": "index",
    "devices/disk": "device model", "devices/disk/target": "dev bus removable rotation_rate tray",
    "devices/disk/driver": "error_policy rerror_policy queues", "devices/disk/serial": "", "devices/disk/wwn": "",
    "devices/disk/vendor": "", "devices/disk/product": "", "devices/disk/readonly": "",
    "devices/disk/geometry": "cyls heads secs trans",
    "devices/disk/blockio": "logical_block_size physical_block_size discard_granularity",
    "devices/controller": "type index model ports vectors", "devices/controller/model": "name",
    "devices/controller/target": "chassis chassisNr port busNr index hotplug", "devices/controller/driver": "queues",
    "devices/controller/master": "startport", "devices/controller/pcihole64": "unit",
    "devices/interface": "type", "devices/interface/source": "bridge network portgroup",
    "devices/interface/mac": "address", "devices/interface/model": "type", "devices/interface/link": "state",
    "devices/interface/mtu": "size", "devices/interface/rom": "enabled bar", "devices/interface/driver": "queues",
    "devices/interface/vlan": "trunk", "devices/interface/vlan/tag": "id nativeMode",
    "devices/interface/virtualport": "type", "devices/interface/port": "isolated",
    **{f"devices/{tag}": "type" for tag in CHARACTER_DEVICES},
    **{f"devices/{tag}/target": "type port name" for tag in CHARACTER_DEVICES},
    "devices/serial/target/model": "name",
    "devices/graphics": "type passwd keymap", "devices/graphics/image": "compression",
    "devices/video": "", "devices/video/model": "type ram vram vram64 vgamem heads primary",
    "devices/video/model/resolution": "x y", "devices/input": "type bus model", "devices/hub": "type",
    "devices/sound": "model", "devices/sound/codec": "type", "devices/audio": "id type",
    "devices/redirdev": "bus type", "devices/watchdog": "model action", "devices/panic": "model",
    "devices/memballoon": "model autodeflate freePageReporting", "devices/memballoon/stats": "period",
    "devices/rng": "model", "devices/rng/backend": "model", "devices/rng/rate": "bytes period",
    "devices/tpm": "model", "devices/tpm/backend": "type version persistent_state",
    "devices/tpm/backend/encryption": "secret", "devices/tpm/backend/active_pcr_banks": "",
    "devices/tpm/backend/active_pcr_banks/*": "",
    "devices/iommu": "model", "devices/iommu/driver": "intremap caching_mode eim iotlb aw_bits",
    "devices/memory": "model", "devices/memory/target": "", "devices/memory/target/size": "unit",
    "devices/memory/target/node": "",
}  # fmt: skip
"""The elements that stay, with the attributes that stay. * is any one name."""

VALUES = {
    "name": ".*", "title": ".*", "description": ".*", "sysinfo/*/entry": ".*", "devices/graphics@passwd": ".*",
    "os/loader": f"({FIRMWARE})?", "os/nvram@template": FIRMWARE, "os/smbios@mode": "sysinfo|emulate",
    "os/loader@format": "raw|qcow2", "os/nvram@format": "raw|qcow2", "os/nvram@templateFormat": "raw|qcow2",
    "cpu/numa/cell@cpus": r"[\d,^-]+", "clock@timezone": r"\w+(/[\w+-]+)*", "sysinfo@type": "smbios",
    "on_crash": "destroy|restart|preserve", "devices/watchdog@action": "reset|shutdown|poweroff|pause|none|inject-nmi",
    "devices/disk@device": "disk|cdrom|floppy", "devices/interface@type": "bridge|network",
    "devices/interface/virtualport@type": "openvswitch", "devices/graphics@type": "vnc|spice",
    "devices/input@type": "mouse|tablet|keyboard", "devices/audio@type": "none|spice",
    "devices/redirdev@type": "spicevmc", "devices/rng/backend@model": "random|builtin",
    "devices/rng/backend": "(/dev/u?random)?", "devices/tpm/backend@type": "emulator", "devices/memory@model": "dimm",
    "devices/channel/target@type": "virtio", "devices/channel/target@name": r"\w[\w.-]*",
}  # fmt: skip
"""What a text, or an attribute behind @, must be where that is not a WORD. Otherwise its element is left out."""

REQUIRED = {
    "devices/tpm": "backend[@type]",
    "devices/rng": "backend",
    "devices/channel": "target[@type][@name]",
    "devices/interface": ".[@type]/source",
    "devices/disk": "target[@dev]",
    "devices/graphics": ".[@type]",
}
"""What is left out as a whole if this part of it is."""

NO_LOSS = (
    "metadata",
    "resource",
    "seclabel[@type='dynamic']",
    "devices/emulator",
    "devices/*/alias",
    "devices/disk/source",
    "devices/disk/backingStore",
    "devices/disk/auth",
    "devices/disk/encryption",
    "devices/disk/mirror",
    "devices/disk/shareable",
    "devices/interface/target",
    "devices/interface/virtualport/parameters",
    "devices/graphics/listen",
    "devices/*[@type='pty']/source",
    "devices/channel[@type='unix']/source",
    "devices/tpm/backend[@type='emulator']/source",
    "os/nvram/source",
)
"""What is not named when it is left out: libvirt or the new home gives the guest another one."""

FLAGS = re.ASCII | re.DOTALL


def keep_allowed(xml: str, *, mapped: Collection[str] = ()) -> tuple[str, list[str]]:
    """Return the definition without anything of a host, and the parts that it has lost. Raises DomainXmlError.

    A card on a link of the host (macvtap) stays only if that link is ``mapped``, as it is going to be put on a bridge.
    """
    domain = parse_tree(xml)
    lost = _replace_host_ends(domain, mapped)
    slots = slot_numbers.take_out(domain)
    quiet = {element for path in NO_LOSS for element in domain.findall(path)}
    new = ElementTree.Element("domain", type="qemu" if domain.get("type") == "qemu" else "kvm")
    _copy_children(domain, new, (), quiet, lost)
    for settings in new.findall("os"):
        for loader in settings.findall("loader"):
            # The guest could write to the host's firmware.
            loader.attrib.update({"readonly": "yes"} if loader.text or "readonly" in loader.attrib else {})
        if settings.find("loader") is None and domain.find("os/loader[@type='pflash']") is not None:
            settings.set("firmware", "efi")
    if slots is not None:
        slot_numbers.add(new, slots)
    ElementTree.indent(new)
    return without_listeners(ElementTree.tostring(new, encoding="unicode")), lost


def _replace_host_ends(domain: Element, mapped: Collection[str]) -> list[str]:
    """Keep the devices that a guest may need, with ends that libvirt chooses; return what is lost by that."""
    lost = []
    for nvram in domain.findall("os/nvram"):
        nvram.text = None
    for disk in domain.findall("devices/disk[@device='lun']"):
        disk.set("device", "disk")
    for screen in domain.findall("devices/graphics"):
        addresses = {screen.get("listen"), *(each.get("address") for each in screen.findall("listen"))}
        if addresses - {None, "127.0.0.1"} or screen.get("autoport") == "no":
            lost.append("the address and port of <graphics>")
    for devices in domain.findall("devices"):
        for device in list(devices):
            kind = device.get("type", "")
            if device.tag in CHARACTER_DEVICES and kind not in ("pty", "null", "spicevmc"):
                # libvirt puts the socket of a channel without a source into the guest's own folder.
                is_own = (device.tag, kind) == ("channel", "unix")
                device.set("type", "unix" if is_own else "pty")
                lost += [] if is_own else [f"the end of {_describe(device, kind)}"]
                for source in device.findall("source") + device.findall("protocol"):
                    device.remove(source)
            elif (device.tag, kind) == ("interface", "direct") and {name_network(device), ANY_NETWORK} & {*mapped}:
                for source in device.findall("source"):
                    source.attrib = {"bridge": source.get("dev", "")}
                device.set("type", "bridge")
    return lost


def _copy_children(old: Element, new: Element, path: tuple[str, ...], quiet: set[Element], lost: list[str]) -> None:
    for child in old:
        inner: list[str] = []
        copy = None if child in quiet else _copy(child, (*path, child.tag), quiet, inner)
        if copy is not None:
            new.append(copy)
            lost += inner
        elif child not in quiet:
            where = f" of <{old.tag}>" if path and path != ("devices",) else ""
            lost.append(_describe(child, child.get("type", "")) + where)


def _copy(old: Element, path: tuple[str, ...], quiet: set[Element], lost: list[str]) -> Element | None:
    patterns = ("/".join((*path[:at], "*", *path[at + 1 :])) for at in range(1, len(path)))
    place = next((each for each in ("/".join(path), *patterns) if each in ELEMENTS), None)
    if place is None or not re.fullmatch(r"[\w-]+", old.tag, FLAGS):
        return None
    new = ElementTree.Element(old.tag, {key: old.attrib[key] for key in ELEMENTS[place].split() if key in old.attrib})
    # Spaces may belong to a serial number; those between elements belong to nothing.
    new.text = (old.text if place.endswith("entry") and not len(old) else (old.text or "").strip()) or None
    values = {place: new.text or "", **{f"{place}@{key}": value for key, value in new.attrib.items()}}
    if not all(re.fullmatch(VALUES.get(key, WORD), value, FLAGS) for key, value in values.items()):
        return None
    _copy_children(old, new, path, quiet, lost)
    return None if place in REQUIRED and new.find(REQUIRED[place]) is None else new


def _describe(element: Element, kind: str) -> str:
    prefix = "qemu:" if "/domain/qemu/" in element.tag else ""
    return f"<{prefix}{element.tag.rpartition('}')[2]}" + (f" type='{kind}'>" if kind else ">")
