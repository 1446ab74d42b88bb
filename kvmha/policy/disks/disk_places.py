"""Whether a path on one node is the disk that a guest has last written on another.

Each node tells the *place* of a path: storage that is shared, its own, or a thing that several nodes may have, such as
a volume group, by its identity. The cluster keeps the places on which each guest has run.

Invariant: a guest starts from no other place than the recorded one. A place that is not known contradicts nothing.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from kvmha.record import Record
from kvmha.store.blocks import PLACES

SHARED = "shared"
OWN = "own"


OTHER_DISK = "the disk that it last wrote as "
"""What a node lacks that has another disk at a path, or none; the path follows."""


class DiskRecord(Record):
    """Where a guest's written disks are."""

    nodes: tuple[str, ...]
    """The node whose own disks these are; two while they are handed over with a copy."""
    places: Mapping[str, str]
    """By path."""


def property_name(key: str) -> str:
    """Return the name of the property with a guest's record; ``key`` is its definition's UUID, or else its name."""
    return PLACES.name + re.sub(r"[^\w.-]", lambda letter: f"_{ord(letter[0]):x}", key, flags=re.ASCII)


def forget_command(key: str) -> str:
    """Return the command after which a guest starts from whatever a node has at the paths of its disks."""
    return f"crm_attribute --delete --name {property_name(key)}"


def parse_record(text: str) -> DiskRecord | None:
    """Return the record in a property; None for none, and for one of another version."""
    record = PLACES.load(text, DiskRecord)
    return record if record is not None and record.nodes else None


def find_other_disks(record: DiskRecord | None, node: str, places: Mapping[str, str]) -> tuple[str, ...]:
    """Return those paths at which a node does not have the recorded disk; ``places`` are the node's own, or empty."""
    if record is None:
        return ()
    return tuple(
        path
        for path, place in sorted(places.items())
        if not _is_same_disk(record.places.get(path, ""), place, is_recorded_node=node in record.nodes)
    )


def _is_same_disk(recorded: str, place: str, *, is_recorded_node: bool) -> bool:
    if recorded == OWN:
        return is_recorded_node
    # Whoever mounts shared storage there, on the node that had the disk, has moved the disk.
    return not recorded or not place or place == recorded or (is_recorded_node and place == SHARED)


def describe_place(place: str, node: str) -> str:
    """Return a place as a node has it, in words that follow "on"."""
    return {OWN: f"storage of {node} alone", SHARED: "shared storage"}.get(place, place)


def describe_unshared(by_node: Mapping[str, str]) -> str:
    """Return why a path with these places is not one disk for all nodes; empty if nothing says so."""
    known = {node: place for node, place in sorted(by_node.items()) if place}
    if OWN not in known.values() and len(set(known.values())) < 2:
        return ""
    return "; ".join(f"{node} has it on {describe_place(place, node)}" for node, place in known.items())


class ClusterMounts(Record):
    """What the cluster itself mounts, on one node at a time: a local file system there moves with its guests."""

    folders: tuple[str, ...] = ()
    tied: tuple[str, ...] = ()
    """The resources that are tied to one of which it is not known what it mounts."""
    mounted_for: tuple[str, ...] = ()
    """Those that are tied to a mount which moves. If no path is in a folder, links or bind mounts lead there."""
    stateless: tuple[str, ...] = ()
    """The definitions beside which each start makes a new image, of their name with .qcow2."""

    def leave_out(self, guest: str, places: Mapping[str, str]) -> dict[str, str]:
        """Return those places of a guest that the cluster does not bring to a node."""
        starts = tuple(f"{folder.rstrip('/')}/" for folder in self.folders)
        if guest in self.tied or (guest in self.mounted_for and not any(path.startswith(starts) for path in places)):
            return {}
        made = {re.sub(r"(\.[^./]*)?$", ".qcow2", config, count=1) for config in self.stateless}
        return {path: place for path, place in places.items() if not path.startswith(starts) and path not in made}
