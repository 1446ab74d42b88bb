"""Points in time as text, from seconds since the epoch: in this node's time zone, or in UTC.

A foreign program's own format is with that program, in tools/.
"""

from __future__ import annotations

import time

SECOND = "%Y-%m-%d %H:%M:%S"
MINUTE = "%Y-%m-%d %H:%M"
WITH_ZONE = f"{SECOND} %Z"
CLOCK = "%H:%M:%S"
CLOCK_MINUTE = "%H:%M"
STAMP = "%Y%m%dT%H%M%S"
"""For names of files, which sort by it."""

NO_TIME = "-"
LATEST = 1 << 37
"""In the year 6325. Files of guests and wrong clocks give times that the C library refuses."""


def format_local(at: float, form: str = SECOND) -> str:
    """Return a time in this node's time zone, and a dash for what is no time."""
    return time.strftime(form, time.localtime(at)) if abs(at) < LATEST else NO_TIME


def format_utc(at: float, form: str = SECOND) -> str:
    """Return a time in UTC, and a dash for what is no time."""
    return time.strftime(form, time.gmtime(at)) if abs(at) < LATEST else NO_TIME
