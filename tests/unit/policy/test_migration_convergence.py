"""Every course that a move can take ends in time, and never with a longer pause than the guest allows."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvmha.policy.migration_convergence import (
    ABORT,
    LEAVE,
    LOOK_INTERVAL_S,
    POST_COPY,
    RAISE,
    SCHEDULES,
    WAIT,
    MigrationLimits,
    MigrationSample,
    add_sample,
    next_step,
    note_step,
    start_course,
)
from tests import policy_invariants

amounts = st.floats(min_value=0, max_value=1e6)
samples = st.builds(
    MigrationSample,
    at=st.floats(min_value=0, max_value=1e4),
    round=st.integers(min_value=0, max_value=500),
    remaining_mib=amounts,
    processed_mib=amounts,
    speed_mib_s=amounts,
    dirty_mib_s=amounts,
    throttle=st.integers(min_value=0, max_value=99),
    is_post_copy=st.booleans(),
)
limits_of_all_kinds = st.builds(
    MigrationLimits,
    downtime_ms=st.integers(min_value=1, max_value=2_000_000),
    deadline_s=st.floats(min_value=0, max_value=60),
    may_post_copy=st.booleans(),
)


@given(st.sampled_from(sorted(SCHEDULES)), limits_of_all_kinds, st.lists(samples | st.none()), st.booleans())
def test_whatever_libvirt_says_the_pause_keeps_its_limit_and_the_move_its_deadline(name, limits, seen, obeys):
    """None is a look that libvirt did not answer; without ``obeys`` it refuses every step."""
    schedule = SCHEDULES[name]
    course = start_course(SCHEDULES[name], limits)
    at = 0.0
    ended = None
    assert course.downtime_ms <= limits.downtime_ms
    for position in range(1000):
        sample = seen[position] if position < len(seen) else None
        if sample is not None:
            course = add_sample(course, sample.replace(at=at))
        step = next_step(course, schedule, limits, at=at)
        policy_invariants.check_migration_convergence(step, course, limits, at=at)
        if step.act in (ABORT, LEAVE):
            ended = step.act
            break
        course = note_step(course, step) if obeys else course
        at += LOOK_INTERVAL_S
    assert ended is not None, "it goes on for ever"
    assert at <= max(limits.deadline_s, 0.0)
    assert (ended == LEAVE) == course.is_post_copy


class Guest:
    """A guest that writes at a steady rate into part of its memory, on a path of a steady speed; TCG knows no pause."""

    def __init__(self, *, memory=256.0, dirty=0.0, hot=None, speed=100.0, silent_from=1e9):
        self.memory = memory
        self.dirty = dirty
        self.hot = hot or memory
        self.speed = speed
        self.silent_from = silent_from

    def move(self, name, *, downtime_ms=300, deadline_s=100.0, may_post_copy=False):
        """Return how it ended, when, and the downtimes that were allowed in turn."""
        schedule = SCHEDULES[name]
        limits = MigrationLimits(downtime_ms=downtime_ms, deadline_s=deadline_s, may_post_copy=may_post_copy)
        course = start_course(schedule, limits)
        at = 0.0
        number = 1
        left = self.memory
        sent = 0.0
        allowed = [course.downtime_ms]
        written = 0.0
        while True:
            moved = 0.0 if at >= self.silent_from else min(left, self.speed * LOOK_INTERVAL_S)
            left = left - moved
            sent = sent + moved
            written = min(written + self.dirty * LOOK_INTERVAL_S, self.hot)
            at += LOOK_INTERVAL_S
            if left <= 0:
                number = number + 1
                left = written
                written = 0.0
                if course.is_post_copy or left <= self.speed * course.downtime_ms / 1000:
                    return "over", at, allowed
            sample = MigrationSample(
                at=at, round=number, remaining_mib=left, processed_mib=sent, speed_mib_s=self.speed,
                dirty_mib_s=self.dirty,
            )  # fmt: skip
            course = add_sample(course, sample)
            step = next_step(course, schedule, limits, at=at)
            course = note_step(course, step)
            if step.act == RAISE:
                allowed.append(step.downtime_ms)
            if step.act == POST_COPY:
                written = 0.0
                self.dirty = 0.0
            if step.act in (ABORT, LEAVE):
                return step.reason, at, allowed


@pytest.mark.parametrize("name", sorted(SCHEDULES))
def test_an_idle_guest_goes_over_without_being_pushed(name):
    how, at, allowed = Guest().move(name)
    assert (how, len(allowed)) == ("over", 1)
    assert at < 4.0


def test_a_guest_that_needs_its_whole_pause_gets_it():
    # 50 MiB are written anew all the time: at 100 MiB/s that is half a second.
    how, _, allowed = Guest(dirty=300.0, hot=50.0).move("default", downtime_ms=600)
    assert (how, allowed[-1]) == ("over", 600)
    assert allowed == sorted(allowed)


@pytest.mark.parametrize("name", ["gentle", "default", "postcopy"])
def test_a_guest_that_never_fits_stays_at_the_deadline(name):
    how, at, allowed = Guest(dirty=300.0).move(name, deadline_s=60.0)
    assert "had not finished after" in how
    assert 55.0 < at <= 60.0
    assert max(allowed) == 300


def test_a_hopeless_move_is_given_up_early_by_the_impatient():
    at = Guest(dirty=300.0).move("impatient", deadline_s=3000.0)[1]
    assert at == 3000.0 - LOOK_INTERVAL_S, "QEMU can still slow the guest down more"
    schedule = SCHEDULES["impatient"]
    limits = MigrationLimits(downtime_ms=300, deadline_s=3000.0)
    course = start_course(schedule, limits)
    for number in range(1, 20):
        course = add_sample(
            course,
            MigrationSample(
                at=number, round=number, remaining_mib=200, processed_mib=number * 200, speed_mib_s=100, throttle=99
            ),
        )
    assert next_step(course, schedule, limits, at=20.0).act == ABORT


@pytest.mark.parametrize("name", sorted(SCHEDULES))
def test_where_post_copy_is_allowed_even_the_worst_guest_goes_over(name):
    assert Guest(dirty=300.0).move(name, may_post_copy=True)[0] == "over"


@pytest.mark.parametrize("dirty", [24.0, 48.0])
@pytest.mark.parametrize("name", sorted(SCHEDULES))
def test_a_guest_whose_rounds_are_long_goes_over_before_it_is_too_late(name, dirty):
    """Seen in the lab: 24 MiB/s, 96 MiB written again and again, a timeout of 45 s. The one stall that there was time
    for was not enough for post-copy, and the move was given up.
    """
    how, at, _ = Guest(memory=230.0, dirty=dirty, hot=96.0, speed=24.0).move(name, deadline_s=31.5, may_post_copy=True)
    assert how == "over", at


def test_a_guest_that_is_about_to_arrive_by_itself_is_not_sent_over_early():
    guest = Guest(memory=2300.0, dirty=10.0, hot=96.0, speed=24.0)
    schedule = SCHEDULES["default"]
    limits = MigrationLimits(downtime_ms=300, deadline_s=160.0, may_post_copy=True)
    assert guest.move("default", deadline_s=limits.deadline_s, may_post_copy=True)[0] == "over"
    assert guest.dirty == 10.0, "it never ran over there while its memory was here"
    assert schedule.post_copy_after * limits.deadline_s > 2300.0 / 24.0


def test_no_post_copy_begins_that_has_no_time_to_end():
    # What is left takes 25.6 s as a stream, and there are less than 20.
    how, _, _ = Guest(dirty=30.0, speed=10.0).move("postcopy", may_post_copy=True, deadline_s=45.0)
    assert "had not finished" in how


@pytest.mark.parametrize(("name", "seconds"), [("default", 120.0), ("impatient", 10.0)])
def test_a_path_on_which_nothing_moves_is_given_up(name, seconds):
    how, at, _ = Guest(speed=20.0, silent_from=5.0).move(name, deadline_s=300.0)
    assert how == f"nothing was sent for {seconds:.0f} s"
    assert at == pytest.approx(5.0 + seconds, abs=2 * LOOK_INTERVAL_S)


def test_a_move_that_is_silent_for_a_minute_and_goes_on_is_not_given_up():
    """As a guest on DRBD was, on nodes with one slow processor: nothing was sent for more than thirty seconds."""
    schedule = SCHEDULES["default"]
    limits = MigrationLimits(downtime_ms=300, deadline_s=300.0)
    course = start_course(schedule, limits)
    for at in range(10, 71, 10):
        sample = MigrationSample(
            at=float(at), round=1, remaining_mib=20.0, processed_mib=200.0, speed_mib_s=4.0, dirty_mib_s=1.0
        )
        course = add_sample(course, sample)
        assert next_step(course, schedule, limits, at=float(at)).act == WAIT
    assert course.heard_at == 10.0


def test_a_guest_that_runs_over_there_is_waited_for_and_never_called_back():
    limits = MigrationLimits(downtime_ms=300, deadline_s=10.0, may_post_copy=True)
    course = start_course(SCHEDULES["postcopy"], limits).replace(is_post_copy=True)
    acts = [next_step(course, SCHEDULES["postcopy"], limits, at=at).act for at in (1.0, 9.0, 9.5, 30.0)]
    assert acts == [WAIT, WAIT, LEAVE, LEAVE]
