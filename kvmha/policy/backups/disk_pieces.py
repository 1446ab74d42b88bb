"""How a disk is cut into pieces for a backup, and which of them need not be read again.

A piece has the time stamp of the backup in which it was read last. restic reads no file whose size and time stamp are
those of the backup before. Pieces of zeros are left out.

Invariant: what is not known to be unchanged gets a new time stamp, and all else gets one within a month,
or two if its turn falls to the last backup of a guest that leaves its site.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from kvmha.record import Record

SMALLEST = 4 << 20
"""Bytes of a piece. Small ones have less to read again where a guest writes here and there."""

MANY = 1 << 17
"""Pieces of a disk; with more of them, listing them would take longer than reading."""

IN_FOLDER = 256
"""Pieces in a folder: restic stores a folder's whole list again when one of its files has changed."""

ZEROS = 1
"""The time stamp of a piece that is all zeros. Only backups of the first format have such pieces."""

CHECK_S = 30 * 86_400
"""Seconds within which every piece is read again, also if nobody knows of a change."""

GOLDEN = 0.6180339887498949
"""Its multiples spread evenly, so each night has its share of any part of a disk."""

SECOND = 10**9
SECTOR = 512


class PiecePlan(Record):
    """What a backup does with the pieces of one disk."""

    stamps: Mapping[int, int]
    """The time stamp of each piece that may have data, in nanoseconds. Its fraction is the number of the piece's
    sectors that are holes: where that changes, so may its data have."""
    read: frozenset[int]
    unknown: frozenset[int]
    """Those of them that may turn out to be zeros."""
    checked: frozenset[int]
    """Those that count as unchanged, and are read all the same."""


def piece_size(disk_size: int) -> int:
    """Return the bytes of each piece of a disk but the last: 4 MiB, and 16 MiB from 512 GiB on."""
    size = SMALLEST
    while disk_size > size * MANY:
        size *= 4
    return size


def count_pieces(disk_size: int) -> int:
    """Return into how many pieces a disk is cut."""
    return -(-disk_size // piece_size(disk_size))


def piece_path(target: str, index: int) -> str:
    """Return the path of a piece; in the order of their paths, the pieces are the disk."""
    return f"{target}/{index // IN_FOLDER:06x}/{index % IN_FOLDER:02x}"


def piece_index(path: str) -> int:
    """Return the number of the piece with this path. Raises ValueError."""
    _target, folder, name = path.lstrip("/").split("/")
    return int(folder, 16) * IN_FOLDER + int(name, 16)


def piece_sizes(disk_size: int) -> list[int]:
    """Return the bytes of each piece of a disk."""
    size = piece_size(disk_size)
    return [min(size, disk_size - start) for start in range(0, disk_size, size)]


def touched_pieces(parts: Iterable[tuple[int, int]], disk_size: int) -> set[int]:
    """Return the pieces that have a byte in one of these parts, which are start and length."""
    size = piece_size(disk_size)
    return {
        index
        for start, length in parts
        if length > 0
        for index in range(start // size, (min(start + length, disk_size) - 1) // size + 1)
    }


def whole_pieces(parts: Sequence[tuple[int, int]], disk_size: int) -> set[int]:
    """Return the pieces that lie in these parts from their first to their last byte."""
    outside = []
    end = 0
    for start, length in sorted(parts):
        outside.append((end, start - end))
        end = max(end, start + length)
    outside.append((end, disk_size - end))
    return set(range(count_pieces(disk_size))) - touched_pieces(outside, disk_size)


def plan_pieces(
    disk_size: int,
    *,
    changed: Iterable[tuple[int, int]] | None,
    zeros: Sequence[tuple[int, int]],
    before: Mapping[int, int],
    span: tuple[float, float],
    checks_unchanged: bool = True,
) -> PiecePlan:
    """Return which pieces are read, and their time stamps.

    ``before`` has the time stamps of the last backup, which was of this very disk; ``span`` when that was made, and
    when this one is. ``changed`` are the parts that were written since; None if that is not known.
    """
    now = max([int(span[1]), ZEROS + 1, *(stamp // SECOND + 1 for stamp in before.values())])
    holes = _count_holes(zeros, disk_size)
    used = set(range(count_pieces(disk_size))) - whole_pieces(zeros, disk_size)
    written = used if changed is None else used & touched_pieces(changed, disk_size)
    unchanged = used - written
    candidates = unchanged if checks_unchanged else set()
    checked = {
        index
        for index in candidates
        if _has_turn(index, *span) or before.get(index, 0) % SECOND != holes.get(index, 0) // SECTOR
    }
    if checks_unchanged and unchanged and not checked & before.keys():
        checked.add(min(unchanged, key=lambda index: (index not in before, before.get(index, 0) // SECOND, index)))
    read = written | checked
    stamps = {index: before[index] for index in unchanged & before.keys()}
    stamps.update({index: now * SECOND + holes.get(index, 0) // SECTOR for index in read})
    # Where a disk has holes, what was written beside them is data.
    unknown = (written - holes.keys()) | (checked - before.keys())
    return PiecePlan(stamps=stamps, read=frozenset(read), unknown=frozenset(unknown), checked=frozenset(checked))


def _has_turn(index: int, since: float, now: float) -> bool:
    """Tell whether the moment of each month at which a piece is checked lies between two backups."""
    return (index * GOLDEN * CHECK_S - since) % CHECK_S <= now - since


def _count_holes(zeros: Iterable[tuple[int, int]], disk_size: int) -> dict[int, int]:
    """Return by piece how many of its bytes lie in these parts."""
    size = piece_size(disk_size)
    counts = dict[int, int]()
    for start, length in zeros:
        for index in touched_pieces([(start, length)], disk_size):
            end = min(start + length, (index + 1) * size)
            counts[index] = counts.get(index, 0) + end - max(start, index * size)
    return counts
