"""Where a guest's written disks are: as the cluster has recorded it, and as the nodes see their paths."""

from __future__ import annotations

from kvmha.cluster.facts.records import Facts
from kvmha.policy.disks import disk_places
from kvmha.policy.disks.disk_places import DiskRecord
from kvmha.tools.pacemaker.cib import Resource


def find_key(facts: Facts, guest: Resource) -> str:
    """Return what a guest's record is named by; empty if no node has read its definition."""
    return next((each.uuid or each.name for each in facts.definitions_of(guest).values()), "")


def find_record(facts: Facts, guest: Resource) -> DiskRecord | None:
    """Return a guest's record, if it has one."""
    return facts.disk_records.get(disk_places.property_name(find_key(facts, guest)))


def find_places(facts: Facts, guest: Resource) -> dict[str, dict[str, str]]:
    """Return by node the places of a guest's written disks, without those that the cluster mounts.

    A node that has not told them has the same paths, and empty places.
    """
    definitions = facts.definitions_of(guest)
    seen = {node: facts.mounts.leave_out(guest.id, each.places) for node, each in definitions.items()}
    # A node's report in the cluster, which has no needs, may be older than the definition.
    fresh = [places for node, places in seen.items() if definitions[node].needs is not None]
    paths = sorted({path for places in fresh or seen.values() for path in places})
    return {node: {path: seen.get(node, {}).get(path, "") for path in paths} for node in facts.node_names}


def with_other_disks(facts: Facts, guest: Resource, missing: dict[str, tuple[str, ...]]) -> dict[str, tuple[str, ...]]:
    """Return what the nodes lack for a guest, with the disks for which they have others, or none."""
    record = find_record(facts, guest)
    if record is None:
        return missing
    missing = dict(missing)
    for node, places in find_places(facts, guest).items():
        paths = disk_places.find_other_disks(record, node, places)
        if node in record.nodes and node in missing:
            # Its report may be older than the copy that it has got.
            missing[node] = tuple(name for name in missing[node] if not name.startswith(disk_places.OTHER_DISK))
        if paths:
            others = (name for name in missing.get(node, ()) if name not in paths)
            missing[node] = tuple(dict.fromkeys((*(disk_places.OTHER_DISK + path for path in paths), *others)))
    return missing
