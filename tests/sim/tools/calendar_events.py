"""The values of OnCalendar= that kvmha's timers have (systemd.time(7)), in UTC."""

from __future__ import annotations

import bisect
import functools
import itertools
import re

from tests.sim.programs import NotPlayed

DAY_S = 86_400

WEEKDAYS = ("Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed")
"""1970 began on a Thursday."""

EVENT = re.compile(r"(?:(\w{3}) )?(?:\*-\*-\* )?([*\d/]+):([*\d/]+)(?::([*\d/]+))?")


def find_next(event, after):
    """Return the first time of an event after a time of the wall clock."""
    period, offsets = _parse(event)
    rounds, offset = divmod(after, period)
    more, index = divmod(bisect.bisect_right(offsets, offset), len(offsets))
    return (rounds + more) * period + offsets[index]


@functools.cache
def _parse(event):
    """Return the seconds after which an event repeats, and its times within them."""
    found = EVENT.fullmatch("*:0" if event == "hourly" else event)
    if not found:
        raise NotPlayed(f"systemd: OnCalendar={event}")
    weekday, hours, minutes, seconds = found.groups()
    times = itertools.product(_expand(hours, 24), _expand(minutes, 60), _expand(seconds or "0", 60))
    offsets = [hour * 3600 + minute * 60 + second for hour, minute, second in times]
    if weekday:
        return 7 * DAY_S, [WEEKDAYS.index(weekday) * DAY_S + offset for offset in offsets]
    return DAY_S, offsets


def _expand(field, end):
    first, _, step = field.replace("*", "0/1").partition("/")
    return range(int(first), end, int(step or end))
