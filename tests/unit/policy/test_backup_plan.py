"""Which node backs up which guest, when, and what is overdue."""

from __future__ import annotations

import calendar
import itertools

import pytest

from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups, GuestBackupSettings
from kvmha.policy.backups.backup_records import (
    ANSWERS,
    FAILED,
    BackupRecord,
    ProofRecord,
    format_record,
    parse_records,
)
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource

HOUR = 3600
DAY = 24 * HOUR
NOW = float(calendar.timegm((2026, 12, 21, 14, 0, 0)))
"""A Monday, 14:00 UTC."""
SETTINGS = BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key")
CLUSTER = ClusterSnapshot(
    is_quorate=True,
    nodes=(Node(name="n1"), Node(name="n2")),
    resources=(
        Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",)),
        Resource(name="web2", agent="a", kind=GUEST, nodes=("n2",)),
        Resource(name="db", agent="a", kind=GUEST, nodes=("n1",)),
    ),
)


def made(age: float, **more: object) -> BackupRecord:
    return BackupRecord(**{"at": NOW - age, "id": "ab12", "node": "n1", **more})


def cluster(settings: BackupSettings = SETTINGS, proofs=None, **backups: BackupRecord) -> ClusterSnapshot:
    """Return the cluster with these last backups; the other guests have one that was made a minute ago."""
    known = {**{guest.name: made(60) for guest in CLUSTER.guests}, **backups}
    return CLUSTER.replace(backups=ClusterBackups(settings=settings, backups=known, proofs=proofs or {}))


def state(
    snapshot: ClusterSnapshot, guest: str = "web1", now: float = NOW, offset: int = 0
) -> backup_plan.GuestBackupState:
    states = backup_plan.judge_backups(snapshot, now=now, utc_offset_s=offset)
    return next(each for each in states if each.guest == guest)


def changed_node(**changes: object) -> ClusterSnapshot:
    return cluster(web1=BackupRecord()).replace(nodes=(Node(name="n1", **changes), Node(name="n2")))


def changed_guest(**changes: object) -> ClusterSnapshot:
    first, *others = CLUSTER.resources
    return cluster(web1=BackupRecord()).replace(resources=(first.replace(**changes), *others))


def test_without_the_section_nothing_is_due_or_judged():
    assert backup_plan.judge_backups(CLUSTER, now=NOW) == ()
    assert backup_plan.choose_due(CLUSTER, "n1", now=NOW) == ()


def test_each_guest_is_backed_up_by_the_node_on_which_it_runs():
    nothing = cluster(web1=BackupRecord(), web2=BackupRecord(), db=BackupRecord())
    assert backup_plan.choose_due(nothing, "n1", now=NOW) == ("db", "web1")
    assert backup_plan.choose_due(nothing, "n2", now=NOW) == ("web2",)
    assert backup_plan.choose_due(nothing, "n3", now=NOW) == ()


def test_one_that_has_failed_comes_last():
    snapshot = cluster(web1=made(40 * HOUR, failed_at=NOW - 20 * HOUR, failure="no answer"), db=made(30 * HOUR))
    assert backup_plan.choose_due(snapshot, "n1", now=NOW) == ("db", "web1")


def test_the_oldest_comes_first():
    snapshot = cluster(web1=made(40 * HOUR), db=made(30 * HOUR))
    assert backup_plan.choose_due(snapshot, "n1", now=NOW) == ("web1", "db")


