"""Windows of local time, such as 22:00-04:00."""

from __future__ import annotations

DAY_MIN = 24 * 60


def parse_window(window: str) -> tuple[int, int] | None:
    """Read HH:MM-HH:MM into minutes of the day; None for what is none."""
    times = []
    for time in window.split("-"):
        hours, colon, rest = time.strip().partition(":")
        is_time = colon and hours.isdecimal() and rest.isdecimal() and len(rest) == 2
        if not is_time or int(hours) > 23 or int(rest) > 59:
            return None
        times.append(int(hours) * 60 + int(rest))
    return (times[0], times[1]) if len(times) == 2 and times[0] != times[1] else None
