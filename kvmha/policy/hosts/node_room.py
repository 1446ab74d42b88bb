"""What each node carries, and how much memory it has left, as placement counts it."""

from __future__ import annotations

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.placement import cluster_from_snapshot
from kvmha.policy.placement.host_fit import MEMORY, Bins
from kvmha.problem import BAD, REDUCED, WELL, Level
from kvmha.record import Record


class NodeRoom(Record):
    """One member of the cluster."""

    node: str
    level: Level
    states: tuple[str, ...]
    """What is unusual about it; nothing for a node that is online."""
    guests: int
    memory_mib: int | None
    free_mib: int | None
    """What is left for more guests, negative if it lacks memory; None if its size or that of a guest is not known."""


def list_room(snapshot: ClusterSnapshot) -> tuple[NodeRoom, ...]:
    """Return the room of all members, in the order of the snapshot."""
    bins = Bins(cluster_from_snapshot(snapshot))
    return tuple(
        NodeRoom(
            node=node.name,
            level=BAD if node.is_unclean else REDUCED if node.states else WELL,
            states=node.states,
            guests=len(bins.guests[node.name]),
            memory_mib=node.memory_mib,
            free_mib=None if node.memory_mib is None or bins.unknown[node.name] else bins.left[node.name][MEMORY],
        )
        for node in snapshot.members
    )
