"""The report of a day, from the lines that Pacemaker writes to the journals. Times are seconds from its beginning."""

from __future__ import annotations

import json
import random
from pathlib import Path

import pytest

from kvmha.actions.command_frame import tasks
from kvmha.actions.command_frame.tasks import Task
from kvmha.cluster.downtime.outage_list import Outage
from kvmha.features.report import node_records, page
from kvmha.features.report.node_records import DrillSummary, RecordsRequest
from kvmha.features.report.period_report import make_report
from kvmha.host import CommandError, dates
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, Resource
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import comparisons
from kvmha.tools.systemd import run_log
from tests.fakes import FakeHost

RECORDED = Path(__file__).parents[3] / "contract/recorded/pacemaker-2.1.5/incident"

ZERO = 1_797_800_000
DAY = 86_400
LONG_AGO = -30 * DAY

NODES = (Node(name="n1"), Node(name="n2"))
DETECTION_S = action_times.time_to_detect_loss(ClusterSnapshot(nodes=NODES)).usual_s

CIB = "<cib><configuration><crm_config/><nodes/><resources>{}</resources><constraints/></configuration></cib>"

FENCED = "Operation 'reboot' targeting n1 by n2 for pacemaker-controld.686@n2: OK (complete)"


def read_node(node, lines=(), boots=((LONG_AGO, DAY),), own_tasks=(), journal=""):
    """Return the records of a node. A line is a time and a text; "start ok" stands for that result of web1."""
    entries = []
    for at, text in lines:
        operation, _, result = text.partition(" ")
        message = text if text[0].isupper() else f"Result of {operation} operation for web1 on {node}: {result}"
        fields = {"MESSAGE": f" notice: {message}", "SYSLOG_IDENTIFIER": "pacemaker-controld"}
        entries.append(json.dumps({**fields, "__REALTIME_TIMESTAMP": str((ZERO + at) * 10**6)}))
    host = FakeHost()
    # The journal has whole seconds, of which the last has begun.
    times = (f"{dates.format_utc(ZERO + a)} UTC Mon {dates.format_utc(ZERO + b - 1)} UTC" for a, b in boots)
    host.commands[run_log.BOOTS_ARGV] = "\n".join(f"0 5ec965c7 Mon {each}" for each in times)
    host.commands[run_log.RESULTS_ARGV] = "\n".join(reversed(entries or journal.splitlines()))
    return node_records.read_own(host, RecordsRequest(since=ZERO)).replace(tasks=tuple(own_tasks))


def task(verb, at, seconds=10, guest="web1", **more):
    fields = {"user": "anna", "result": tasks.DONE, "details": "", "guests": (guest,) if guest else (), **more}
    return Task(id="1", verb=verb, node="n1", pid=1, started_at=ZERO + at, ended_at=ZERO + at + seconds, **fields)


def report_on(records, on="n1", measured=(), resources="", backups=None, edit=None, **fields):
    guest = Resource(**{"name": "web1", "agent": "x", "kind": "guest", "nodes": (on,) if on else (), **fields})
    snapshot = ClusterSnapshot(at=ZERO + DAY, cluster="demo", nodes=NODES, resources=(guest,), backups=backups)
    root = cib.load(CIB.format(resources)).root
    if edit is not None:
        edit(root)
    return make_report(snapshot, cib.read_records(root), records, measured, since=ZERO, until=ZERO + DAY)


def trace(first, second=(), *, own_tasks=(), boots=((LONG_AGO, DAY),), **more):
    """Return web1's figures by the lines of n1 and n2; None is a node that does not answer."""
    records = {} if first is None else {"n1": read_node("n1", first, boots, own_tasks)}
    records |= {} if second is None else {"n2": read_node("n2", second)}
    return report_on(records, **more).guests[0]


def times(guest):
    """Return the seconds away, stopped, and without records."""
    assert guest.running_s + guest.outage_s + guest.planned_s + guest.unknown_s == pytest.approx(DAY, abs=0.3)
    return guest.outage_s, guest.planned_s, guest.unknown_s


RUNS = (-DAY, "start ok")
LOSS = [(1000, "Node n1 state is now lost"), (1010, FENCED)]


@pytest.mark.parametrize("lines", [[RUNS], []], ids=["its start is known", "the journal has lost its start"])
def test_a_guest_that_ran_all_day_has_100_per_cent(lines):
    guest = trace(lines)
    assert (guest.availability, guest.outages, times(guest)) == (100, (), (0, 0, 0))