@pytest.mark.parametrize(
    ("snapshot", "obstacle"),
    [
        pytest.param(changed_node(), "", id="all-is-well"),
        pytest.param(changed_node().replace(is_quorate=False), "no quorum", id="no-quorum"),
        pytest.param(changed_node().replace(is_quorate=None), "no quorum", id="quorum-not-known"),
        pytest.param(changed_node(is_maintenance=True), "n1 is in maintenance", id="node-in-maintenance"),
        pytest.param(
            changed_node().replace(properties={"maintenance-mode": "true"}), "n1 is in maintenance",
            id="cluster-in-maintenance",
        ),
        pytest.param(changed_node(is_standby=True), "n1 is being emptied", id="drained"),
        pytest.param(changed_node(attributes={"shutdown": "1800000000"}), "n1 is being emptied", id="shuts-down"),
        pytest.param(changed_node(attributes={"shutdown": "0"}), "", id="does-not-shut-down"),
        pytest.param(changed_node(is_online=False), "n1 is not online", id="offline"),
        pytest.param(changed_node(is_unclean=True), "n1 is not online", id="lost"),
        pytest.param(changed_guest(nodes=(), pending="Starting"), "the cluster may start it", id="starting"),
        pytest.param(changed_guest(nodes=(), is_managed=False), "the cluster does not manage it", id="unmanaged"),
        pytest.param(changed_guest(nodes=(), disks=("r0",)), "no node can read its disks", id="no replica"),
        pytest.param(changed_guest(pending="Migrating"), "it is migrating", id="moving"),
        pytest.param(changed_guest(pending="Stopping"), "it is stopping", id="stopping"),
        pytest.param(changed_guest(pending="Monitoring"), "", id="first-monitor"),
        pytest.param(changed_guest(nodes=("n1", "n2"), pending="Monitoring"), "it is on several nodes", id="probed"),
        pytest.param(changed_guest(nodes=("n1", "n2")), "it is on several nodes", id="runs-twice"),
    ],
)  # fmt: skip
def test_no_backup_begins_where_the_cluster_has_other_work(snapshot, obstacle):
    judged = state(snapshot)
    assert (judged.node, judged.obstacle) == ("" if obstacle else "n1", obstacle)
    assert (judged.next_at is None) == bool(obstacle)
    assert backup_plan.choose_due(snapshot, "n1", now=NOW) == (() if obstacle else ("web1",))


def test_a_running_backup_is_not_begun_again_and_vanishes_with_its_node():
    running = changed_node(attributes={"kvmha-backup-web1": str(int(NOW - 100))})
    assert state(running).running_since == NOW - 100
    assert backup_plan.choose_due(running, "n1", now=NOW) == ()
    lost = changed_node(attributes={"kvmha-backup-web1": str(int(NOW - 100))}, is_online=False)
    assert state(lost).running_since is None


def test_a_daily_backup_stays_at_its_hour():
    at = NOW
    for _ in range(400):
        due = backup_plan.next_slot(at, DAY, "", 0)
        assert due % DAY == HOUR, "at 01:00"
        assert 0 < due - at <= DAY
        at = due + 290
    assert backup_plan.next_slot(NOW, DAY, "", 2 * HOUR) % DAY == 23 * HOUR, "by the local clock"


def test_weekly_backups_are_made_on_sundays():
    assert backup_plan.next_slot(NOW, 7 * DAY, "", 0) == calendar.timegm((2026, 12, 27, 1, 0, 0))


@pytest.mark.parametrize(
    ("hour", "opens"),
    [pytest.param(14, 22, id="closed"), pytest.param(23, 23, id="open"), pytest.param(3, 3, id="after-midnight"),
     pytest.param(6, 22, id="at-the-end"), pytest.param(22, 22, id="at-the-begin")],
)  # fmt: skip
def test_backups_begin_in_the_window(hour, opens):
    midnight = NOW - 14 * HOUR
    assert backup_plan.next_opening(midnight + hour * HOUR, "22:00-06:00", 0) == midnight + opens * HOUR
    local = backup_plan.next_opening(midnight + (hour - 1) * HOUR, "22:00-06:00", HOUR)
    assert local == midnight + (opens - 1) * HOUR


def test_a_guest_without_a_backup_waits_for_the_window_as_well():
    snapshot = cluster(SETTINGS.replace(window="22:00-06:00"), web1=BackupRecord())
    assert backup_plan.choose_due(snapshot, "n1", now=NOW) == ()
    assert backup_plan.choose_due(snapshot, "n1", now=NOW + 8 * HOUR)[0] == "web1"


@pytest.mark.parametrize(
    ("record", "overdue", "missing"),
    [
        pytest.param(made(60), False, False, id="fresh"),
        pytest.param(made(47 * HOUR), False, False, id="one-was-missed"),
        pytest.param(made(49 * HOUR), True, False, id="older-than-twice-the-interval"),
        pytest.param(made(31 * DAY), True, False, id="a-month"),
        pytest.param(BackupRecord(), False, True, id="none"),
        pytest.param(made(-HOUR), False, True, id="from-the-future"),
        pytest.param(made(-30), False, False, id="by-a-clock-that-is-seconds-ahead"),
        pytest.param(made(49 * HOUR, failed_at=NOW, failure="no answer"), True, False, id="the-last-try-failed"),
    ],
)
def test_a_backup_is_overdue_at_twice_its_interval(record, overdue, missing):
    judged = state(cluster(web1=record))
    assert (judged.is_overdue, judged.is_missing) == (overdue, missing)
    assert judged.is_well == (not overdue and not missing)


