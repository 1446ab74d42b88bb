"""The parts of ./dev test --all --part N/M, by the seconds in seconds.txt."""

from __future__ import annotations

from pathlib import Path

from tests.runner import plans

TABLE = Path(__file__).with_name("seconds.txt")


def read_seconds():
    """Return the seconds by path."""
    rows = (line.split() for line in TABLE.read_text().splitlines() if line and not line.startswith("#"))
    return {path: int(seconds.lstrip("~")) for seconds, path in rows}


def weigh_all(checkout):
    """Return the seconds of all that --all runs, in its order. A file that is not listed has those of its folder."""
    table = read_seconds()
    files = [plans.GUARDS, *plans.list_test_files(checkout)]
    folders = sorted((path for path in table if path.endswith("/")), key=len, reverse=True)
    return {file: table[file if file in table else next(filter(file.startswith, folders))] for file in files}


def split(seconds, count):
    """Cut the files into so many parts, of which the longest is as short as it can be.

    Their order stays, so that a part brings up few labs. Raises ValueError if there are too few files.
    """
    if not 1 <= count <= len(seconds):
        raise ValueError(f"cannot make {count} parts (1 to {len(seconds)})")
    low, high = 0, sum(seconds.values())
    while low < high:
        limit = (low + high) // 2
        low, high = (low, limit) if len(_fill(seconds, limit)) <= count else (limit + 1, high)
    parts = _fill(seconds, low)
    while len(parts) < count:
        longest = max((part for part in parts if len(part) > 1), key=lambda part: sum(map(seconds.get, part)))
        at, half = parts.index(longest), len(longest) // 2
        parts[at : at + 1] = [longest[:half], longest[half:]]
    return parts


def _fill(seconds, limit):
    parts, used = [[]], 0
    for file, needed in seconds.items():
        # A file that is longer than the limit is a part by itself.
        if parts[-1] and used + needed > limit:
            parts.append([])
            used = 0
        parts[-1].append(file)
        used += needed
    return parts
