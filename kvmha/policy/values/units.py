"""Times and sizes as people write them. ``formats`` has the way back."""

from __future__ import annotations

import re

# In bytes.
KIB = 1 << 10
MIB = 1 << 20
GIB = 1 << 30
TIB = 1 << 40

KIB_PER_MIB = 1 << 10
KIB_PER_GIB = 1 << 20

HOUR_S = 3_600
DAY_S = 86_400

CLOCK_AHEAD_S = 60.0
"""How far the clock of another node may be ahead of ours; what is further in the future proves nothing."""

DURATION = re.compile(r"([0-9]{1,9}) ?(?:(s|sec|seconds?)|(m|min|minutes?)|(h|hours?)|(d|days?)|(w|weeks?))", re.ASCII)
UNITS_S = (1, 60, HOUR_S, DAY_S, 7 * DAY_S)

SIZE = re.compile(r"([0-9]{1,15}) ?(?:([kmgt])(?:ib)?)?", re.ASCII | re.IGNORECASE)
UNITS_BYTES = {"k": KIB, "m": MIB, "g": GIB, "t": TIB}


def parse_duration(text: str) -> int:
    """Return the seconds of a time with its unit, such as 30m, 24h or 7 days. Raises ValueError."""
    match = DURATION.fullmatch(text)
    if match is None:
        raise ValueError(text)
    return int(match[1]) * next(seconds for seconds, name in zip(UNITS_S, match.groups()[1:]) if name)


def parse_size(text: str, *, bare_unit: int = 0) -> int:
    """Return the bytes of a size such as 4G, 4 GiB or 4096M. Raises ValueError.

    A number without a unit counts in ``bare_unit``, and is refused without that. GB is refused: it may mean 10^9.
    """
    match = SIZE.fullmatch(text)
    if match is None or not (match[2] or bare_unit):
        raise ValueError(text)
    return int(match[1]) * (UNITS_BYTES[match[2].lower()] if match[2] else bare_unit)
