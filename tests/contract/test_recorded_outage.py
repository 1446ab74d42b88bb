"""A node's journal of a power cut, as it was recorded on the node that took the guest over, and what is read in it.

Pacemaker 2.1.5 and our agent, Debian 12, with the fields that ``kvmha rto`` asks for.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from kvmha.cluster.downtime import boot_ends, outage_history
from kvmha.cluster.downtime.outage_history import NodeOutages
from kvmha.cluster.downtime.outage_list import Outage, add_reported
from kvmha.features.drill import evaluation
from kvmha.nodes.access import NodeAccess
from kvmha.policy.protection import GuestProtection
from kvmha.policy.recovery.recovery_objectives import BREAKS, KEEPS, UNKNOWN, MeasuredRecovery, compare_recoveries
from kvmha.store.files import OUTAGES
from kvmha.tools import ssh
from kvmha.tools.systemd import cluster_log
from tests import replies
from tests.fakes import FakeHost

TEXT = (Path(__file__).parent / "recorded/pacemaker-2.1.5/outage.json").read_text()
ENTRIES = [entry for entry in map(cluster_log.parse_event, TEXT.splitlines()) if entry is not None]
LOST_AT = 1795466450.888637


def test_every_phase_is_told_once_at_least_and_in_its_order():
    found = [(each.kind, each.subject) for each in ENTRIES if each.subject in ("n2", "web2")]
    wanted = [
        ("lost", "n2"), ("decided", "n2"), ("fencing asked", "n2"), ("fencing confirmed", "n2"),
        ("start asked", "web2"), ("agent done", "web2"), ("started", "web2"),
    ]  # fmt: skip
    assert [each for each in dict.fromkeys(found) if each in wanted] == wanted


def test_what_a_guest_was_away_for_is_from_the_fault_to_the_end_of_its_start():
    (made,) = outage_history.find_outages(ENTRIES, ["web1", "web2"], detection_s=1.5, now=LOST_AT + 3600)
    assert (made.guest, made.drill, round(made.at, 2)) == ("web2", outage_history.REAL_FAILURE, round(LOST_AT, 2))
    assert made.seconds == pytest.approx(1795466459.217099 - LOST_AT + 1.5, abs=0.01)


def test_the_journals_of_all_nodes_become_one_on_the_clock_of_the_runner():
    host = FakeHost()
    reach = NodeAccess(host, "n1")
    argv = cluster_log.since_argv(LOST_AT, ["web2"])
    late = cluster_log.since_argv(LOST_AT + 5.0, ["web2"])
    host.commands[argv] = TEXT
    host.commands[ssh.argv("n2", *late)] = '{"MESSAGE": "x", "__REALTIME_TIMESTAMP": "1795466456000000"}\nno JSON\n'
    host.commands[ssh.argv("n3", *argv)] = (255, "", "ssh: No route to host")
    found = evaluation.gather_journals(reach, ("n1", "n2", "n3"), {"n2": 5.0}, LOST_AT, ["web2"])
    assert found.entries == tuple(ENTRIES)
    assert len(found.lines) == TEXT.count("\n") + 1
    assert list(found.lines) == sorted(found.lines, key=lambda line: line.at)
    told = found.format_text(LOST_AT).splitlines()
    assert "   -2.55 s  n1 corosync: [KNET  ] link: host: 2 link: 0 is down" in told
    assert "    0.11 s  n2: x" in told, "its clock is five seconds ahead"
    assert len(found.silent) == 0, "a command that fails tells nothing, and is no error of ours"


def without(kind):
    return [each for each in ENTRIES if each.kind != kind]


@pytest.mark.parametrize(
    "entries",
    [
        pytest.param(without(cluster_log.LOST), id="nobody-was-lost"),
        pytest.param(without(cluster_log.FENCING_CONFIRMED), id="nobody-was-fenced"),
        pytest.param(without(cluster_log.AGENT_STARTED), id="it-was-started-elsewhere"),
        pytest.param(
            [each.replace(at=each.at + 5000) if each.kind == cluster_log.AGENT_STARTED else each for each in ENTRIES],
            id="it-was-started-much-later",
        ),
        pytest.param(
            [each.replace(at=each.at - 60) if each.kind == cluster_log.AGENT_STARTED else each for each in ENTRIES],
            id="it-was-started-before",
        ),
    ],
)
def test_what_is_not_a_failure_is_not_measured(entries):
    assert outage_history.find_outages(entries, ["web2"], detection_s=1.5, now=LOST_AT + 3600) == ()


def test_a_second_loss_is_counted_from_itself():
    later = [each.replace(at=each.at + 7200) for each in ENTRIES]
    stopped = [each.replace(at=each.at - 3600) for each in ENTRIES if each.kind == cluster_log.LOST]
    found = outage_history.find_outages([*stopped, *ENTRIES, *later], ["web2"], detection_s=1.5, now=LOST_AT + 3600)
    assert [round(each.seconds, 1) for each in found] == [9.8, 9.8]


class Node(FakeHost):
    text = TEXT

    def wall_clock(self):
        return LOST_AT + 3600

    def run(self, *argv, **options):
        if argv[0] == "journalctl":
            self.commands[argv] = self.text
        return super().run(*argv, **options)


def test_it_is_kept_when_the_journal_has_forgotten_it_and_told_once():
    host = Node()
    first = outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured
    assert [each.guest for each in first] == ["web2"]
    assert outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured == first, (
        "it is read twice and told once"
    )
    host.text = ""
    assert outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured == first
    (asked,) = {argv for argv in host.ran[-1:]}
    since = float(asked[1].partition("@")[2])
    assert 0 < host.wall_clock() - since < 2 * outage_history.MAX_FAILURE_S, "only what is new is read"


@pytest.mark.parametrize("kept", [b"{", b"[]", b'{"outages": [5], "until": 1}'])
def test_what_was_kept_may_be_broken(kept):
    host = Node()
    host.files[OUTAGES.path] = kept
    assert len(outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured) == 1


def test_a_drill_of_another_node_is_that_drills_and_not_a_real_failure():
    real = MeasuredRecovery(guest="web2", seconds=9.8, at=LOST_AT, drill=outage_history.REAL_FAILURE)
    drilled = MeasuredRecovery(guest="web2", seconds=9.1, at=LOST_AT - 1, drill="power-cut")
    told = [NodeOutages(measured=(real,)), NodeOutages(measured=(drilled,), drills=((LOST_AT - 10, LOST_AT + 60),))]
    assert outage_history.merge_outages(told) == (drilled,)
    assert outage_history.merge_outages(told[:1]) == (real,)


def test_other_nodes_are_asked_and_who_is_silent_is_named():
    host = Node()
    words = ("kvmha", "at-node", "rto-outages")
    told = {"measured": [{"guest": "web2", "seconds": 9.8, "at": 5.0, "drill": "hang"}], "drills": [[1, 2]]}
    host.commands[ssh.argv("n2", *words)] = replies.answer(told)
    host.commands[ssh.argv("n3", *words)] = (255, "", "No route to host")
    found, silent = outage_history.gather_remote_outages(NodeAccess(host, "n1"), ["n2", "n3"])
    assert [each.guest for each in found["n2"].measured] == ["web2"]
    assert found["n2"].drills == ((1.0, 2.0),)
    assert "No route to host" in silent["n3"]


def event_at(seconds, by, text):
    return cluster_log.event_of(cluster_log.LogLine(at=LOST_AT + seconds, by=by, text=text))


def restart_of(guest, seconds):
    asked = f" notice: Requesting local execution of stop operation for {guest} on n1"
    started = event_at(seconds + 5, f"VirtualDomain({guest})", f"started {guest}")
    return [event_at(seconds, "pacemaker-controld", asked), started]


def test_a_guest_of_this_node_that_restarts_soon_after_a_fencing_was_not_recovered():
    entries = [*ENTRIES, *restart_of("web1", 600), *restart_of("web2", 700)]
    found = outage_history.find_outages(entries, ["web1", "web2"], detection_s=1.5, now=LOST_AT + 3600)
    assert [(each.guest, round(each.seconds, 1)) for each in found] == [("web2", 9.8)]


def test_a_recovery_whose_first_start_has_failed_lasts_until_the_second():
    entries = [*without(cluster_log.AGENT_STARTED), *restart_of("web2", 100)]
    (found,) = outage_history.find_outages(entries, ["web2"], detection_s=1.5, now=LOST_AT + 3600)
    assert round(found.seconds, 1) == 106.5


def test_a_start_counts_only_for_the_last_fencing_before_it():
    """The guest ran on the node that was lost second, or it would have been started after the first loss."""
    first = [each.replace(at=each.at - 300, subject="n3") for each in ENTRIES if each.subject == "n2"]
    (found,) = outage_history.find_outages([*first, *ENTRIES], ["web2"], detection_s=1.5, now=LOST_AT + 3600)
    assert round(found.seconds, 1) == 9.8


# ------------------------------------------------------------------ until the service answers

STARTED_S = 1795466459.217099 - LOST_AT
STOP = ("pacemaker-controld", " notice: Requesting local execution of stop operation for web2 on n1")
RESTART = ("VirtualDomain(web2)", "started web2 (ac12); waiting for its service")


def answer(seconds, awaited="service"):
    return "VirtualDomain(web2)", f"its {awaited} answers {seconds:.1f} s after the start"


def make_journal(awaited, lines):
    """Return the recorded journal with a start that waits, and with lines so many seconds after that start."""
    later = (
        {
            "SYSLOG_IDENTIFIER": by,
            "MESSAGE": text,
            "__REALTIME_TIMESTAMP": f"{(LOST_AT + STARTED_S + seconds) * 1e6:.0f}",
        }
        for seconds, (by, text) in lines.items()
    )
    return re.sub(r'"(started web2 .*?)"', rf'"\1; waiting for its {awaited}"', TEXT) + "\n".join(
        map(json.dumps, later)
    )


@pytest.mark.parametrize(
    ("awaited", "lines", "silent", "length", "verdict"),
    [
        pytest.param(
            "service", {392: answer(392.4)}, (), "444.0 s", BREAKS, id="it runs after 51.6 s, and answers late"
        ),
        pytest.param("service", {20: answer(20)}, (), "71.6 s", KEEPS, id="in time"),
        pytest.param("service", {3620: answer(20)}, (), "71.6 s", KEEPS, id="the clock steps during the boot"),
        pytest.param("service", {}, ("web2",), "340.0 s so far", BREAKS, id="still silent"),
        pytest.param("service", {}, (), "at least 51.6 s", UNKNOWN, id="this node has died meanwhile"),
        pytest.param("service", {90: RESTART, 95: answer(5)}, (), "at least 51.6 s", UNKNOWN, id="and runs it again"),
        pytest.param("service", {30: STOP}, (), "at least 81.6 s", UNKNOWN, id="stopped or migrated"),
        pytest.param("service", {30: STOP, 40: RESTART, 50: answer(10)}, (), "101.6 s", KEEPS, id="restarted"),
        pytest.param("service", {30: STOP, 900: RESTART, 910: answer(10)}, (), "at least 81.6 s", UNKNOWN, id="later"),
        pytest.param("guest agent", {9: answer(9, "guest agent")}, (), "60.6 s", KEEPS, id="guest agent"),
        pytest.param("guest agent", {}, (), "51.6 s until it runs", KEEPS, id="only its channel"),
    ],
)
def test_an_outage_lasts_until_the_service_answers(awaited, lines, silent, length, verdict):
    entries = filter(None, map(cluster_log.parse_event, make_journal(awaited, lines).splitlines()))
    detection_s = 51.6 - STARTED_S
    now = LOST_AT - detection_s + 340
    outages = outage_history.find_outages(entries, ["web2"], detection_s=detection_s, now=now, silent=silent)
    guest = GuestProtection(name="web2", nodes=("n1",), state="running", usual_s=283.0, limit_s=300.0)
    (entry,) = compare_recoveries([guest], outages, now=now)
    assert (entry.last, entry.verdict, outages[0].lost_node) == (length, verdict, "n2")
    assert ("until it runs" in entry.said) == ("until it runs" in length)


def test_an_outage_that_goes_on_is_read_again_however_long_ago_it_began(monkeypatch):
    host = Node()
    host.text = make_journal("service", {})
    monkeypatch.setattr(boot_ends, "is_service_silent", lambda *_given: True)
    (going_on,) = outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured
    assert (going_on.seconds, going_on.ended_by) == (3601.5, "not yet")
    host.text = ""
    (forgotten,) = outage_history.gather_local_outages(host, ["web2"], detection_s=1.5).measured
    assert float(host.ran[-1][1].partition("@")[2]) < LOST_AT
    assert forgotten == going_on.replace(ended_by="unseen")


def test_an_outage_of_0_4_is_one_until_it_runs():
    host = Node()
    stored = {"until": 9.0, "outages": [{"guest": "web2", "seconds": 51.6, "at": 5.0, "drill": "a real failure"}]}
    host.files[OUTAGES.path] = json.dumps(stored).encode()
    assert [(each.seconds, each.ended_by) for each in outage_history.read_local_outages(host)] == [(51.6, "start")]


def test_the_outages_of_another_node_are_dated_by_this_nodes_clock():
    host = Node()
    told = {"measured": [{"guest": "web2", "seconds": 9.8, "at": 5000.0, "drill": "hang"}], "drills": [[4990, 5100]]}
    answered = replies.answer(told | {"sent_at": host.wall_clock() + 3600})
    host.commands[ssh.argv("n2", "kvmha", "at-node", "rto-outages")] = answered
    found, _silent = outage_history.gather_remote_outages(NodeAccess(host, "n1"), ["n2"])
    assert (found["n2"].measured[0].at, found["n2"].drills) == (1400.0, ((1390.0, 1500.0),))


def test_a_report_goes_on_with_an_outage_whose_end_was_not_seen_and_doubles_none():
    seen = Outage(guest="web1", began_at=0.0, seconds=50.0, ended_by="service", cause="n2 was fenced")
    unseen = seen.replace(guest="web2", ended_by="unseen")
    later = seen.replace(began_at=900.0, cause="monitor of web1 failed on n1")
    reported = [later, seen.replace(began_at=1.0), seen.replace(guest="web2", began_at=48.0)]
    assert add_reported([seen, unseen], reported) == [seen, seen.replace(guest="web2", seconds=98.0), later]
