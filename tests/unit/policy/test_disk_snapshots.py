"""When a snapshot is due, and which ones go."""

from __future__ import annotations

from kvmha.policy.backups.disk_snapshots import (
    BACKUP,
    MANUAL,
    TIMER,
    UNDO,
    UNDO_KEPT_S,
    DiskSnapshot,
    choose_expired,
    choose_expired_undos,
    is_due,
    order_for_removal,
)

NOW = 1_800_000_000


def made(age, kind=TIMER, guest="web1", *, is_complete=True):
    return DiskSnapshot(id=str(age), guest=guest, at=NOW - age, kind=kind, disks={}, is_complete=is_complete)


def test_one_is_due_in_each_interval():
    assert not is_due([made(0)], "web1", 1800, now=NOW + 1799)
    assert is_due([made(0)], "web1", 1800, now=NOW + 1800)


def test_only_a_complete_one_of_the_timer_counts():
    others = [made(0, MANUAL), made(0, guest="db1"), made(0, is_complete=False), made(-86_400)]
    assert is_due(others, "web1", 1800, now=NOW)


def test_each_guest_keeps_its_newest_and_all_that_people_made():
    snapshots = [made(3), made(1), made(2), made(4, MANUAL), made(5, BACKUP), made(6, guest="db1")]
    assert choose_expired(snapshots, 2, now=NOW) == [made(3)]
    assert choose_expired(snapshots, None, now=NOW) == [made(5, BACKUP)]


def test_one_from_the_future_does_not_push_out_the_new_ones():
    assert choose_expired([made(-86_400), made(1)], 1, now=NOW) == [made(-86_400)]


def test_an_incomplete_one_goes_when_nobody_can_be_making_it():
    left = made(3600, MANUAL, is_complete=False)
    assert choose_expired([made(5, is_complete=False), made(9), left], 1, now=NOW) == [left]


def test_the_state_before_a_restore_stays_for_its_time_and_while_it_is_needed():
    old, needed = made(UNDO_KEPT_S + 1, UNDO), made(UNDO_KEPT_S + 2, UNDO)
    snapshots = [old, needed, made(UNDO_KEPT_S - 1, UNDO), made(-9 * UNDO_KEPT_S, UNDO), made(9 * UNDO_KEPT_S, MANUAL)]
    assert choose_expired_undos(snapshots, {needed.id}, now=NOW) == [old]
    assert choose_expired(snapshots, 0, now=NOW) == []


def test_those_of_people_are_the_last_to_make_room():
    assert order_for_removal([made(9, MANUAL), made(1), made(2, BACKUP)]) == [made(2, BACKUP), made(1), made(9, MANUAL)]
