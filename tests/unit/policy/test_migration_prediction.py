"""What a move takes: worked out by hand for simple guests, and corrected by the moves before."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvmha.policy.migration_convergence import SCHEDULES, MigrationLimits
from kvmha.policy.migration_prediction import (
    LOST,
    MOVED,
    NONE,
    OVERHEAD_S,
    POST_COPY,
    PRECOPY,
    STAYED,
    THROTTLED,
    PastMigration,
    last_path_speed,
    predict_migration,
)
from tests import policy_invariants


def made(
    *,
    memory=1000.0,
    path=100.0,
    dirty=0.0,
    schedule="default",
    downtime=300,
    post_copy=False,
    past=(),
    limit=100,
    touched=None,
):
    limits = MigrationLimits(downtime_ms=downtime, deadline_s=limit, may_post_copy=post_copy)
    found = predict_migration(
        memory_mib=memory,
        path_mib_s=path,
        dirty_mib_s=dirty,
        schedule=SCHEDULES[schedule],
        limits=limits,
        past=past,
        touched_mib=touched,
    )
    policy_invariants.check_migration_prediction(found)
    return found


def past(**given):
    values = {
        "at": 1.0, "source": "n1", "target": "n2", "result": MOVED, "seconds": 24.0, "memory_mib": 1000.0,
        "speed_mib_s": 100.0, "dirty_mib_s": 0.0, "sent_mib": 1000.0, "schedule": "default", "forecast_s": 12.0,
    }  # fmt: skip
    return PastMigration(**{**values, **given})


def test_an_idle_guest_takes_its_memory_once():
    found = made()
    assert (found.seconds, found.rounds, found.downtime_ms, found.means) == (10.0 + OVERHEAD_S, 1, 0, PRECOPY)


def test_a_guest_that_writes_half_of_what_is_sent_takes_almost_twice_that():
    # 10 + 5 + 2.5 + 1.25 + 0.625 s, and then 31 MiB are left, which is more than the 30 of 300 ms: one more round.
    found = made(dirty=50.0)
    assert found.rounds == 6
    assert found.seconds == pytest.approx(20.0 + OVERHEAD_S, abs=0.2)
    assert found.downtime_ms == pytest.approx(156, abs=1)


def test_a_longer_pause_saves_rounds():
    assert made(dirty=50.0, downtime=2000).rounds < made(dirty=50.0, downtime=100).rounds


@pytest.mark.parametrize("dirty", [100.0, 120.0])
def test_a_guest_that_writes_more_than_is_sent_has_to_be_slowed_down(dirty):
    found = made(dirty=dirty)
    assert (found.means, found.is_converging) == (THROTTLED, False)
    assert made(dirty=dirty, schedule="gentle").means == NONE
    assert made(dirty=dirty, schedule="gentle").seconds == 100.0


def test_where_post_copy_is_allowed_it_ends():
    found = made(dirty=200.0, schedule="postcopy", post_copy=True)
    assert (found.means, found.probability) == (POST_COPY, 0.95)
    assert "migration_mode=hybrid" in made(dirty=200.0).advice[0]


def test_post_copy_is_expected_no_later_than_the_controller_begins_it():
    """Five rounds of ten seconds would be longer than the move may take."""
    found = made(memory=240.0, path=24.0, dirty=48.0, schedule="gentle", post_copy=True, limit=40.0)
    # 40 s, less the 23 that 240 MiB may need over there, are 17; and ten more for the memory.
    assert found.means == POST_COPY
    assert found.plain_s == pytest.approx(17.0 + 10.0 + OVERHEAD_S)


def test_a_guest_of_unknown_habits_is_taken_to_write():
    found = predict_migration(
        memory_mib=1000, path_mib_s=100, dirty_mib_s=None, schedule=SCHEDULES["default"],
        limits=MigrationLimits(downtime_ms=300, deadline_s=100.0),
    )  # fmt: skip
    assert found.seconds == pytest.approx(22.0, abs=0.2)
    assert "(assumed)" in found.chain


def test_moves_that_took_twice_as_long_correct_the_next():
    found = made(past=(past(), past(at=2.0, seconds=25.0), past(at=3.0, seconds=23.0)))
    assert found.seconds == 24.0
    assert "3 similar migrations took 24.0 s" in found.chain


@pytest.mark.parametrize(
    "other",
    [{"dirty_mib_s": 90.0}, {"written_mib_s": 90.0}, {"limit_mib_s": 5.0}, {"schedule": "gentle"},
     {"may_post_copy": True}, {"sent_mib": 0.0}, {"result": LOST}],
    ids=lambda each: next(iter(each)),
)  # fmt: skip
def test_moves_that_were_another_matter_do_not_correct_it(other):
    found = made(past=(past(seconds=90.0, **other),))
    assert "similar migrations" not in found.chain


def test_what_was_measured_before_a_move_counts_more_than_what_was_seen_in_it():
    # QEMU's own number is of a guest that it slows down, or that rewrites the same pages in a long round.
    found = made(dirty=90.0, past=(past(dirty_mib_s=10.0, written_mib_s=88.0),))
    assert found.seconds == 24.0


def test_a_guest_that_uses_more_memory_than_before_takes_longer_by_that_share():
    before = past(touched_mib=250.0, seconds=4.0, sent_mib=200.0)
    assert made(touched=250.0, past=(before,)).seconds == pytest.approx(4.0)
    # Two seconds of the four are beside the copying.
    assert made(touched=500.0, past=(before,)).seconds == pytest.approx(6.0)


def test_memory_that_was_never_used_is_not_sent():
    assert made(touched=100.0).seconds == 1.0 + OVERHEAD_S
    assert made(touched=5000.0).seconds == 10.0 + OVERHEAD_S


def test_what_a_move_takes_beside_the_copying_is_learnt_from_all_moves():
    assert made(past=(past(schedule="gentle", seconds=13.5),)).seconds == pytest.approx(13.5)


def test_a_guest_that_did_not_arrive_in_its_time_is_told_the_time_of_the_next():
    stayed = past(result=STAYED, seconds=48.0, dirty_mib_s=100.0)
    found = made(dirty=100.0, limit=50, past=(stayed,))
    assert found.seconds == 50.0
    # One that broke off for another reason says nothing of the time.
    assert "similar migrations" not in made(dirty=100.0, limit=50, past=(stayed.replace(seconds=3.0),)).chain


def test_guests_that_arrived_change_the_means_that_the_next_is_promised():
    before = tuple(past(at=at, dirty_mib_s=200.0, means=THROTTLED, downtime_ms=120) for at in (1.0, 2.0, 3.0))
    assert made(dirty=200.0, schedule="gentle").means == NONE
    found = made(dirty=200.0, past=before)
    assert (found.means, found.downtime_ms, found.is_converging) == (THROTTLED, 120, False)


@given(
    st.floats(min_value=0.2, max_value=5.0), st.floats(min_value=0, max_value=3.0),
    st.lists(st.floats(min_value=0.85, max_value=1.15), min_size=8, max_size=8),
)  # fmt: skip
def test_from_the_third_move_on_the_forecast_is_right_whatever_the_model_is_off_by(factor, ratio, noise):
    """The truth is the model's first word times a factor, and a load of the machine that nobody foresees."""
    truth = made(dirty=ratio * 100).plain_s * factor
    moves = ()
    for number, each in enumerate(noise):
        found = made(dirty=ratio * 100, past=moves)
        if number >= 2:
            assert abs(found.seconds - truth) <= truth * 0.16
        moves += (past(at=float(number), seconds=truth * each, written_mib_s=ratio * 100),)


def test_a_move_that_was_given_up_makes_the_next_less_likely():
    assert made(past=(past(result=STAYED), past(result=STAYED, at=2.0))).probability < 0.5


def test_the_path_is_as_fast_as_it_was_and_both_ways_count():
    moves = (past(speed_mib_s=50.0), past(source="n2", target="n1", speed_mib_s=70.0), past(target="n3"),
             past(speed_mib_s=60.0), past(result=STAYED, speed_mib_s=1.0))  # fmt: skip
    assert last_path_speed(moves, "n1", "n2", 110.0) == 60.0
    assert last_path_speed(moves, "n2", "n3", 110.0) == 110.0


rates = st.floats(min_value=0, max_value=1e5)


@given(
    st.floats(min_value=1, max_value=1e7), st.floats(min_value=0.1, max_value=1e5), rates | st.none(),
    st.sampled_from(sorted(SCHEDULES)), st.booleans(), st.integers(min_value=1, max_value=100_000),
)  # fmt: skip
def test_every_guest_has_a_forecast(memory, path, dirty, schedule, post_copy, downtime):
    made(memory=memory, path=path, dirty=dirty, schedule=schedule, post_copy=post_copy, downtime=downtime)
