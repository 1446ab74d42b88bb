"""The holds that keep a replica from a node on which it is missing, too small or without room, until a repair.

Invariant: the ban is written before the node could start the replica, and goes after the replica is made. Its start
would fail without the volumes, and DRBD gives up the connection to a replica that is too small.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from kvmha.cluster.description.resource_ids import drbd_clone_id
from kvmha.policy.cluster.holds import MISSING, POOL_FULL, REPLICA_BANS, TOO_SMALL
from kvmha.policy.disks.pool_state import MORE_ROOM, PoolSample, name_first
from kvmha.policy.disks.pools import PoolDisk
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import Cib, Element, holds

WORDS = {
    MISSING: "has no replica of",
    TOO_SMALL: "has too small a replica of",
    POOL_FULL: "has no room for its replica of",
}


def read(live: Cib, disk: PoolDisk) -> dict[str, str]:
    """Return by node why it may not run its replica of a disk. Whatever a node has of a MISSING one is void."""
    clone = drbd_clone_id(disk.name)
    own = [hold for hold in live.holds if hold.resource == clone]
    return {hold.node: reason for reason in REPLICA_BANS for hold in own if hold.kind == reason}


def write(root: Element, disk: PoolDisk, node: str, reason: str) -> None:
    """Ban a replica, in a configuration that has its clone."""
    holds.add(root, holds.CibHold(kind=reason, resource=drbd_clone_id(disk.name), node=node))


def remove(root: Element, disk: PoolDisk, node: str) -> None:
    """Let a node run its replica."""
    holds.remove(root, [holds.CibHold(kind=kind, resource=drbd_clone_id(disk.name), node=node) for kind in WORDS])


def list_due(live: Cib, disks: Collection[PoolDisk]) -> Iterator[tuple[str, str, PoolDisk]]:
    """Yield each node that waits for a repair, with what it has or lacks, and the disk."""
    for disk in disks:
        if disk.is_left_over:
            yield disk.nodes[0], "still has the deleted", disk
        yield from ((node, WORDS[reason], disk) for node, reason in read(live, disk).items())


def _advise_repair(node: str) -> str:
    remedy = advise(f"kvmha pool repair {node}", "shows what delays that", condition="if not,")
    return f"{node} catches up by itself when it is back; " + remedy


def with_problems(sample: PoolSample, live: Cib, disks: Collection[PoolDisk]) -> PoolSample:
    """Return the sample of a pool with the repairs that are due in it now."""
    names: dict[tuple[str, str], list[str]] = {}
    for node, words, disk in list_due(live, [disk for disk in disks if disk.pool == sample.name]):
        names.setdefault((node, words), []).append(disk.name)
    problems = (
        Problem(
            level=REDUCED,
            said=f"{node} {words} {name_first(each)}",
            remedy=MORE_ROOM["drbd"].format(place=sample.place) if words == WORDS[POOL_FULL] else _advise_repair(node),
        )
        for (node, words), each in sorted(names.items())
    )
    return sample.replace(problems=(*sample.problems, *problems))
