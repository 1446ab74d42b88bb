"""Times as Pacemaker reads them. This is not in cib/, which loads lxml: agents need it too."""

from __future__ import annotations

import re

DEFAULT_TIMEOUT_MS = 20_000
"""What an operation has whose timeout nobody gives, or Pacemaker cannot read."""

UNITS = {"ms": 1, "s": 1000, "": 1000, "m": 60_000, "h": 3_600_000}
"""Milliseconds in each unit of time."""

MAX_MS = 2**32 - 1

_TIME = re.compile(r"\s*(\d{1,18})[\d.]*\s*(ms|us|s|m|h|\Z)", re.ASCII | re.IGNORECASE)
"""A number, of which only the whole part counts, and how its unit begins: 2minutes are two minutes, and so are 2m."""


def parse_timeout_ms(text: str) -> int | None:
    """Return a timeout in milliseconds; None for what Pacemaker cannot read as one.

    So it reads (crm_get_msec) the timeout and start-delay of an operation, stonith-watchdog-timeout, and from 2.1.8 on
    pcmk_ACTION_timeout. A duration such as PT2M is none, and neither is a negative number.
    """
    match = _TIME.match(text)
    if match is None:
        return None
    number = int(match[1])
    unit = match[2].lower()
    return number // 1000 if unit == "us" else number * UNITS[unit]


def operation_timeout_ms(text: str) -> int:
    """Return the milliseconds that Pacemaker gives an operation with this timeout."""
    return parse_timeout_ms(text) or DEFAULT_TIMEOUT_MS


def parse_interval_ms(text: str) -> int | None:
    """Return an interval in milliseconds, or None for what Pacemaker cannot read. Empty is 0.

    So it reads (pcmk_parse_interval_spec) intervals, delays, failure-timeout and all properties of the cluster that
    are times, but for stonith-watchdog-timeout.
    """
    if not text:
        return 0
    read = _parse_duration_ms(text) if text[0] == "P" else parse_timeout_ms(text)
    return None if read is None else min(read, MAX_MS)


_DURATION = re.compile(r"P((?:T*[+:-]?\d{1,10}[YMWDHS])+)T*(?:[\s/].*)?", re.ASCII | re.DOTALL)
_PART = re.compile(r"(T*)([+:-]?)(\d+)([YMWDHS])", re.ASCII)


def _parse_duration_ms(text: str) -> int | None:
    """Read a duration of ISO 8601 as Pacemaker does (crm_time_parse_duration), which counts its days from 1.

    So P1D is zero, and P1W six days (seen with Pacemaker 2.1.5 and 3.0.0).
    """
    match = _DURATION.fullmatch(text)
    if match is None:
        return None
    is_time = False
    years = months = days = seconds = 0
    for mark, sign, digits, unit in _PART.findall(match[1]):
        is_time = is_time or bool(mark)
        number = -int(digits) if sign == "-" else int(digits)
        if unit == "Y":
            years = number
        elif unit == "M" and not is_time:
            months = number
        elif unit in "WD":
            days += number * (7 if unit == "W" else 1)
        else:
            seconds += number * {"H": 3600, "M": 60, "S": 1}[unit]
    if not (years or months or days or seconds):
        return None
    total = max(years - 1, 0) * 365 + max(months, 0) * 30 + max(days - 1, 0)
    duration_ms = (total * 86_400 + seconds) * 1000
    return None if duration_ms < 0 else duration_ms
