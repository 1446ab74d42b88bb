"""A date or time as people type it, for every option that takes one."""

from __future__ import annotations

import contextlib
import datetime
import re

from kvmha.errors import UserError
from kvmha.policy.values.units import parse_duration
from kvmha.record import Record
from kvmha.remedy import about

# A sign right after the date is a zone only if it cannot be the dash before a time.
TIME = re.compile(
    r"""
    (?P<year>\d{4})-(?P<month>\d\d?)-(?P<day>\d\d?)
    (?: (?:\s+|[T_-]) (?P<hour>\d\d?):(?P<minute>\d\d?) (?: :(?P<second>\d\d?) (?:[.,]\d+)? )? )?
    (?: \s*(?P<utc>Z|UTC|GMT) | \s*(?P<sign>[+-])(?P<hours>[01]\d|2[0-3]) (?: :?(?P<minutes>[0-5]\d) )? )?
    """,
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)

DASH_AND_DIGITS = re.compile(r"\d{4}-\d\d?-\d\d?-\d+")


class Period(Record):
    """A day, a minute or a second, in seconds since the epoch."""

    start: float
    ends: tuple[float, ...]
    """A local time has two in the night in which the clocks change."""


def parse_period(text: str) -> Period:
    """Return the day, minute or second that a text names; without a zone, in local time. Raises ValueError."""
    match = TIME.fullmatch(text.strip())
    if match is None or DASH_AND_DIGITS.fullmatch(text.strip()):
        raise ValueError(text)
    year, month, day, hour, minute, second = (int(number or 0) for number in match.groups()[:6])
    try:
        start = datetime.datetime(year, month, day, hour, minute, second, tzinfo=_read_zone(match))
        if match["hour"] is None:
            # It may have 23 or 25 hours.
            ends = {(start + datetime.timedelta(days=1)).timestamp()}
        else:
            length_s = 60 if match["second"] is None else 1
            ends = {start.replace(fold=fold).timestamp() + length_s for fold in (0, 1)}
        return Period(start=start.timestamp(), ends=tuple(sorted(ends)))
    except (OverflowError, OSError):
        raise ValueError(text) from None


def parse_past(option: str, text: str, *, now: float, is_end: bool = False) -> float:
    """Return a time in seconds since the epoch, from an age or a date. Raises UserError.

    With ``is_end``, a date without a time includes that day, up to now.
    """
    with contextlib.suppress(ValueError):
        return max(now - parse_duration(text.strip()), 0.0)
    try:
        period = parse_period(text)
    except ValueError:
        expected = "30m, 1h, 2d, or a date such as 2026-12-24"
        raise UserError(about(option, f"not a time: {text or 'nothing'} (expected {expected})")) from None
    if period.start > now:
        raise UserError(about(option, f"in the future: {text}"))
    return max(min(period.ends[0], now) if is_end and ":" not in text else period.start, 0.0)


def _read_zone(match: re.Match[str]) -> datetime.timezone | None:
    if match["sign"] is None:
        return datetime.timezone.utc if match["utc"] else None
    offset = datetime.timedelta(hours=int(match["hours"]), minutes=int(match["minutes"] or 0))
    return datetime.timezone(offset if match["sign"] == "+" else -offset)
