"""Which backups are kept, which are another cluster's, and which look wrong."""

from __future__ import annotations

import calendar
import random
import time

import pytest

from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.retention import choose_outdated
from kvmha.policy.backups.stored_backups import Backup, find_foreign
from kvmha.policy.backups.unusual_backups import find_usual
from kvmha.policy.values.units import DAY_S

SETTINGS = BackupSettings(
    repository="", password_file="", keep={"daily": 7, "weekly": 5, "monthly": 12}, window="22:00-06:00"
)
MIB = 1 << 20


def backup(at, **fields):
    name, at = (
        (at, calendar.timegm(time.strptime(f"2026-{at}", "%Y-%m-%d %H:%M"))) if isinstance(at, str) else (str(at), at)
    )
    return Backup(id=name, guest="web1", uuid="", at=at, is_frozen=True, checkpoint="", disks={}, **fields)


def outdated(backups, settings=SETTINGS, later_s=0):
    return [
        each.id for each in choose_outdated(backups, settings, now=backups[-1].at + later_s, local_time=time.gmtime)
    ]


NIGHTS = (
    backup("12-22 22:00"), backup("12-24 00:10"), backup("12-24 22:00"), backup("12-25 10:00", is_by_hand=True),
    backup("12-25 22:00"), backup("12-25 23:00"), backup("12-29 22:00"),
)  # fmt: skip


def test_each_night_keeps_its_backup_and_one_by_hand_displaces_none():
    assert outdated(NIGHTS[:-1], later_s=100 * DAY_S) == []
    assert outdated(NIGHTS) == ["12-25 22:00"]
    assert outdated(NIGHTS, SETTINGS.replace(keep_by_hand=0)) == ["12-24 22:00", "12-25 22:00"]
    assert outdated(NIGHTS, SETTINGS.replace(keep={"daily": 0})) == []


@pytest.mark.parametrize("behind_s", [7200, 14 * DAY_S, 3650 * DAY_S])
def test_a_backup_by_a_clock_that_was_behind_is_not_old_and_displaces_none(behind_s):
    settings = SETTINGS.replace(keep={"daily": 7}, window="")
    days = [backup(1.8e9 + day * DAY_S) for day in range(7)]
    wrong = [backup(days[-1].at + seconds - behind_s) for seconds in (600, 1200)]
    assert outdated([*days, *wrong, backup(days[-1].at + 1800)], settings) == []


@pytest.mark.parametrize("seed", range(20))
def test_a_removal_now_and_then_keeps_what_one_at_the_end_would(seed):
    chance = random.Random(seed)
    at = 1.8e9
    made = []
    left = []
    for _ in range(200):
        at += chance.choice((600, 3600, DAY_S, 9 * DAY_S))
        made.append(backup(at, is_protected=chance.random() < 0.02))
        left.append(made[-1])
        gone = outdated(left) if chance.random() < 0.2 else ()
        left = [each for each in left if each.id not in gone]
    kept = {each.id for each in made} - set(outdated(made))
    assert kept == {each.id for each in left} - set(outdated(left))
    assert {each.id for each in made if each.is_protected or each.at >= at - 3 * DAY_S} <= kept
    assert 12 <= len(kept) < 60


OURS, THEIRS = ({"version": 2, "cluster": name} for name in ("ours", "theirs"))


@pytest.mark.parametrize(
    ("backups", "recorded_at", "foreign"),
    [
        pytest.param([], 0, None, id="first"),
        pytest.param([backup(10, **THEIRS)], 0, "10", id="new-cluster"),
        pytest.param([backup(10)], 0, "10", id="new-cluster-and-old-format"),
        pytest.param([backup(10, **THEIRS), backup(20, **OURS)], 20, None, id="told"),
        pytest.param([backup(10, **OURS), backup(20, **THEIRS)], 10, "20", id="two-clusters"),
        pytest.param([backup(10, **OURS), backup(20, **OURS)], 10, None, id="the-record-was-lost"),
        pytest.param([backup(at, **OURS) for at in (10, 20, 30)], 10, "30", id="an-old-configuration"),
        pytest.param([backup(99, **OURS), backup(20, **OURS), backup(30, **OURS)], 30, None, id="a-wrong-clock"),
        pytest.param([backup(10), backup(20)], 10, None, id="a-failed-run-of-the-old-format"),
    ],
)
def test_backups_that_the_cluster_does_not_know_are_foreign(backups, recorded_at, foreign):
    found = find_foreign(backups, BackupRecord(at=recorded_at), "ours")
    assert (found and found.id) == foreign


@pytest.mark.parametrize(
    ("earlier_mib", "stored_mib", "data_mib", "usual_mib"),
    [
        ([], 4000, 4000, None), ([4000], 4000, 4000, None), ([4000, 20], 3000, 4000, 20), ([20] * 9, 600, 4000, None),
        ([900] * 9, 3000, 4000, None), ([100] * 9, 6000, 1 << 20, 100),
    ],
)  # fmt: skip
def test_a_backup_is_unusual_if_it_stores_many_times_more_and_much(earlier_mib, stored_mib, data_mib, usual_mib):
    earlier = [backup(at, bytes_stored=mib * MIB) for at, mib in enumerate(earlier_mib)]
    assert find_usual(earlier, stored_mib * MIB, data_mib * MIB) == (usual_mib and usual_mib * MIB)
