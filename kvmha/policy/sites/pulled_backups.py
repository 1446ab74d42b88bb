"""Backups that another site has written: what none may look like, and what turns a disk from one into another.

Invariant: names and sizes are checked before they become a path, an argument or a disk.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable

from kvmha.policy.backups.disk_pieces import count_pieces, piece_index, piece_size
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9._-]{0,99}")
UUID = re.compile(r"[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}")
TARGET = re.compile(r"(fd|hd|sd|vd|xvd|ubd|nvme)[A-Za-z0-9_]{1,16}")
PIECE = re.compile(r"/\w+/[0-9a-f]{6}/[0-9a-f]{2}", re.ASCII)

LARGEST_DISK = 64 << 40
MOST_DISKS = 256

LATEST = 1e11
"""No clock, however wrong, tells a later time."""


class DiskChange(Record):
    """What is written to a disk that has one backup, so that it has another."""

    pieces: frozenset[int]
    """Those of the other backup that differ."""
    zeros: tuple[tuple[int, int], ...]
    """Start and length of what had data, and has none."""
    size: int
    """The bytes of these pieces."""
    growth: int
    """Those of them that had no data."""


def format_foreign(text: str) -> str:
    """Return another site's text so that it can be printed and recorded: short, and without control characters."""
    return ascii(text[:60])


def backup_error(backup: Backup) -> str:
    """Return what no backup of kvmha has; nothing if all is plausible."""
    for name in filter(None, (backup.guest or " ", backup.made_as)):
        if not NAME.fullmatch(name):
            return f"{format_foreign(name)} is not the name of a guest"
    if backup.uuid and not UUID.fullmatch(backup.uuid):
        return f"{format_foreign(backup.uuid)} is not a UUID"
    if not (0 < backup.at < LATEST and math.isfinite(backup.order) and 0 <= backup.order < LATEST):
        return "its date is not plausible"
    if len(backup.disks) > MOST_DISKS:
        return f"it has {len(backup.disks)} disks (expected {MOST_DISKS} at most)"
    for target, size in backup.disks.items():
        if not TARGET.fullmatch(target):
            return f"{format_foreign(target)} is not the target of a disk"
        if not 0 < size <= LARGEST_DISK or not 0 <= backup.data.get(target, 0) <= size:
            return f"the size of {target} is not plausible (expected up to {LARGEST_DISK >> 40} TiB, and no more data)"
    if backup.data.keys() != (backup.disks.keys() if backup.version > 1 else set()):
        return "its disks and their data do not match"
    return "" if 0 <= (backup.bytes_stored or 0) <= LARGEST_DISK * MOST_DISKS else "its size is not plausible"


def count_data(backup: Backup, target: str) -> int:
    """Return the bytes of the pieces that a backup has of a disk."""
    return backup.data.get(target, backup.disks[target])


def parse_pieces(paths: Iterable[str], target: str, disk_size: int) -> set[int]:
    """Return the numbers of a disk's pieces among the paths of files. Raises ValueError for another file there."""
    pieces = set()
    count = count_pieces(disk_size)
    for path in paths:
        if path == f"/{target}" or path.startswith(f"/{target}/"):
            if not PIECE.fullmatch(path) or piece_index(path) >= count:
                raise ValueError(f"{format_foreign(path)} is not a part of {target}")
            pieces.add(piece_index(path))
    return pieces


def plan_change(old: Collection[int], old_size: int, new: Collection[int], new_size: int) -> DiskChange:
    """Return the change that replaces these pieces of one backup by those of another, of disks of these sizes."""
    before = _locate(old, old_size)
    after = _locate(new, new_size)
    return DiskChange(
        pieces=frozenset(new),
        zeros=_subtract(before, after),
        size=sum(end - start for start, end in after),
        growth=sum(length for _start, length in _subtract(after, before)),
    )


def _locate(pieces: Collection[int], disk_size: int) -> list[tuple[int, int]]:
    """Return start and end of each piece, in order."""
    size = piece_size(disk_size)
    return [(index * size, min((index + 1) * size, disk_size)) for index in sorted(pieces)]


def _subtract(parts: list[tuple[int, int]], others: list[tuple[int, int]]) -> tuple[tuple[int, int], ...]:
    """Return start and length of what lies in some parts, and in none of the others."""
    rest = []
    place = 0
    for start, end in parts:
        while start < end:
            while place < len(others) and others[place][1] <= start:
                place += 1
            other_start, other_end = others[place] if place < len(others) else (end, end)
            if other_start > start:
                rest.append((start, min(end, other_start) - start))
            start = other_end
    return tuple(rest)
