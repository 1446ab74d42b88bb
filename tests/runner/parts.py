"""The parts of ./dev test --all --part N/M, by the seconds in seconds.txt."""

from __future__ import annotations

from itertools import accumulate

from tests.runner import plans
from tests.runner.seconds import find_seconds, read_table

BESIDE = 3
"""So many seconds of tests without a lab delay the lab beside them by one."""


def weigh_all(checkout):
    """Return, in the order of --all, the seconds that each file adds to it.

    The files that need no lab are spread evenly among those beside which they run, and none follows the last of those.
    """
    table = read_table()
    files = [plans.GUARDS, *plans.list_test_files(checkout)]
    seconds = {file: find_seconds(table, file) for file in files}
    labless, patient, alone = plans.group_files(files)
    seconds |= {file: -(-seconds[file] // BESIDE) for file in labless}
    places = {**_spread(labless, seconds), **_spread(patient, seconds)}
    seconds[plans.DEBIAN_13] = table[plans.DEBIAN_13]
    return {file: seconds[file] for file in (*sorted(places, key=places.get), *alone, plans.DEBIAN_13)}


def _spread(files, seconds):
    """Return where each file ends in the time of all, from 0 to 1."""
    ends = list(accumulate(map(seconds.get, files)))
    return {file: end / ends[-1] for file, end in zip(files, ends)}


def split(seconds, count):
    """Cut the files into so many parts, of which the longest is as short as it can be.

    Their order stays, so that a part brings up few labs. Raises ValueError if there are too few files.
    """
    if not 1 <= count <= len(seconds):
        raise ValueError(f"cannot make {count} parts (1 to {len(seconds)})")
    low = 0
    high = sum(seconds.values())
    while low < high:
        limit = (low + high) // 2
        low, high = (low, limit) if len(_fill(seconds, limit)) <= count else (limit + 1, high)
    parts = _fill(seconds, low)
    while len(parts) < count:
        longest = max((part for part in parts if len(part) > 1), key=lambda part: sum(map(seconds.get, part)))
        at = parts.index(longest)
        half = len(longest) // 2
        parts[at : at + 1] = [longest[:half], longest[half:]]
    return parts


def _fill(seconds, limit):
    parts = [[]]
    used = 0
    for file, needed in seconds.items():
        # A file that is longer than the limit is a part by itself.
        if parts[-1] and used + needed > limit and not _is_first_lab(file, parts[-1]):
            parts.append([])
            used = 0
        parts[-1].append(file)
        used += needed
    return parts


def _is_first_lab(file, part):
    """Tell whether a file brings the lab beside which all others of a part can run."""
    return plans.kind_of(file) == plans.CONTAINERS and plans.group_files(part)[0] == part
