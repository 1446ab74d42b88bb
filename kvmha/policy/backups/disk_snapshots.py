"""Local snapshots of a guest's disks: when one is due, and which ones are removed.

Invariant: the guests come first. A full thin pool takes the disks of all its guests with it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from kvmha.policy.backups.backup_records import is_past
from kvmha.policy.guests.guest import IMAGE_PREFIX
from kvmha.record import Record

# Why a snapshot was made.
TIMER = "timer"
BACKUP = "backup"
MANUAL = "manual"
UNDO = "undo"
"""It has the state before a restore, which may be the only copy of that."""

UNDO_DAYS = 3
UNDO_KEPT_S = UNDO_DAYS * 86_400

CREATE_LIMIT_PERCENT = 80
"""In a pool that is fuller, no snapshot is made."""

INCOMPLETE_LIMIT_S = 900.0
"""Seconds after which an incomplete snapshot is one whose process has died."""

IMAGE_NAME = re.compile(rf"{IMAGE_PREFIX}([0-9a-f]+)-(\d+)-([a-z]+)-(frozen|unfrozen)-(\d+)-(\w+)-(\w+)")
"""Id, time, kind, file systems, bytes, target, and the next target. QEMU allows 127 signs with RBD.

The targets form a ring: if a disk of the snapshot is missing, the one before it tells.
"""


class DiskSnapshot(Record):
    """The disks of a guest at one moment, on one node."""

    id: str
    guest: str
    at: float
    kind: str
    disks: dict[str, int]
    """Bytes by target."""
    is_frozen: bool = False
    is_complete: bool = False
    """It has all disks, and their replicas were current while it was made."""

    @property
    def is_by_person(self) -> bool:
        """Whether a person has made it, or a person's restore: no timer can make it again."""
        return self.kind in (MANUAL, UNDO)


class ImageSnapshot(Record):
    """The part of a snapshot that is within a guest's images."""

    snapshot: DiskSnapshot
    names: dict[str, str]
    """Its name in each image, by the target that the image has now."""
    expected: frozenset[str]
    """The disks that it is known to have had."""


def format_image_names(snapshot: DiskSnapshot, after_last: str = "") -> dict[str, str]:
    """Return by target a snapshot's name in each of its disks; ``after_last`` is a disk of another part of it."""
    targets = list(snapshot.disks)
    state = "frozen" if snapshot.is_frozen else "unfrozen"
    stem = f"{IMAGE_PREFIX}{snapshot.id}-{int(snapshot.at)}-{snapshot.kind}-{state}"
    return {
        target: f"{stem}-{snapshot.disks[target]}-{target}-{following}"
        for target, following in zip(targets, [*targets[1:], after_last or targets[0]])
    }


def parse_image_names(guest: str, names: Mapping[str, Iterable[str]]) -> dict[str, ImageSnapshot]:
    """Return our snapshots by id, given the names of all snapshots in a guest's images by target."""
    by_id: dict[str, ImageSnapshot] = {}
    for target, own in names.items():
        for match in filter(None, map(IMAGE_NAME.fullmatch, own)):
            snapshot_id, at, kind, state, size, made_as, following = match.groups()
            snapshot = DiskSnapshot(
                id=snapshot_id,
                guest=guest,
                at=int(at),
                kind=kind,
                disks={},
                is_frozen=state == "frozen",
                is_complete=True,
            )
            known = by_id.get(snapshot_id) or ImageSnapshot(snapshot=snapshot, names={}, expected=frozenset())
            # An image that has come to another target is not that disk.
            disks = {**known.snapshot.disks, **({target: int(size)} if made_as == target else {})}
            by_id[snapshot_id] = ImageSnapshot(
                snapshot=snapshot.replace(disks=disks),
                names={**known.names, target: match[0]},
                expected=known.expected | {made_as, following},
            )
    return by_id


def join_parts(first: DiskSnapshot, second: DiskSnapshot) -> DiskSnapshot:
    """Return a snapshot of which one part is on thin volumes, and one within images."""
    return first.replace(disks={**second.disks, **first.disks}, is_frozen=first.is_frozen and second.is_frozen)


def is_due(snapshots: Iterable[DiskSnapshot], guest: str, every_s: int, *, now: float) -> bool:
    """Tell whether the timer has made no snapshot of a guest in the current interval."""
    return not any(
        (snapshot.guest, snapshot.kind) == (guest, TIMER)
        and snapshot.is_complete
        and snapshot.at // every_s == now // every_s
        for snapshot in snapshots
    )


def choose_expired(snapshots: Sequence[DiskSnapshot], keep: int | None, *, now: float) -> list[DiskSnapshot]:
    """Return what dead processes left, and the timer's snapshots but the newest ``keep`` of each guest.

    Without ``keep`` snapshots are switched off: the timer's stay, and those of backups are no longer needed.
    One from the future is of a clock that was wrong, and counts as the oldest.
    """
    expired = []
    kept = dict.fromkeys((snapshot.guest for snapshot in snapshots), 0)
    for snapshot in sorted(snapshots, key=lambda snapshot: (is_past(snapshot.at, now), snapshot.at), reverse=True):
        if not snapshot.is_complete:
            if abs(now - snapshot.at) > INCOMPLETE_LIMIT_S:
                expired.append(snapshot)
        elif snapshot.kind == BACKUP and keep is None:
            expired.append(snapshot)
        elif snapshot.kind == TIMER and keep is not None:
            kept[snapshot.guest] += 1
            if kept[snapshot.guest] > keep:
                expired.append(snapshot)
    return expired


def choose_expired_undos(
    snapshots: Iterable[DiskSnapshot], needed: Collection[str], *, now: float
) -> list[DiskSnapshot]:
    """Return the states before restores that have had their time, except those that an unfinished restore needs."""
    return [
        snapshot
        for snapshot in snapshots
        if snapshot.kind == UNDO and snapshot.id not in needed and now - snapshot.at > UNDO_KEPT_S
    ]


def order_for_removal(snapshots: Iterable[DiskSnapshot]) -> list[DiskSnapshot]:
    """Return snapshots in the order in which they make room: the oldest first, and those of people last."""
    return sorted(snapshots, key=lambda snapshot: (snapshot.is_by_person, snapshot.at))
