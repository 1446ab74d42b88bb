"""The time until a pool is full, from histories as they happen."""

from __future__ import annotations

import math

import pytest

from kvmha.policy.disks.pool_growth import KEPT_POINTS, add_point, predict_full
from kvmha.policy.disks.pools import PoolUse
from kvmha.policy.values.units import DAY_S, HOUR_S

START = 1_800_000_000


def days_left(hours, added, *, room=100.0, clock=lambda hour: 0, metadata=lambda hour: 0.0):
    """Return the prediction after so many hours in which ``added(hour)`` GB were written, with so many GB left."""
    history = ()
    used = 500.0
    for hour in range(hours + 1):
        used += added(hour)
        use = PoolUse(size=round((used + room) * 1e9), used=round(used * 1e9), metadata_percent=metadata(hour))
        history = add_point(history, use, now=START + hour * HOUR_S + clock(hour))
    seconds = predict_full(history, use)
    return None if seconds is None else seconds / DAY_S


def steady(_hour):
    return 2 / 24


@pytest.mark.parametrize("days", [3, 5, 12, 45])
@pytest.mark.parametrize("added", [steady, lambda hour: 2 * (hour % 24 == 3)], ids=["all day", "each night"])
def test_two_gigabytes_a_day_fill_a_hundred_in_fifty_days(days, added):
    assert days_left(days * 24, added) == pytest.approx(50)


@pytest.mark.parametrize("begin", range(1, 240, 7))
@pytest.mark.parametrize("once", [(40, 40), (-90,)], ids=["a copy of two hours", "a prune"])
def test_what_happens_once_is_no_growth_and_hides_none(begin, once):
    def event(hour):
        return once[hour - begin] if 0 <= hour - begin < len(once) else 0

    assert days_left(240, lambda hour: steady(hour) + event(hour)) == pytest.approx(50)
    assert days_left(240, event) == math.inf


def test_a_weekly_job_is_growth():
    assert 50 <= days_left(28 * 24, lambda hour: 14 * (hour % 168 == 5)) < 65


def test_faster_growth_counts_after_three_days():
    assert days_left(30 * 24, lambda hour: 10 / 24 if hour > 27 * 24 else 0) == pytest.approx(10)


def test_a_guest_that_runs_wild_counts_after_three_hours_also_in_a_new_pool():
    assert days_left(3, lambda hour: 20) == pytest.approx(5 / 24)
    assert days_left(240, lambda hour: 20 * (hour > 237)) == pytest.approx(5 / 24)


@pytest.mark.parametrize("hours", [0, 1, 71, 100])
def test_a_new_pool_is_not_said_to_be_at_rest(hours):
    assert days_left(hours, lambda hour: 0) is None


@pytest.mark.parametrize("jump_s", [-50 * 365 * DAY_S, -DAY_S, -HOUR_S / 2, 3 * HOUR_S, DAY_S, 365 * DAY_S])
@pytest.mark.parametrize("at", [20, 230])
def test_a_clock_that_jumps_changes_nothing(jump_s, at):
    assert days_left(240, steady, clock=lambda hour: jump_s * (hour >= at)) == pytest.approx(50, rel=0.02)


def test_metadata_may_be_full_first_also_after_they_were_extended():
    assert days_left(240, steady, metadata=lambda hour: 50 + hour / 12) == pytest.approx(15)
    assert days_left(240, steady, metadata=lambda hour: 50 + hour / 12 - 30 * (hour > 200)) == pytest.approx(30)


def test_the_room_is_that_of_now():
    assert days_left(240, steady, room=1000) == pytest.approx(500)
    assert days_left(0, steady, room=0) == 0


def test_a_history_has_a_point_for_each_hour_of_a_month():
    history = ()
    for minutes in range(0, 40 * 24 * 60, 20):
        history = add_point(history, PoolUse(size=2, used=1), now=START + minutes * 60)
    assert (len(history), history[-1][0] - history[-2][0]) == (KEPT_POINTS, HOUR_S)
