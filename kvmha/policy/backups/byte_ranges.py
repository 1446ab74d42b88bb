"""Parts of a disk, each a start and a length in bytes. What these functions return is sorted, and does not overlap."""

from __future__ import annotations

import bisect
from collections.abc import Iterable, Sequence

Ranges = tuple[tuple[int, int], ...]


def merge(parts: Iterable[tuple[int, int]], *, gap: int = 0) -> Ranges:
    """Return the same bytes in as few parts as possible; parts are also joined across so many bytes between them."""
    merged: list[tuple[int, int]] = []
    for start, length in sorted(part for part in parts if part[1] > 0):
        if merged and start <= sum(merged[-1]) + gap:
            first, known = merged.pop()
            merged.append((first, max(known, start + length - first)))
        else:
            merged.append((start, length))
    return tuple(merged)


def invert(parts: Iterable[tuple[int, int]], size: int) -> Ranges:
    """Return the rest of a disk."""
    rest = []
    end = 0
    for start, length in merge(parts):
        rest.append((end, min(start, size) - end))
        end = start + length
    rest.append((end, size - end))
    return merge(rest)


def subtract(parts: Iterable[tuple[int, int]], others: Iterable[tuple[int, int]]) -> Ranges:
    """Return the bytes of ``parts`` that are in none of ``others``."""
    merged = merge(parts)
    size = sum(merged[-1]) if merged else 0
    return invert((*invert(merged, size), *others), size)


def widen(parts: Iterable[tuple[int, int]], block: int) -> Ranges:
    """Return the whole blocks that these parts touch."""
    bounds = ((start - start % block, start + length) for start, length in parts if length > 0)
    return merge((start, end + -end % block - start) for start, end in bounds)


def covers(parts: Sequence[tuple[int, int]], start: int, length: int) -> bool:
    """Tell whether all these bytes are in ``parts``, which are merged."""
    place = bisect.bisect_left(parts, (start + 1, 0))
    return place > 0 and start + length <= sum(parts[place - 1])


def count_bytes(parts: Iterable[tuple[int, int]]) -> int:
    """Return the bytes of parts that do not overlap."""
    return sum(length for _start, length in parts)
