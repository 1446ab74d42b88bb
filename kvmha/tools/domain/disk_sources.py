"""Change what the disks of a definition are written to; the rest of its text stays as the administrator wrote it."""

from __future__ import annotations

import html

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.text import DomainText

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence
    from xml.etree.ElementTree import Element


def move_disks(xml: str, running: str, targets: Collection[str]) -> str:
    """Return a definition in which these disks are where the running guest has them: kind, source and image format.

    The images below are named only if a start could not open them by their headers. Both texts are definitions that
    ``parse_identity`` has accepted, and have these targets.
    """
    running_disks = {read_disk(disk).target: disk for disk in parse_tree(running).findall("devices/disk")}
    text = DomainText(xml)
    for target in text.find("devices/disk/target"):
        name = target.attributes.get("dev", "")
        if name in targets and name in running_disks:
            _move_disk(text, target.start, running_disks[name])
    return text.text


def complete_disks(xml: str, chains: Mapping[str, Sequence[tuple[str, str]]], owned: Collection[str]) -> str:
    """Return a definition that names path and format of the images below disks, by their targets.

    An empty chain says that there are none. libvirt changes no owner of the disks in ``owned``.
    """
    text = DomainText(xml)
    for disk in text.find("devices/disk"):
        children = {child.path[-1]: child for child in text.children(disk)}
        target = children["target"].attributes.get("dev", "") if "target" in children else ""
        if target in owned:
            text.insert_into(children["source"], "<seclabel model='dac' relabel='no'/>")
        if target in chains:
            text.insert_after(children["source"], _format_chain(chains[target]))
    return text.text


def _format_chain(chain: Sequence[tuple[str, str]]) -> str:
    if not chain:
        return "<backingStore/>"
    path, image_format = (html.escape(value) for value in chain[0])
    kind, attribute = ("block", "dev") if path.startswith("/dev/") else ("file", "file")
    inner = f"<format type='{image_format}'/><source {attribute}='{path}'/>{_format_chain(chain[1:])}"
    return f"<backingStore type='{kind}'>{inner}</backingStore>"


def _move_disk(text: DomainText, target_start: int, running: Element) -> None:
    """Change the disk whose element ``target`` starts there."""
    from xml.etree import ElementTree

    moved = read_disk(running)
    new = ""
    if running.find("source") is None:
        return
    # A header names the image below it, and not the secrets with which that is opened.
    keeps_chain = any(image.key or image.password or image.slice for image in moved.chain)
    for child in running:
        if child.tag in ("source", "auth", "encryption") or (child.tag == "backingStore" and keeps_chain):
            for element in child.iter():
                # The number of the image in this very QEMU.
                element.attrib.pop("index", None)
            child.tail = None
            new += ElementTree.tostring(child, encoding="unicode").replace(" />", "/>")
    image_format = moved.image.image_format or "raw"
    disk = next(disk for disk in text.find("devices/disk") if disk.start < target_start < disk.end)
    children = {child.path[-1]: child for child in text.children(disk)}
    text.set_attribute(disk, "type", running.get("type", "file"))
    if "driver" in children:
        text.set_attribute(children["driver"], "type", image_format)
    else:
        new = f'<driver name="qemu" type="{image_format}"/>{new}'
    if "source" in children:
        text.replace(children["source"], new)
    else:
        text.insert_before(children["target"], new)
    for tag in children.keys() & {"auth", "encryption", "backingStore"}:
        text.remove(children[tag])