@pytest.mark.parametrize("ahead_s", [-2, 0, 2])
def test_a_migration_is_no_gap_whichever_clock_is_ahead(ahead_s):
    guest = trace([RUNS, (100, "migrate_to ok"), (101, "stop ok")], [(100 + ahead_s, "migrate_from OK")], on="n2")
    assert (guest.availability, times(guest)) == (100, (0, 0, 0))


def test_a_planned_stop_is_no_outage():
    guest = trace([RUNS, (100, "stop ok"), (700, "start ok")])
    assert (guest.availability, guest.outages, times(guest)) == (100, (), (0, 600, 0))


def test_a_guest_that_was_stopped_all_day_has_no_availability():
    guest = trace([RUNS, (-500, "stop ok")], on="", target_role="Stopped")
    assert (guest.availability, times(guest)) == (None, (0, DAY, 0))


def test_a_guest_that_ends_while_it_is_being_stopped_has_not_failed():
    lines = [RUNS, (105, "monitor not running"), (106, "stop ok"), (705, "start ok")]
    assert times(trace(lines, own_tasks=[task("guest stop", 100)])) == (0, 600, 0)


def test_a_crash_lasts_through_failed_starts_and_keeps_the_agents_reason():
    lines = [
        RUNS,
        (100, "monitor not running (web1 has ended: crashed (panic))"),
        (101, "stop ok"),
        (102, "start error"),
    ]
    guest = trace([*lines, (103, "stop ok")], [(190, "start ok")], on="n2")
    assert (guest.availability, times(guest)) == (99.895, (90, 0, 0))
    assert [each.cause for each in guest.outages] == ["monitor of web1 failed on n1: web1 has ended: crashed (panic)"]


def test_the_shortest_outage_is_not_rounded_away():
    measured = [Outage(guest="web1", began_at=ZERO + 5, seconds=0.1, ended_by="service", cause="drill x", drill="x")]
    assert trace([RUNS], measured=measured).availability == 99.999


def test_a_failover_lasts_from_the_fault_until_the_service_answers():
    began_at = ZERO + 1000 - DETECTION_S
    measured = [Outage(guest="web1", began_at=began_at, seconds=444, ended_by="service", cause="n1 was fenced")]
    boots = ((LONG_AGO, 900), (1200, DAY))
    guest = trace(
        [RUNS, (1300, "probe not running")], [*LOSS, (1020, "start ok")], boots=boots, measured=measured, on="n2"
    )
    assert (guest.outages, times(guest)) == (tuple(measured), (444, 0, 0))


def test_the_recorded_power_cut_is_found_in_the_journals_alone():
    records = {
        "n1": read_node("n1", journal=(RECORDED / "power-cut-n1.json").read_text()),
        "n2": read_node("n2", [(0, "Result of start operation for web2 on n2: ok")]),
        "n3": read_node("n3", journal=(RECORDED / "power-cut-n3.json").read_text()),
    }
    (outage,) = report_on(records, on="n3", name="web2").guests[0].outages
    assert (outage.cause, outage.ended_by) == ("n2 was fenced", "start")
    assert outage.seconds - DETECTION_S == pytest.approx(51.6, abs=1)


def test_a_power_failure_of_all_nodes_is_an_outage_although_nobody_was_fenced():
    guest = trace([RUNS, (4000, "probe not running"), (4100, "start ok")], boots=((LONG_AGO, 100), (3900, DAY)))
    assert times(guest) == (4000, 0, 0)
    assert guest.outages[0].cause.startswith("n1 went off")


@pytest.mark.parametrize(
    ("trouble", "cause"),
    [
        ("Quorum lost", "n1 had no quorum"),
        ("migrate_to Timed Out after 2m", "migrate_to of web1 failed on n1: Timed Out after 2m"),
        ("Result of monitor operation for nfs on n1: error", "monitor of nfs failed on n1: error"),
    ],
)
def test_a_stop_for_a_trouble_is_an_outage(trouble, cause):
    guest = trace([RUNS, (90, trouble), (100, "stop ok"), (160, "start ok")], requires=("nfs",))
    assert ([each.cause for each in guest.outages], times(guest)) == ([cause], (60, 0, 0))


