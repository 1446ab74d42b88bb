"""Read and write kvmha's blocks of cluster properties; ``store.blocks`` lists them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from kvmha.store import blocks
from kvmha.store.blocks import Block
from kvmha.tools.pacemaker.cib import Cib, Element, editor


def read(live: Cib | Element, row: Block) -> Mapping[str, str]:
    """Return the names and values of a row's block; none if it is not there."""
    if isinstance(live, Cib):
        return next((properties.values for properties in live.property_sets if properties.id == row.place), {})
    pairs = live.iterfind(f"configuration/crm_config/*[@id='{row.place}']/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def write(root: Element, row: Block, values: Mapping[str, str]) -> None:
    """Write a row's whole block, in place of its old values; without any, the block is removed."""
    block = row.place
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
        identifier = name if row.is_agents else f"{block}-record" if name == block else f"{block}-{name}"
        # The name of a domain may have any letters.
        identifier = re.sub(r"[^\w.:-]", lambda letter: f"_{ord(letter[0]):x}", identifier, flags=re.ASCII)
        element.append(root.makeelement("nvpair", {"id": identifier, "name": name, "value": value}))


def put(root: Element, row: Block, key: str, text: str) -> None:
    """Write one property; an empty text removes it."""
    values = read(root, row)
    if values.get(row.name_of(key), "") != text:
        write(root, row, {name: each for name, each in {**values, row.name_of(key): text}.items() if each})


def rename(root: Element, row: Block, old: str, new: str) -> None:
    """Give a property another key, if it is there; one with the new key goes in any case."""
    put(root, row, new, read(root, row).get(row.name_of(old), ""))
    put(root, row, old, "")


def put_back(root: Element, lost: Mapping[str, Mapping[str, str]]) -> None:
    """Write lost blocks again, given by their ids. What has been written since counts more."""
    rows = {row.place: row for row in blocks.ALL}
    for block, values in lost.items():
        row = rows.get(block, Block(place=block, content="of a later kvmha"))
        newer = read(root, row)
        # A block with a property of its own name is one record.
        if block not in newer:
            write(root, row, {**values, **newer})


def read_notes(live: Cib | Element, row: Block, node: str) -> set[str]:
    """Return the words that a row has for a node: what that has yet to delete."""
    return set(read(live, row).get(row.name_of(node), "").split())


def change_notes(
    root: Element, row: Block, node: str, *, added: Collection[str] = (), done: Collection[str] = ()
) -> None:
    """Change the words that a row has for a node."""
    put(root, row, node, " ".join(sorted({*read_notes(root, row, node), *added} - {*done})))
