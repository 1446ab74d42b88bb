"""How long a synchronisation will take."""

from __future__ import annotations

from kvmha.policy.drbd.resync_progress import ResyncSample, keep_recent, measure_resync


def test_speed_and_time_come_from_what_moved_of_late():
    samples = ()
    for at, left in ((0.0, 1000.0), (5.0, 900.0), (15.0, 400.0)):
        samples = keep_recent(samples, ResyncSample(at=at, remaining_kib=left))
    found = measure_resync(samples, total_kib=1600.0)
    assert (found.speed_kib, found.seconds_left, found.done_percent) == (50.0, 8.0, 75.0)


def test_nothing_is_foretold_from_one_look_or_while_nothing_moves():
    one = keep_recent((), ResyncSample(at=0.0, remaining_kib=100.0))
    assert measure_resync(one, total_kib=None).seconds_left is None
    stuck = keep_recent(one, ResyncSample(at=3.0, remaining_kib=100.0))
    found = measure_resync(stuck, total_kib=None)
    assert (found.speed_kib, found.seconds_left, found.done_percent) == (None, None, None)


def test_new_changes_during_a_synchronisation_make_no_negative_speed():
    samples = keep_recent(
        keep_recent((), ResyncSample(at=0.0, remaining_kib=100.0)), ResyncSample(at=1.0, remaining_kib=150.0)
    )
    assert measure_resync(samples, total_kib=200.0).speed_kib is None