def test_the_hours_in_which_the_window_is_closed_make_nothing_overdue():
    often = SETTINGS.replace(every_s=HOUR, window="22:00-06:00")
    assert not state(cluster(often, web1=made(17 * HOUR))).is_overdue
    assert state(cluster(often, web1=made(19 * HOUR))).is_overdue
    assert state(cluster(often.replace(window=""), web1=made(3 * HOUR))).is_overdue


def stopped(record: BackupRecord, unchanged: tuple[str, ...] = (), **changes: object) -> ClusterSnapshot:
    """Return the cluster in which web1 is stopped on purpose."""
    snapshot = changed_guest(**{"nodes": (), "target_role": "Stopped", **changes})
    return snapshot.replace(backups=cluster(web1=record).backups.replace(stopped=("web1",), unchanged=unchanged))


@pytest.mark.parametrize("age", [-60, 0, 60, 300 * HOUR])
def test_a_stop_needs_a_backup_whatever_the_clocks_say(age):
    assert state(stopped(made(age))).is_overdue
    assert backup_plan.choose_due(stopped(made(age)), "n1", now=NOW) == ("web1",)
    assert state(stopped(made(age), ("web1",))).is_well
    assert backup_plan.choose_due(stopped(made(age), ("web1",)), "n1", now=NOW) == ()


def test_a_guest_that_is_to_stop_and_still_runs_keeps_its_interval():
    found = state(stopped(made(60), nodes=("n1",)))
    assert (found.is_well, found.next_at > NOW) == (True, True)


def test_a_guest_that_the_cluster_cannot_start_is_backed_up_at_its_usual_time():
    def down(age):
        return changed_guest(nodes=()).replace(backups=cluster(web1=made(age)).backups)

    assert (state(down(60)).is_well, backup_plan.choose_due(down(60), "n1", now=NOW)) == (True, ())
    assert (state(down(3 * DAY)).is_overdue, backup_plan.choose_due(down(3 * DAY), "n1", now=NOW)) == (True, ("web1",))


def test_the_old_disks_of_a_guest_at_another_site_are_not_backed_up():
    found = state(stopped(made(300 * HOUR), is_at_other_site=True))
    assert (found.is_well, found.node) == (True, "")


def test_after_a_failure_another_node_tries_a_stopped_guest():
    assert [state(stopped(made(60, failed_on=node))).node for node in ("", "n1", "n2")] == ["n1", "n2", "n1"]


def test_a_guest_has_its_own_interval_or_no_backups():
    settings = SETTINGS.replace(
        guests={"web1": GuestBackupSettings(every_s=HOUR), "db": GuestBackupSettings(every_s=0)}
    )
    snapshot = cluster(settings, web1=made(2 * HOUR), db=BackupRecord())
    assert backup_plan.choose_due(snapshot, "n1", now=NOW) == ("web1",)
    assert [each.guest for each in backup_plan.judge_backups(snapshot, now=NOW)] == ["web1", "web2"]
    assert settings.keep_of_guest("web1")["hourly"] == 24
    assert settings.keep_of_guest("web2")["hourly"] == 0
    assert settings.replace(keep={"hourly": 3}).keep_of_guest("web2")["hourly"] == 3


def test_a_failure_is_not_tried_again_at_once():
    failed = cluster(web1=made(30 * HOUR, failed_at=NOW - 60, failure="repository: no answer"))
    assert state(failed).failure == "repository: no answer"
    assert backup_plan.choose_due(failed, "n1", now=NOW) == ()
    assert backup_plan.choose_due(failed, "n1", now=NOW + backup_plan.RETRY_S) == ("web1",)


def test_a_clock_that_jumps_causes_one_more_backup_and_no_lasting_silence():
    ahead = cluster(web1=made(-300 * DAY, failed_at=NOW + 300 * DAY, failure="x"))
    assert backup_plan.choose_due(ahead, "n1", now=NOW) == ("web1",)
    back = NOW - 20 * 365 * DAY
    assert "web1" in backup_plan.choose_due(cluster(), "n1", now=back)
    after = cluster(web1=BackupRecord(at=back, id="x"))
    assert "web1" not in backup_plan.choose_due(after, "n1", now=back + 300)


