"""When a standby is well: ages, rehearsals, the pull and the line."""

from __future__ import annotations

import pytest

from kvmha.policy.backups.backup_records import UpkeepRecord
from kvmha.policy.sites import site_status
from kvmha.policy.sites.site import Pull, Rehearsal, Replica, SiteSettings, SiteState
from kvmha.policy.sites.site_switch import Absence, Watch

NOW = 1_800_000_000.0
DAY = 86_400
SETTINGS = SiteSettings(of="demo", password_file="/key")
WEB1 = Replica(
    guest="web1", uuid="u", backup="b", at=NOW - 1300, every_s=900, first_at=NOW - 200 * DAY,
    rehearsal=Rehearsal(at=NOW - 12 * DAY, state="answers", seconds=48),
)  # fmt: skip
PULL = Pull(at=NOW - 60, line_rate=1000)


def judge(*replicas, pull=PULL, settings=SETTINGS):
    state = SiteState(replicas={replica.guest: replica for replica in replicas}, pull=pull)
    return site_status.judge_standby(settings, state, now=NOW)


@pytest.mark.parametrize(
    ("changes", "level", "said"),
    [
        ({}, "well", "1 replica of demo; oldest: web1, 22 min old; oldest rehearsal: 12 days ago"),
        ({"at": NOW - 2100}, "well", "35 min old"),
        ({"at": NOW - 2101}, "bad", "web1: overdue: 36 min old (expected 35 min at most; see"),
        ({"at": NOW - 2500, "change_rate": 500}, "well", "42 min old"),
        ({"at": NOW - 2600, "change_rate": 500}, "bad", "overdue"),
        ({"at": NOW - 3001, "change_rate": 9000}, "bad", "overdue"),
        ({"at": NOW - 16 * 3600, "window": "22:00-06:00"}, "well", "16 hours old"),
        ({"at": NOW - 17 * 3600, "window": "22:00-06:00"}, "bad", "overdue"),
        ({"at": NOW - 30 * DAY, "was_stopped": True}, "well", "30 days old"),
        ({"at": NOW - DAY, "every_s": 0}, "well", "24 hours old"),
        ({"at": NOW - 3 * DAY, "every_s": 0}, "bad", "overdue"),
        ({"at": NOW - 30 * DAY, "removed_at": NOW - 60, "rehearsal": None}, "well", "0 replicas of demo"),
        ({"backup": "", "at": 0.0, "rehearsal": None}, "reduced", "web1: no site replica yet"),
        ({"next_backup": "c"}, "well", "22 min old"),
        ({"failure": "pool fast is full"}, "reduced", "web1: its pull fails: pool fast is full"),
        ({"failure": "full", "obstacle": "no bridge br0"}, "bad", "web1: cannot be started here: no bridge br0"),
        ({"rehearsal": None}, "reduced", "web1: its rehearsal is overdue"),
        ({"rehearsal": None, "first_at": NOW - 89 * DAY}, "well", "1 not rehearsed yet"),
        ({"rehearsal": Rehearsal(at=NOW - 91 * DAY, state="answers")}, "reduced", "its rehearsal is overdue"),
        ({"rehearsal": Rehearsal(at=NOW, state="failed", said="no disk")}, "bad", "its rehearsal failed: no disk"),
        ({"rehearsal": Rehearsal(at=NOW, state="unknown")}, "well", "oldest rehearsal: just now"),
        ({"state": "taking", "switch_failure": "is paused"}, "reduced", "is paused (when that is solved: kvmha site"),
        ({"state": "taking"}, "reduced", "(kvmha site switch web1 continues)"),
        ({"state": "taking", "is_after_loss": True}, "reduced", "(kvmha site switch web1 --lost continues)"),
        ({"state": "returning", "is_after_loss": True}, "reduced", "(kvmha site back web1 continues)"),
        ({"state": "taken", "stage": "started"}, "reduced", "(kvmha site switch web1 continues)"),
        ({"state": "taken", "stage": "served", "failure": "not backed up: full"}, "reduced", "web1: not backed up"),
        (
            {"state": "taken", "stage": "served", "at": 1.0, "failure": "old", "rehearsal": None},
            "well",
            "taken over: web1",
        ),
    ],
)
def test_a_replica_is_judged(changes, level, said):
    point = site_status.make_point(judge(WEB1.replace(**changes)))
    assert (point.level, bool(point.remedy)) == (level, level != "well")
    assert said in point.said


def test_a_clock_that_is_ahead_at_home_makes_no_replica_look_younger():
    assert judge(WEB1, pull=PULL.replace(clock_ahead_s=900)).level == "bad"


def test_a_site_without_replicas_and_a_guest_that_never_came_are_not_well():
    assert judge().level == "reduced"
    status = judge(WEB1, settings=SETTINGS.replace(guests=("web1", "db1")))
    assert site_status.make_point(status).said == "db1: no site replica yet"


def test_a_home_that_does_not_answer_is_a_fault_only_while_a_replica_needs_it():
    pull = PULL.replace(failure="no route")
    assert judge(WEB1, pull=pull).problems == ("the pull fails: no route",)
    taken = judge(WEB1.replace(state="taken", stage="served"), pull=pull)
    assert taken.level == "well"
    assert site_status.format_pull(taken).endswith("since then: no route")


def test_the_repository_of_a_single_machine_is_judged_here_as_nothing_else_does():
    damaged = judge(WEB1, pull=PULL.replace(upkeep=UpkeepRecord(damage="pack 1", failure="damaged")))
    assert (damaged.level, damaged.problems) == ("bad", ("backup.repository is damaged: pack 1",))
    assert judge(WEB1, pull=PULL.replace(upkeep=UpkeepRecord(failure="locked"))).level == "reduced"


def test_the_line_is_too_slow_for_the_sum_of_the_guests_that_are_at_home():
    one = WEB1.replace(change_rate=600)
    other = WEB1.replace(guest="web2", change_rate=600)
    (problem,) = judge(one, other).problems
    assert "too slow" in problem
    assert judge(one, other.replace(state="taken")).problems == ()
    assert judge(one, other, pull=PULL.replace(line_rate=0.0)).problems == ()


def test_at_home_a_guest_is_away_only_once_it_has_stopped():
    settings = SiteSettings(standby="lyon", password_file="/key")
    watch = Watch(home="demo", standby="lyon", answered_at=NOW - 30)
    status = site_status.judge_home(settings, ["web1", "web2"], ["web2", "web4"], now=NOW, watch=watch)
    assert (status.away, status.level) == (("web1",), "reduced")
    assert status.problems == ("web2: should be stopped because lyon has it, but still runs here",)


@pytest.mark.parametrize("watch", [None, Watch(home="demo", standby="paris", answered_at=NOW)])
def test_a_home_that_has_never_asked_its_standby_site_is_not_well(watch):
    status = site_status.judge_home(SiteSettings(standby="lyon", password_file="/key"), [], [], now=NOW, watch=watch)
    assert status.level == "reduced"
    assert "run kvmha site watch" in status.problems[0]


def test_a_guest_at_both_sites_is_not_hidden_by_another_that_has_had_its_name():
    settings = SiteSettings(standby="lyon", password_file="/key")
    twice = Absence(guest="web2", is_twice=True)
    for other in (Absence(guest="web1", is_away=True), Absence(guest="web2")):
        assert site_status.judge_home(settings, ["web2"], ["web1"], now=NOW, absences=[twice, other]).twice == ("web2",)