def test_a_persons_stop_soon_after_a_fencing_is_planned():
    lines = [RUNS, (50, FENCED.replace("targeting n1", "targeting n2")), (105, "stop ok"), (165, "start ok")]
    assert times(trace(lines)) == (60, 0, 0)
    assert times(trace(lines, own_tasks=[task("snapshot restore", 100)])) == (0, 60, 0)


@pytest.mark.parametrize("degraded", ["OCF_DEGRADED", "Service is active but might fail soon"])
@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("web1 is paused: its storage is full", (60, 0, 0)),
        ("web1 is paused by an administrator", (0, 60, 0)),
        ("web1: the guest agent does not answer", (0, 0, 0)),
    ],
)
def test_a_guest_that_stands_still_is_not_available(degraded, reason, expected):
    assert times(trace([RUNS, (100, f"monitor {degraded} ({reason})"), (160, "monitor ok")])) == expected


def test_an_outage_from_before_the_period_counts_with_its_part_and_goes_on():
    guest = trace([RUNS, (-100, "monitor error"), *((at, "start error") for at in range(-90, -10))], on="")
    assert (guest.availability, times(guest), guest.outages[0].ended_by) == (0, (DAY, 0, 0), "not yet")


def test_an_outage_ends_when_a_person_stops_the_guest():
    guest = trace([RUNS, (100, "monitor error")], own_tasks=[task("guest stop", 190)], on="", target_role="Stopped")
    assert times(guest) == (100, DAY - 200, 0)


def test_a_stopped_guest_that_should_run_is_away():
    guest = trace([RUNS, (100, "stop ok")], on="")
    assert (times(guest), guest.is_away) == ((0, 0, DAY - 100), True), "since when it should run is unknown"
    guest = trace([RUNS, (100, "stop ok")], on="", own_tasks=[task("guest start", 700, result="failed")])
    assert (times(guest), guest.outages[0].ended_by) == ((DAY - 700, 600, 0), "not yet")


# ---------------------------------------------------------------- without records


@pytest.mark.parametrize(
    ("arguments", "unknown_s"),
    [
        ({"first": None}, DAY),
        ({"first": [], "boots": ((600, DAY),)}, 600),
        ({"first": [], "boots": ()}, DAY),
        ({"first": [(590, "probe not running"), (600, "start ok")]}, 600),
        ({"first": [RUNS, (50, "stop ok"), (600, "start ok")], "own_tasks": [task("guest remove", 45)]}, 600),
        ({"first": [RUNS, (100, "migrate_to ok"), (101, "stop ok"), (700, "migrate_from ok")], "second": None}, 600),
        ({"first": [RUNS, (100, "stop ok"), (7300, "start ok")], "second": None}, 7200),
        ({"first": [RUNS, (500, "probe not running"), (600, "start ok")]}, 600),
    ],
    ids=["silent", "young journal", "no journal", "new", "name reused", "was there", "may have been", "ended unseen"],
)
def test_a_time_without_records_is_never_100_per_cent(arguments, unknown_s):
    guest = trace(**arguments)
    assert (guest.availability, times(guest)) == (None, (0, 0, unknown_s))


def test_a_silent_node_takes_nothing_from_a_guest_that_ran_elsewhere():
    assert trace([RUNS], None).availability == 100


def test_a_failure_is_told_although_the_guest_may_have_gone_on_at_a_silent_node():
    guest = trace([RUNS, (100, "monitor error"), (101, "stop ok")], None, on="n2")
    assert [(each.seconds, each.ended_by) for each in guest.outages] == [(0, "unseen")]
    assert (guest.recorded_availability, times(guest)) == (99.999, (0, 0, DAY - 100))


def test_no_guest_runs_on_a_silent_node_that_is_off():
    assert times(trace(None, [*LOSS, (2000, "start error")], on="")) == (DAY - 2000, 0, 2000)


def test_a_pacemaker_that_logs_no_results_gives_no_records():
    host = FakeHost()
    host.files["/etc/default/pacemaker"] = b'# PCMK_logpriority=error\nPCMK_logfacility="none"\n'
    with pytest.raises(CommandError, match='PCMK_logfacility="none" keeps'):
        node_records.read_own(host, RecordsRequest(since=0))


