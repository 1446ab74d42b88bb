"""What a running guest has by its live definition: devices, processor, security labels (libvirt's formatdomain)."""

from __future__ import annotations

from kvmha.policy.migration.migrated_guest import GuestTraits
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.disks import read_disk

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from xml.etree.ElementTree import Element

NOT_COMPARED = ("emulator", "audio", "graphics")
"""Paths and addresses of the node."""


def parse_traits(xml: str) -> GuestTraits:
    """Return the traits. Raises DomainXmlError."""
    domain = parse_tree(xml)
    devices = domain.find("devices")
    return GuestTraits(
        devices=tuple(_describe(device) for device in devices if device.tag not in NOT_COMPARED)
        if devices is not None
        else (),
        processor=tuple(_processor(domain)),
        labels=tuple(_labels(domain)),
    )


def _describe(device: Element) -> str:
    """Return a device in a few words that are the same on every node."""
    if device.tag == "disk":
        disk = read_disk(device)
        name = disk.path or disk.image.volume or (disk.image.name if disk.image.protocol else "")
        return " ".join(filter(None, (disk.device, disk.target, name)))
    mac = device.find("mac")
    if mac is not None:
        return f"{device.tag} {mac.get('address', '')}"
    kind = device.get("model", "") or find_attribute(device, "model", "type") or device.get("type", "")
    return f"{device.tag} {kind}".strip()


def _processor(domain: Element) -> Iterator[str]:
    cpu = domain.find("cpu")
    if cpu is None:
        return
    model = cpu.findtext("model", "")
    yield model or str(cpu.get("mode", ""))
    for feature in cpu.findall("feature"):
        if feature.get("policy", "require") in ("require", "force"):
            yield feature.get("name", "")


def _labels(domain: Element) -> Iterator[str]:
    for label in domain.findall("seclabel"):
        # SELinux draws new categories at each start, and the group kvm has another number on each node.
        text = (label.findtext("label") or "").partition(":s0")[0].partition(":+")[0].partition(" (")[0]
        yield f"{label.get('model', '')} {text}".strip()