@pytest.mark.parametrize(
    ("record", "due"),
    [
        pytest.param(BackupRecord(), True, id="never-backed-up"),
        pytest.param(BackupRecord(failed_at=NOW - 60), False, id="and-told-before"),
        pytest.param(made(DAY), False, id="fresh-enough"),
        pytest.param(made(3 * DAY), True, id="overdue"),
        pytest.param(made(3 * DAY, failed_at=NOW - 2 * DAY), True, id="failed-before-it-was-overdue"),
        pytest.param(made(3 * DAY, failed_at=NOW - 60), False, id="overdue-and-told-before"),
    ],
)
def test_people_hear_once_that_a_guest_has_no_fresh_backup(record, due):
    assert backup_plan.is_alert_due(record, 2.0 * DAY, now=NOW) is due


def test_the_repository_knows_better_than_the_cluster():
    known = ClusterBackups(settings=SETTINGS, backups={"a": made(60, failed_at=NOW, failure="x"), "b": made(60)})
    stored = known.with_stored({"a": made(30, id="new"), "c": made(90)}).backups
    assert (stored["a"].id, stored["a"].failure) == ("new", "x")
    assert stored["b"].at == 0.0, "it is no longer there"
    assert stored["c"].at == NOW - 90


def choose_proofs(snapshot):
    return backup_plan.choose_proofs(snapshot.backups, [guest.name for guest in snapshot.guests], now=NOW)


def test_a_guest_without_a_backup_or_outside_of_the_window_is_not_proven():
    assert choose_proofs(cluster(web1=BackupRecord(), web2=BackupRecord())) == ("db",)
    hour = int(NOW % DAY // 3600)
    closed = SETTINGS.replace(window=f"{(hour + 2) % 24:02}:00-{(hour + 3) % 24:02}:00")
    assert choose_proofs(cluster(closed)) == ()


def test_the_longest_unproven_backup_is_proven_first():
    passed = ProofRecord(at=NOW - 40 * DAY, id="x", state=ANSWERS)
    proofs = {"web1": passed, "web2": passed.replace(at=NOW - DAY)}
    assert choose_proofs(cluster(proofs=proofs)) == ("db", "web1")
    failed = {
        name: ProofRecord(at=NOW - DAY, id="ab12", state=FAILED, said="no boot sector") for name in ("db", "web1")
    }
    snapshot = cluster(proofs={**proofs, **failed}, web1=made(60, id="cd34"))
    assert choose_proofs(snapshot) == ("web1",), "only another backup is worth another try"
    assert not state(snapshot, "db").is_well


def test_what_is_written_is_read_back():
    backup = BackupRecord(at=NOW, id="ab12", node="n1", seconds=12.5, is_frozen=True, failed_at=NOW, failure='"é"')
    proof = ProofRecord(at=NOW, id="ab12", state=ANSWERS, seconds=14.0)
    texts = {"kvmha-backup-web1": format_record(backup), "kvmha-proof-web1": format_record(proof)}
    assert all(text.isascii() for text in texts.values())
    assert parse_records(texts) == ({"web1": backup}, {"web1": proof})


@pytest.mark.parametrize(
    "text", ["", "{}", "[]", "null", '{"version":2,"at":1}', '{"version":1,"at":"x"}', '{"version":1,"at":null}']
)
def test_a_record_that_is_none_says_nothing(text):
    assert parse_records({"kvmha-backup-web1": text, "kvmha-proof-web1": text, "other": text}) == ({}, {})


def test_two_nodes_never_choose_one_guest():
    values = (made(60), made(25 * HOUR), BackupRecord())
    places = ((), ("n1",), ("n2",), ("n1", "n2"))
    for record, nodes, is_standby in itertools.product(values, places, (False, True)):
        first, *others = CLUSTER.resources
        snapshot = cluster(web1=record).replace(
            resources=(first.replace(nodes=nodes), *others),
            nodes=(Node(name="n1", is_standby=is_standby), Node(name="n2")),
        )
        chosen = [guest for node in ("n1", "n2") for guest in backup_plan.choose_due(snapshot, node, now=NOW)]
        assert len(chosen) == len(set(chosen))