def test_a_journal_that_is_too_long_is_read_in_pages_and_begins_where_they_end(monkeypatch):
    monkeypatch.setattr(run_log, "PAGE_LINES", 1)
    monkeypatch.setattr(run_log, "MAX_LINES", 2)
    host = FakeHost()
    host.commands[run_log.BOOTS_ARGV] = "0 5ec965c7 Thu 1970-01-01 00:00:00 UTC Thu 1970-01-01 01:00:00 UTC"
    for after, at in (((), 900), (("--after-cursor=900",), 600)):
        line = {"MESSAGE": "Result of start operation for web1 on n1: ok", "__REALTIME_TIMESTAMP": at * 10**6}
        host.commands[(*run_log.RESULTS_ARGV, *after)] = json.dumps({**line, "__CURSOR": at})
    records = node_records.read_own(host, RecordsRequest(since=0))
    assert ([event.at for event in records.events], records.boots[0].since) == ([600, 900], 600)


def test_any_lines_add_up_to_the_period():
    chance = random.Random(1)
    results = [f"{name} {result}" for name in ("start", "stop", "monitor", "probe") for result in ("ok", "not running")]
    results += ["migrate_to ok", "migrate_from ok", "Quorum lost", "Node n2 state is now lost", FENCED]
    for _ in range(100):
        first, second = (
            sorted((chance.randrange(-99, 99) * 800, chance.choice(results)) for _ in range(9)) for _ in "12"
        )
        guest = trace(first, chance.choice([second, None]), on=chance.choice(["n1", "n2", ""]))
        assert min(times(guest)) >= 0
        assert guest.availability != 100 or not (guest.outage_s or guest.unknown_s)


# ---------------------------------------------------------------- for people


@pytest.fixture
def bad_day():
    """A crash, a failed backup, replicas that differ and a broken drill; n2 is silent, and the journal is young."""
    own_tasks = [task("backup run", at, user="timer", result=result) for at, result in ((9, "failed"), (99, "done"))]
    lines = [(3700, "monitor error (<b>\x1b[2J)"), (3790, "start ok")]
    drill = DrillSummary(
        id="1", drill="power-cut", target="n2", at=ZERO, seconds=9, result="broken", message="ran twice", recovery_s=4
    )
    records = {"n1": read_node("n1", lines, ((3600, DAY),), own_tasks).replace(drills=(drill,))}
    settings = BackupSettings(repository="/srv", password_file="/key")
    report = report_on(
        records,
        limit_s=60,
        backups=ClusterBackups(settings=settings, backups={"web1": BackupRecord(at=ZERO + 99, id="a")}),
        resources='<primitive id="r" class="ocf" type="DRBD"><instance_attributes id="a">'
        '<nvpair id="b" name="drbd_resource" value="r0"/></instance_attributes></primitive>',
        edit=lambda root: comparisons.write(root, "r0", ReplicaComparison(at=ZERO + 5, differs_kib=4096)),
    )
    return report.replace(node="n1", unreached={"n2": "no route"})


def test_the_first_line_has_all_that_is_wrong(bad_day):
    assert page.summarize(bad_day).split("; ") == [
        "1 guest had 1 outage", "1 outage over the limit", "1 guest with gaps in the records", "1 backup failed",
        "1 disk in doubt", "1 drill not passed", "no records from n2",
    ]  # fmt: skip
    assert page.summarize(report_on({name: read_node(name) for name in ("n1", "n2")})) == "no outage"
    assert page.summarize(report_on({"n2": read_node("n2")})).startswith("no outage is recorded; ")


def test_text_and_page_say_the_same_and_foreign_words_stay_text(bad_day):
    text, html = page.render_text(bad_day), page.render_html(bad_day)
    for words in (
        "99.891 % of 23 h",
        "90.0 s until it runs",
        "1 made, 1 failed.",
        "differ by 4.0 MiB",
        "broken: ran twice",
    ):
        assert words in text
        assert words in html
    assert "\x1b" not in text + html
    assert "&lt;b&gt;" in html


def test_the_text_of_many_guests_has_only_those_that_need_a_look(bad_day):
    (well,) = report_on({name: read_node(name) for name in ("n1", "n2")}).guests
    report = bad_day.replace(guests=(*(well.replace(name=f"vm{number}") for number in range(299)), *bad_day.guests))
    assert "and 299 guests ran all the time" in page.render_text(report)
    assert len(page.render_text(report).splitlines()) < 35
    assert '<td>vm298</td><td class="n">100 %</td>' in page.render_html(report)
