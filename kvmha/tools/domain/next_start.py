"""How a running guest differs from its definition: what it gets at its next start."""

from __future__ import annotations

from collections.abc import Iterator
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha.remedy import subject_of
from kvmha.tools.domain import addresses, boot_order, differences, drives, find_attribute, interfaces, parse_tree
from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.domain.memory import parse_memory, parse_vcpus
from kvmha.tools.domain.sizes import forget_plugging

LATER = "from its next start on"

INTERFACE = "interface "
"""What the line about a network interface starts with."""

BOOT_ONCE = "boots from {} at its next start, that one time"

NOT_COMPARED = (
    "seclabel",
    "genid",
    "os/boot",
    "devices/*/boot",
    "devices/memballoon/stats",
    "devices/vsock/cid[@auto='yes']",
    "devices/*[@type='pty']/source",
    "devices/channel[@type='unix']/source",
    "devices/interface/target",
    "devices/interface/source",
    "devices/interface/vlan",
    "devices/interface/virtualport",
    "devices/disk[@device='cdrom']/source",
    "devices/disk[@device='cdrom']/driver",
    "devices/disk[transient]",
    "devices/disk/source",
    "devices/disk/auth",
    "devices/disk/encryption",
)
"""What libvirt fills in or rewrites for a guest that runs, and what has its own line."""

OF_A_NETWORK = ("bandwidth", "mtu", "port", "driver")
"""What a network of libvirt may give to an interface."""

DISABLED_BY_LIBVIRT = ("intel-pt", "monitor", "pconfig")
"""Features that QEMU has taken out of some models, and that libvirt then disables at each start (its cpu_map)."""


def describe_waiting(running: str, xml: str, *, is_edited: bool = True) -> list[str]:
    """Return a line for each difference. Raises DomainXmlError.

    Of a definition that never ``is_edited``, only size, storage, interfaces, firmware and boot order are compared.
    """
    now = _read_main_parts(running)
    wanted = _read_main_parts(xml)
    changed = {part: (now.get(part), wanted.get(part)) for part in (*wanted, *now) if now.get(part) != wanted.get(part)}
    lines = [_format_part(part, *values) for part, values in changed.items()]
    if drive := boot_order.read_boot_once(xml):
        lines.append(BOOT_ONCE.format(drive))
    if not is_edited:
        return lines
    named = {*changed, *(part.replace("drive", "disk") for part in changed)}
    named.update(
        ["memory with its balloon", "maxMemory"] if "memory" in changed else [], ["os"] if "firmware" in changed else []
    )
    trees = parse_tree(running), parse_tree(xml)
    for tree in trees:
        forget_plugging(tree)
        differences.forget_io_on_drbd(tree)
    _forget_spare_port(*trees)
    _align_processors(*trees, is_resized=bool({"memory", "vcpu"} & named))
    texts = (ElementTree.tostring(_without_running_state(tree), encoding="unicode") for tree in trees)
    # Those who may only watch read these lines too.
    others = differences.describe_differences(*texts, hides_texts=True, is_old_running=True)
    return lines + [f"{line}, {LATER}" for line in others if subject_of(line) not in named]


def describe_dropped_features(started: str, xml: str) -> list[str]:
    """Return a line for each processor feature that a guest was started with, and that its definition names no more.

    ``started`` is libvirt's migratable definition: in the live one, QEMU's own features look the same.
    """
    then, wanted = (parse_tree(text).find("cpu") for text in (started, xml))
    if then is None or wanted is None or wanted.get("mode") == "host-model":
        return []
    if then.get("check") == "full":
        # libvirt has spelled the processor out, as it does with the host's model.
        return []
    named = {feature.get("name") for feature in wanted.findall("feature")}
    policies = {feature.get("name", ""): feature.get("policy", "require") for feature in then.findall("feature")}
    return [
        f"cpu: feature {name} policy {policy} -> none, {LATER}"
        for name, policy in policies.items()
        if name not in named and not (policy == "disable" and name in DISABLED_BY_LIBVIRT)
    ]


def _read_main_parts(xml: str) -> dict[str, str]:
    disks = sorted(parse_lasting_disks(xml).items())
    return {
        "memory": str(parse_memory(xml).mib),
        "vcpu": str(parse_vcpus(xml) or 1),
        **{f"disk {target}": disk.image.label for target, disk in disks},
        **{f"drive {drive.target}": drive.source or "no medium" for drive in drives.list_drives(xml)},
        **{
            INTERFACE + each.mac: each.bridge if each.kind == "network" else each.place
            for each in interfaces.list_interfaces(xml)
        },
        "firmware": boot_order.read_firmware(xml).kind,
        "boot order": ", ".join(boot_order.read_order(xml)) or "none",
        "devices of the host": str(len(parse_tree(xml).findall("devices/hostdev"))),
    }


def _format_part(part: str, old: str | None, new: str | None) -> str:
    old, new = (f"no such {part.partition(' ')[0]}" if value is None else value for value in (old, new))
    forms = {"memory": f"{new} MiB", "vcpu": f"vcpu {new}", "devices of the host": f"{new} {part}"}
    return f"{forms.get(part, f'{part}: {new}')} {LATER}, now {old}"


def _forget_spare_port(running: Element, wanted: Element) -> None:
    """Take out the one free port that kvmha itself adds when a device is plugged into the last one."""
    free = addresses.list_free_ports(wanted)
    if len(free) == 1 and free.keys().isdisjoint(addresses.list_controllers(running)):
        for devices in wanted.findall("devices"):
            devices[:] = [device for device in devices if device not in free.values()]


def _align_processors(running: Element, wanted: Element, *, is_resized: bool) -> None:
    """Take out of both what libvirt has made of the processor's mode, and what follows from another size."""
    now = running.find("cpu")
    then = wanted.find("cpu")
    if now is None or then is None:
        return
    # libvirt writes a vendor where it has taken the host's model.
    if then.get("mode") == "host-model" and (now.get("mode") == "host-model" or now.find("vendor") is not None):
        for cpu in (now, then):
            cpu.attrib.clear()
            cpu[:] = [part for part in cpu if part.tag not in ("model", "vendor", "feature")]
    for cpu in (now, then):
        for name in ("check", "match"):
            cpu.attrib.pop(name, None)
        for model in cpu.findall("model"):
            model.attrib.pop("fallback", None)
        cpu[:] = [part for part in cpu if not (is_resized and part.tag in ("topology", "numa"))]


def _without_running_state(domain: Element) -> Element:
    for interface in domain.findall("devices/interface"):
        if find_attribute(interface, "source", "network"):
            interface.set("type", "network")
            interface[:] = [part for part in interface if part.tag not in OF_A_NETWORK]
    for part in _list_parts(domain, "devices/graphics[@autoport='yes']", "devices/graphics[@port='-1']"):
        for name in ("port", "tlsPort", "websocket", "autoport"):
            part.attrib.pop(name, None)
    for source in domain.findall("devices/hostdev/source"):
        source.attrib.pop("missing", None)
    for disk in domain.findall("devices/disk"):
        disk.attrib.pop("type", None)
        for target in disk.findall("target"):
            target.attrib.pop("tray", None)
    parents = {child: parent for parent in domain.iter() for child in parent}
    for part in set(_list_parts(domain, *NOT_COMPARED)):
        parents[part].remove(part)
    return domain


def _list_parts(domain: Element, *paths: str) -> Iterator[Element]:
    return (part for path in paths for part in domain.findall(path))
