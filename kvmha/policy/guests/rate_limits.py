"""A guest's limits as people write them: ``iops`` for all its disks, ``iops.vda`` for one, and so on.

A limit is a number: operations or bytes per second, or the percent of each virtual CPU. 0 is no limit.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from fractions import Fraction
from typing import Optional

from kvmha.policy.values.units import GIB, KIB, MIB, TIB

IOPS = "iops"
THROUGHPUT = "throughput"
BANDWIDTH = "bandwidth"
CPU = "cpu"

NONE = "none"
CUSTOM = "custom"

Limits = Mapping[str, Optional[int]]
"""Each limit that a guest can have, by names such as iops.vda; None where its XML says more than one number can."""

DEVICES = {IOPS: "disk", THROUGHPUT: "disk", BANDWIDTH: "interface"}

NAME = re.compile(r"cpu|(iops|throughput)(\.[a-z]+)?|bandwidth(\.[0-9a-f]{2}(:[0-9a-f]{2}){5})?")
EXPECTED_NAME = "iops, throughput, bandwidth or cpu; for one device such as iops.vda or bandwidth.52:54:00:12:34:56"

EXPECTED = {
    IOPS: "operations per second, 10 or more",
    THROUGHPUT: "bytes per second, such as 50MiB, and 1MB or more",
    BANDWIDTH: "a rate such as 100Mbit, 2.5Gbit or 10MB, and 1Mbit or more",
    CPU: "the share of each virtual CPU, 10% to 100%",
}

# Less is a mistaken unit, and leaves a guest unable to answer its probe, or to shut down in time.
RANGES = {IOPS: (10, 10**9), THROUGHPUT: (10**6, TIB), BANDWIDTH: (125_000, 125 * 10**9), CPU: (10, 100)}

BITS = {"Gbit": 125_000_000, "Mbit": 125_000, "kbit": 125}
BYTES = {"GiB": GIB, "GB": 10**9, "MiB": MIB, "MB": 10**6, "KiB": KIB, "kB": 1000, "B": 1}
UNITS = {
    IOPS: {"": 1, "k": 1000},
    # As for sizes, M is MiB. For a network it may as well be Mbit.
    THROUGHPUT: {**BYTES, **BITS, "G": GIB, "M": MIB, "K": KIB},
    BANDWIDTH: {**BITS, **BYTES},
    CPU: {"%": 1},
}
"""By kind, what each unit counts; the first one that fits a value is printed."""

BANDWIDTH_STEP = 1000
"""libvirt hands kB/s to tc."""


class LimitError(ValueError):
    """A limit cannot be set; the message begins with its name."""


def find_kind(name: str) -> str:
    """Return iops for iops.vda."""
    return name.partition(".")[0]


def parse_name(text: str) -> str:
    """Return the name of a limit in lower case. Raises LimitError."""
    if not NAME.fullmatch(text.lower()):
        raise LimitError(f"{text}: no such limit (expected {EXPECTED_NAME})")
    return text.lower()


def parse_value(name: str, text: str) -> int:
    """Return the limit that a text such as 50MiB/s or none means. Raises LimitError."""
    kind = find_kind(parse_name(name))
    if text in (NONE, "null"):
        return 0
    match = re.fullmatch(r"([0-9]{1,15}(?:\.[0-9]{1,9})?) ?([A-Za-z%]*)(?:/s)?", text)
    unit = match[2].replace("bps", "bit") if match else ""
    # Mb and mb may be bits as well as bytes.
    factors = [] if re.fullmatch(".?b", unit) else [n for u, n in UNITS[kind].items() if u.lower() == unit.lower()]
    value = round(Fraction(match[1]) * factors[0]) if match and factors else 0
    least, most = RANGES[kind]
    if not least <= value <= most:
        raise LimitError(f'{name}: not valid: "{text}" (expected {EXPECTED[kind]}; or {NONE})')
    return value - value % BANDWIDTH_STEP if kind == BANDWIDTH else value


def format_value(name: str, value: int | None) -> str:
    """Return a limit as ``parse_value`` takes it."""
    if not value:
        return CUSTOM if value is None else NONE
    return next(f"{value // size}{unit}" for unit, size in UNITS[find_kind(name)].items() if value % size == 0)


def expand(given: Mapping[str, str], now: Limits, *, is_complete: bool = False) -> dict[str, int]:
    """Return the given limits by device; one for a device comes before that for all. Raises LimitError.

    If they are complete, all others are taken off, except the custom ones.
    """
    wanted = {name: 0 for name, value in now.items() if is_complete and value is not None}
    for text in sorted(given, key=len):
        name = parse_name(text)
        kind = find_kind(name)
        value = parse_value(name, given[text])
        names = [each for each in now if name in (each, find_kind(each))]
        if not names and (value or name != kind):
            devices = ", ".join(each.partition(".")[2] for each in now if find_kind(each) == kind)
            raise LimitError(f"{name}: no such {DEVICES[kind]} ({DEVICES[kind]}s that take a limit: {devices or NONE})")
        for each in names:
            if now[each] is None:
                raise LimitError(f"{each}: the guest's XML has finer limits there (change them with kvmha guest edit)")
            wanted[each] = value
    return wanted


def summarize(limits: Limits) -> dict[str, str]:
    """Return the limits that are set, as ``expand`` takes them: in one entry where all devices have the same."""
    summary = {}
    for name, value in limits.items():
        kind = find_kind(name)
        if value:
            is_common = all(other == value for each, other in limits.items() if find_kind(each) == kind)
            summary[kind if is_common else name] = format_value(name, value)
    return summary
