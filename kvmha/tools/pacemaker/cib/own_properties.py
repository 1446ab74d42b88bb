"""Properties that only kvmha reads, each kind in a block of its own: Pacemaker ignores them, pcs and crmsh keep them.

What stands there is the same for all nodes, and is written in one transaction with what it describes. A file would be
missing on the other nodes, and could be older than the configuration after an interruption.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, editor

AGENT_BLOCKS = ("kvmha-firmware", "kvmha-places")
"""Agents find their properties there by an id that is the name."""


def read(live: cib.Cib, block: str) -> Mapping[str, str]:
    """Return the names and values of a block; none if it is not there."""
    return next((properties.values for properties in live.property_sets if properties.id == block), {})


def write(root: Element, block: str, values: Mapping[str, str]) -> None:
    """Write a block into a configuration, in place of its old values; without any, the block is removed."""
    section = editor.find_or_add_section(root, "crm_config")
    element = editor.find_element(root, block)
    if element is None:
        element = root.makeelement("cluster_property_set", {"id": block})
        # After the cluster's own block, which tools expect to be the first.
        section.append(element)
    for pair in list(element):
        element.remove(pair)
    if not values:
        section.remove(element)
        return
    for name, value in values.items():
        # The block's id and its first property often have one name, and ids occur once.
        identifier = f"{block}-record" if name == block else f"{block}-{name}"
        # The name of a domain may have any letters.
        identifier = re.sub(r"[^\w.:-]", lambda letter: f"_{ord(letter[0]):x}", identifier, flags=re.ASCII)
        element.append(root.makeelement("nvpair", {"id": identifier, "name": name, "value": value}))


def put_back(root: Element, lost: Mapping[str, Mapping[str, str]]) -> None:
    """Write lost blocks again. What has been written since counts more."""
    for block, values in lost.items():
        newer = _read_pairs(root, block)
        # A block with a property of its own name is one record.
        if block not in newer:
            write(root, block, {**values, **newer})
            if block in AGENT_BLOCKS:
                for pair in editor.require_element(root, block):
                    pair.set("id", pair.get("name", ""))


def read_notes(live: cib.Cib, block: str, node: str) -> set[str]:
    """Return the words that a block has for a node: what that has yet to delete."""
    return set(read(live, block).get(f"{block}-{node}", "").split())


def change_notes(
    root: Element, block: str, node: str, *, added: Collection[str] = (), done: Collection[str] = ()
) -> None:
    """Change the words that a block has for a node."""
    name = f"{block}-{node}"
    values = _read_pairs(root, block)
    values[name] = " ".join(sorted({*values.get(name, "").split(), *added} - {*done}))
    write(root, block, {key: text for key, text in values.items() if text})


def remove(root: Element, block: str, name: str) -> None:
    """Remove one property of a block, if it is there."""
    element = editor.find_element(root, block)
    if element is not None:
        for pair in list(element):
            if pair.get("name") == name:
                editor.remove(pair)


def rename(root: Element, block: str, old: str, new: str) -> None:
    """Give a property another name, if it is there; one of the new name goes in any case."""
    remove(root, block, new)
    element = editor.find_element(root, block)
    if element is not None:
        for pair in element:
            if pair.get("name") == old:
                # Agents find theirs by an id that is its name.
                pair.set("id", editor.unused_id(root, pair.get("id", "").removesuffix(old) + new))
                pair.set("name", new)


def _read_pairs(root: Element, block: str) -> dict[str, str]:
    """Return the names and values of a block; nothing if the CIB lacks it."""
    element = editor.find_element(root, block)
    if element is None:
        return {}
    return {pair.get("name", ""): pair.get("value", "") for pair in element}
