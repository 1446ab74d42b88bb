"""Change what the disks of a definition are written to."""

from __future__ import annotations

import copy

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    insert_after,
    make,
    prepend,
    remove_attributes,
    remove_parts,
    replace,
)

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
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        name = read_disk(disk).target
        if name in targets and name in running_disks:
            take_source(disk, running_disks[name])
    return editor.xml


def complete_disks(xml: str, chains: Mapping[str, Sequence[tuple[str, str]]], owned: Collection[str]) -> str:
    """Return a definition that names path and format of the images below disks, by their targets.

    An empty chain says that there are none. libvirt changes no owner of the disks in ``owned``.
    """
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        target = read_disk(disk).target
        if target in owned:
            prepend(disk.findall("source")[-1], make("seclabel", model="dac", relabel="no"))
        if target in chains:
            insert_after(disk.findall("source")[-1], _make_chain(chains[target]))
    return editor.xml


def _make_chain(chain: Sequence[tuple[str, str]]) -> Element:
    if not chain:
        return make("backingStore")
    path, image_format = chain[0]
    kind, attribute = ("block", "dev") if path.startswith("/dev/") else ("file", "file")
    parts = make("format", type=image_format), make("source", **{attribute: path}), _make_chain(chain[1:])
    return make("backingStore", *parts, type=kind)


def take_source(disk: Element, running: Element) -> None:
    """Give a disk that is being edited the kind, source and image format of another."""
    if running.find("source") is None:
        return
    moved = read_disk(running)
    # A header names the image below it, and not the secrets with which that is opened.
    keeps_chain = any(image.key or image.password or image.slice for image in moved.chain)
    tags = ("source", "auth", "encryption", *(["backingStore"] if keeps_chain else []))
    new = [copy.deepcopy(part) for part in running if part.tag in tags]
    for element in (each for part in new for each in part.iter()):
        # The number of the image in this very QEMU.
        remove_attributes(element, "index")
    disk.set("type", running.get("type", "file"))
    remove_parts(disk, ("auth", "encryption", "backingStore"))
    if disk.find("source") is None:
        prepend(disk, *new)
    else:
        replace(disk.findall("source")[-1], *new)
    if disk.find("driver") is None:
        prepend(disk, make("driver", name="qemu"))
    disk.findall("driver")[-1].set("type", moved.image.image_format or "raw")
