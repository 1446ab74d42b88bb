"""The records of where each guest's disks are (policy/disk_places), in a configuration."""

from __future__ import annotations

from kvmha.policy.disk_places import BLOCK, DiskRecord, format_record, parse_record, property_name
from kvmha.tools.pacemaker.cib import Element, editor, own_properties

PAIRS = f"configuration/crm_config/cluster_property_set[@id='{BLOCK}']/nvpair"


def read(root: Element) -> dict[str, DiskRecord]:
    """Return the records by the names of their properties."""
    records = {pair.get("name", ""): parse_record(pair.get("value", "")) for pair in root.iterfind(PAIRS)}
    return {name: record for name, record in records.items() if record is not None}


def write(root: Element, key: str, record: DiskRecord) -> None:
    """Write a guest's record as its agent does, with the name for an id."""
    name = property_name(key)
    block = editor.find_element(root, BLOCK)
    if block is None:
        block = root.makeelement("cluster_property_set", {"id": BLOCK})
        editor.find_or_add_section(root, "crm_config").append(block)
    pair = root.makeelement("nvpair", {"id": name, "name": name, "value": format_record(record)})
    editor.replace_or_append(root, block, pair)


def remove(root: Element, key: str) -> None:
    """Remove a guest's record, if it has one."""
    own_properties.remove(root, BLOCK, property_name(key))


def add_node(root: Element, key: str, node: str) -> None:
    """Record that a node has got a whole copy of a stopped guest's disks; the next start decides between the two."""
    record = read(root).get(property_name(key))
    if record is not None and node not in record.nodes:
        write(root, key, record.replace(nodes=(*record.nodes, node)))
