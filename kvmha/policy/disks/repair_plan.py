"""Which of the replicas that a node lacks are made now, and in which order.

Invariant: the replicas that are being copied fit even if they share no block. A clone begins as a thin snapshot of the
node's replica of its base, and how much of that DRBD has to overwrite shows only when it has ended.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, Literal

from kvmha.policy.disks.pools import PoolDisk
from kvmha.record import Record

# WAIT is for the end of other copies: of its base, or of those that may take less room than is kept for them.
RepairVerdict = Literal["make", "wait", "no room"]
MAKE: Final = "make"
WAIT: Final = "wait"
NO_ROOM: Final = "no room"


class LackingReplica(Record):
    """A replica that a node lacks."""

    name: str
    used: int
    """Bytes that it takes at most."""
    priority: float = 0.0
    base: str = ""
    """The disk whose blocks it can share."""


def find_base(disk: PoolDisk, others: Collection[PoolDisk]) -> PoolDisk | None:
    """Return a clone's origin among the disks of its pool, or else the oldest clone of that origin.

    None that is larger: what a disk gains when it grows has to be zeros.
    """
    if not disk.origin.startswith("/dev/drbd"):
        return None
    older = [each for each in others if each.minor < disk.minor and each.size <= disk.size]
    return min(
        (each for each in older if disk.origin in (each.source, each.origin)), key=lambda each: each.minor, default=None
    )


def estimate_room(disks: Collection[PoolDisk], used: Mapping[str, int], pool_used: int) -> int:
    """Return the bytes that a repair of all disks needs at most; ``used`` are those of each, shared ones included.

    A clone that follows its origin shares what it shares now, but begins only if all its data would fit.
    """
    shared = [0]
    copied = 0
    for disk in (disk for disk in disks if disk.origin.startswith("/dev/drbd")):
        base = find_base(disk, disks)
        if base is not None and base.source == disk.origin:
            shared.append(max(used[disk.name], used[base.name]))
        else:
            copied += used[disk.name]
    return min(sum(used.values()), pool_used + copied + max(shared))


def plan_repair(
    lacking: Sequence[LackingReplica], *, room: float, current: Collection[str], is_copying: bool
) -> dict[str, RepairVerdict]:
    """Return what becomes of each replica, by priority; a base comes before its clones.

    ``room`` is what the copies that are under way leave at least. ``current`` are the node's replicas with all data.
    """
    by_name = {each.name: each for each in lacking}
    ordered: dict[str, LackingReplica] = {}
    for replica in sorted(lacking, key=lambda each: -each.priority):
        line = [replica]
        while line[-1].base in by_name:
            line.append(by_name[line[-1].base])
        ordered.update((each.name, each) for each in reversed(line))
    verdicts: dict[str, RepairVerdict] = {}
    for name, replica in ordered.items():
        if replica.used > max(room, 0):
            verdicts[name] = WAIT if is_copying else NO_ROOM
            # What comes later must not take the room that this one waits for.
            room = 0 if is_copying else room
            continue
        has_base = bool(replica.base) and verdicts.get(replica.base) != NO_ROOM
        verdicts[name] = WAIT if has_base and replica.base not in current else MAKE
        room = room - replica.used
        is_copying = is_copying or has_base
    return verdicts
