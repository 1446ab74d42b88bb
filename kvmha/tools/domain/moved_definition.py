"""Changes of a definition whose guest comes to other hosts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from xml.etree.ElementTree import Element

from kvmha.policy.networks import vlan_bridges
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.disk_elements import STORAGE_PARTS
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
    remove,
    remove_attributes,
    remove_parts,
    replace,
)
from kvmha.tools.domain.interfaces import SOURCE_ATTRIBUTES

ANY_NETWORK = "*"
NO_NETWORK = "none"


def name_network(card: Element) -> str:
    """Return the bridge, network or link of the host that a card is plugged into; empty for other kinds."""
    return find_attribute(card, "source", SOURCE_ATTRIBUTES.get(card.get("type", ""), ""))


def choose_network(name: str, networks: Mapping[str, str]) -> str | None:
    """Return the new bridge for an old one; None if it stays. A VLAN follows its parent, unless it is named itself."""
    parent, vlan = vlan_bridges.parse_bridge(name)
    new = networks.get(parent, networks.get(ANY_NETWORK))
    if new is not None and new != NO_NETWORK and not vlan_bridges.parse_bridge(new)[1]:
        new = vlan_bridges.name_bridge(new, vlan)
    return networks.get(name, new)


def list_networks(xml: str) -> list[str]:
    """Return that of each card."""
    return [name_network(card) for card in parse_tree(xml).findall("devices/interface")]


def with_networks(xml: str, networks: Mapping[str, str]) -> str:
    """Return a definition whose cards are on other bridges, by what ``name_network`` returns.

    ANY_NETWORK stands for all that are not named, and a card for NO_NETWORK is removed.
    """
    editor = DomainEditor(xml)
    for card in editor.find("devices/interface"):
        bridge = choose_network(name_network(card), networks)
        if bridge == NO_NETWORK:
            remove(card)
        elif bridge is not None:
            # A macvtap's port and name, or those of a device of the host, mean nothing on a bridge.
            is_bridged = card.get("type") in ("bridge", "network")
            gone = ("source",) if is_bridged else ("source", "virtualport", "target", "driver", "script", "backend")
            card.set("type", "bridge")
            remove_parts(card, gone)
            prepend(card, make("source", bridge=bridge))
    return editor.xml


def without_media(xml: str, targets: Collection[str]) -> str:
    """Return a definition in which these drives are empty."""
    editor = DomainEditor(xml)
    for disk in editor.find("devices/disk"):
        if read_disk(disk).is_drive and read_disk(disk).target in targets:
            disk.set("type", "file")
            remove_parts(disk, STORAGE_PARTS)
    return editor.xml


def with_own_disks(xml: str) -> str:
    """Return a definition whose hard disks are not shared with other guests."""
    editor = DomainEditor(xml)
    remove(*editor.find("devices/disk/shareable"))
    return editor.xml


def without_firmware_paths(xml: str) -> str:
    """Return a definition whose UEFI variables and emulated TPM are where libvirt puts them."""
    editor = DomainEditor(xml)
    for nvram in editor.find("os/nvram"):
        remove_attributes(nvram, "type")
        replace(nvram, make("nvram", **nvram.attrib))
    remove(*editor.find("devices/tpm/backend[@type='emulator']/source"))
    return editor.xml


def with_nvram(xml: str, path: str) -> str:
    """Return a definition with UEFI whose variables are in this file."""
    editor = DomainEditor(xml)
    if editor.find("os/nvram"):
        editor.set_value("os/nvram", path)
    else:
        prepend(editor.find("os")[0], make("nvram", path))
    return editor.xml
