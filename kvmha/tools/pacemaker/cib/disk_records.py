"""The records of where each guest's disks are (policy/disks/disk_places), in a configuration."""

from __future__ import annotations

from kvmha.policy.disks.disk_places import DiskRecord, parse_record, property_name
from kvmha.store.blocks import PLACES
from kvmha.tools.pacemaker.cib import Element, own_properties


def read(root: Element) -> dict[str, DiskRecord]:
    """Return the records by the names of their properties."""
    records = {name: parse_record(text) for name, text in own_properties.read(root, PLACES).items()}
    return {name: record for name, record in records.items() if record is not None}


def write(root: Element, key: str, record: DiskRecord) -> None:
    """Write a guest's record."""
    own_properties.put(root, PLACES, property_name(key).removeprefix(PLACES.name), PLACES.render(record))


def remove(root: Element, key: str) -> None:
    """Remove a guest's record, if it has one."""
    own_properties.put(root, PLACES, property_name(key).removeprefix(PLACES.name), "")


def add_node(root: Element, key: str, node: str) -> None:
    """Record that a node has got a whole copy of a stopped guest's disks; the next start decides between the two."""
    record = read(root).get(property_name(key))
    if record is not None and node not in record.nodes:
        write(root, key, record.replace(nodes=(*record.nodes, node)))
