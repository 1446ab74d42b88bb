"""When a pool will be full, from how it has filled so far.

Growth is counted by the day, so that a nightly job counts as much as steady writing. What happened once, such as a
large copy or a prune, changes the room that is left, and not the growth.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from kvmha.policy.disks.pools import PoolUse
from kvmha.policy.values.units import DAY_S, HOUR_S

Point = tuple[float, float, float]
"""Seconds since the epoch, bytes used, and percent of the metadata used."""
Step = tuple[float, float]
"""Seconds, and what was added in them."""


KEPT_POINTS = 30 * 24
"""One for each hour of a month. They are counted, so that a clock that jumps ahead drops none."""

LONGEST_STEP_S = 2 * DAY_S
"""Two points that are further apart tell nothing: the node was off, or its clock has jumped."""

# Growth counts once so many of the last days had it: one copy may run over midnight, and so be in two of them.
RECENT_DAYS = 5
REPEATED = 3

NEVER_S = 3650 * DAY_S


def add_point(history: Sequence[Point], use: PoolUse, *, now: float) -> tuple[Point, ...]:
    """Return a history with one more point, if its last is an hour old or the clock was set back."""
    if history and 0 <= now - history[-1][0] < HOUR_S:
        return tuple(history)
    return (*history, (round(now), use.used, use.metadata_percent))[-KEPT_POINTS:]


def predict_full(history: Sequence[Point], use: PoolUse) -> float | None:
    """Return the seconds until data or metadata are full: infinite if neither grows, None if it is too early to say."""
    times = [
        _predict([(point[0], point[1]) for point in history], use.size - use.used),
        _predict([(point[0], point[2]) for point in history], 100 - use.metadata_percent),
    ]
    soonest = min((time for time in times if time is not None), default=math.inf)
    return None if soonest == math.inf and None in times else soonest


def _predict(points: Sequence[tuple[float, float]], room: float) -> float | None:
    if room <= 0:
        return 0.0
    steps = [(after[0] - before[0], after[1] - before[1]) for before, after in zip(points, points[1:])]
    steps = [step for step in reversed(steps) if 0 < step[0] <= LONGEST_STEP_S]
    rates = [_find_daily_growth(_list_rates(steps, DAY_S))]
    # A guest that has run wild does not wait for days. It cannot be told from a long copy, so only its last day counts.
    hours = _list_rates(steps, HOUR_S)[:REPEATED]
    if len(hours) == REPEATED and min(hours) * DAY_S > room:
        rates.append(min(hours))
    rate = max((rate for rate in rates if rate is not None), default=None)
    return None if rate is None else room / rate if rate * NEVER_S > room else math.inf


def _list_rates(steps: Sequence[Step], period_s: float) -> list[float]:
    """Return the growth per second in each whole period, in the order of the steps."""
    rates = []
    seconds = 0.0
    added = 0.0
    for step_s, step in steps:
        seconds = seconds + step_s
        added = added + step
        if seconds >= period_s:
            rates.append(added / seconds)
            seconds = added = 0.0
    return rates


def _find_daily_growth(days: Sequence[float]) -> float | None:
    """Return the faster of the growth in the last days and that in the month, from rates with the newest first."""
    if len(days) < REPEATED:
        return None
    recent = sorted(days[:RECENT_DAYS])[-REPEATED]
    if len(days) < RECENT_DAYS:
        return recent if recent > 0 else None
    # The mean also sees a job that runs once a week. It is without the two days of the largest copy, and one prune.
    copy = max(range(len(days) - 1), key=lambda day: days[day] + days[day + 1])
    usual = sorted((*days[:copy], *days[copy + 2 :]))[1:]
    return max(recent, sum(usual) / len(usual))
