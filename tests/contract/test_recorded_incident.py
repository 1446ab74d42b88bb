"""A power cut, a dead guest and a migration that failed, by the journals of a lab, and the reports made of them.

Pacemaker 2.1.5, Debian 12, three nodes on a busy machine. n1 coordinates the cluster, and n2 has lost its power.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from kvmha import alert
from kvmha.cli.main import main
from kvmha.cluster.downtime import outage_history, outage_list
from kvmha.features.incidents import page, store, writer
from kvmha.features.incidents.writer import Incident
from kvmha.nodes import journals as node_journals
from kvmha.nodes.journals import NodeClocks
from kvmha.store.decoding import from_plain
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from tests import replies
from tests.fakes import FakeHost

RECORDED = Path(__file__).parent / "recorded/pacemaker-2.1.5/incident"

# When n2 lost its power, was fenced, and web2 ran on n3.
FAULT_AT = 1797878974.3
FENCED_AT = 1797879010.5
RUNS_AT = 1797879028.8

SAVED = f"{writer.SAVED_INPUTS}/pe-warn-0.bz2"

READY = "Result of start operation for web2"


def recorded(name):
    return (RECORDED / name).read_text()


def crm_mon_xml(state, *, dc="n1"):
    """Return how crm_mon shows what the scheduler has read."""
    status = re.search(r"<cluster_status>(.*)</cluster_status>", state, re.DOTALL)[1]
    status = status.replace('is_dc="true"', 'is_dc="false"').replace(f'name="{dc}"', f'name="{dc}" is_dc="true"', 1)
    status = re.sub(r'(is_dc="true"[^>]*) is_dc="false"', r"\1", status)
    return f'<crm_mon><summary><current_dc with_quorum="true"/></summary>{status}</crm_mon>'


class Coordinator(FakeHost):
    """n1, its journal and that of n3 as they were up to its clock, and n3 as far as ssh reaches it."""

    def __init__(self, began_at, journals):
        super().__init__()
        self.offset = began_at - self.clock
        self.journals = {node: recorded(name).splitlines() for node, name in journals.items()}
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.files[corosync_conf.PATH] = recorded("corosync.conf").encode()
        self.files[SAVED] = recorded("before.cib.xml").encode()
        self.written[SAVED] = 1797878982.8
        self.commands[crm_mon.ARGV] = crm_mon_xml(recorded("after.state.xml"))
        self.commands[cib.query_argv()] = recorded("after.cib.xml")
        self.commands["corosync-cfgtool", "-s"] = ""
        self.is_disk_full = False
        self.given = []
        """What the other nodes were given, and by which node's name."""

    def wall_clock(self):
        return self.offset + self.clock

    def run(self, *argv, given="", **more):
        if argv == crm_simulate.STATE_ARGV:
            is_now = 'expected="down"' in given
            self.commands[argv] = recorded("after.state.xml" if is_now else "before.state.xml")
        elif "--save-graph" in argv:
            self.commands[argv] = (1, "", "no transition is recorded")
        elif "journalctl" in (argv[0], argv[-1].partition(" ")[0]):
            node = "n1" if argv[0] == "journalctl" else argv[-2]
            self.commands[argv] = "\n".join(self.read_journal(node, float(re.search(r"@([\d.]+)", str(argv))[1])))
        elif argv[0] == "ssh" and argv[-1] == "kvmha at-node incidents-keep":
            self.given.append((argv[-2], json.loads(given)))
            self.commands[argv] = replies.answer({})
        return super().run(*argv, given=given, **more)

    def read_journal(self, node, since):
        for line in self.journals.get(node, []):
            if since <= int(json.loads(line)["__REALTIME_TIMESTAMP"]) / 1e6 <= self.wall_clock():
                yield line

    def write(self, path, text, mode=0o644):
        if self.is_disk_full and path.startswith("/var"):
            raise OSError(28, "No space left on device", path)
        super().write(path, text, mode)


@pytest.fixture
def sent(monkeypatch):
    """The alerts that were sent, with the time of each."""
    alerts = []

    def measure(_access, nodes):
        return NodeClocks(offsets=dict.fromkeys(nodes, 0.0), unreachable={})

    monkeypatch.setattr(alert, "send", lambda host, made, seconds: alerts.append((host.wall_clock(), made)))
    monkeypatch.setattr(node_journals, "measure_clocks", measure)
    return alerts


def power_cut():
    """Return the coordinator half a minute after the fencing of n2."""
    return Coordinator(FENCED_AT + 30, {"n1": "power-cut-n1.json", "n3": "power-cut-n3.json"})


def test_a_power_cut_is_one_report_two_minutes_after_the_fencing(sent):
    host = power_cut()
    (incident,) = writer.write_due_reports(host)
    ((at, told),) = sent
    assert FENCED_AT + 120 <= at <= FENCED_AT + 122
    assert incident.title == "n2 was fenced; web2 was away for 54.5 s until it runs"
    assert told.sentence == f"{incident.title} (kvmha incidents {incident.id})"
    assert (told.kind, told.subject, told.report) == ("incident", "n2", page.render_text(incident))
    (web2,) = incident.recoveries
    assert web2.started == pytest.approx(RUNS_AT - FAULT_AT, abs=0.2)
    assert (web2.node, web2.expected_s) == ("n3", 35.0)
    assert [(moment.message, round(moment.at - FAULT_AT)) for moment in incident.moments] == [
        ("n2 fails (calculated)", 0), ("n2 is lost", 3), ("fencing of n2 begins", 9), ("n2 is fenced", 36),
        ("web2 starts on n3", 36), ("web2 runs", 55),
    ]  # fmt: skip
    assert incident.savings == (
        "fencing took 27.4 s instead of 16.1 s (kvmha fence prove --node n2 tries its fence devices)",
    )
    assert incident.points[0].said == "n2 is offline"
    assert (incident.drill, incident.notes) == ("", ())


@pytest.mark.parametrize("has_first_input", [True, False])
def test_a_node_that_is_fenced_after_its_return_has_lost_its_guests(sent, has_first_input):
    """The first decision after the fencing no longer shows what the node has run."""
    host = power_cut()
    entries = map(json.loads, host.journals["n1"])
    lost = next(each for each in entries if "n2 state is now lost" in each["MESSAGE"] and "controld" in str(each))
    back = {"MESSAGE": "notice: Node n2 state is now member", "__REALTIME_TIMESTAMP": f"{(FENCED_AT - 10) * 1e6:.0f}"}
    host.journals["n1"].append(json.dumps(lost | back))
    later = f"{writer.SAVED_INPUTS}/pe-input-9.bz2"
    host.files[later] = recorded("after.cib.xml").encode()
    host.written[later] = FENCED_AT + 1
    if not has_first_input:
        del host.files[SAVED]
    (incident,) = writer.write_due_reports(host)
    assert re.fullmatch(
        r"n2 was lost for \d+ s and came back, n2 was fenced; web2 was away for 18.\d s until it runs", incident.title
    )
    told = [moment.message for moment in incident.moments]
    assert told[:4] == ["n2 is lost", "fencing of n2 begins", "n2 is a member again", "n2 is fenced"]
    assert incident.notes == (() if has_first_input else (writer.NOT_SAVED,))


def test_the_report_is_on_every_node_and_a_node_that_was_away_gets_it_later(sent, capsys):
    host = power_cut()
    (incident,) = writer.write_due_reports(host)
    assert [(node, given["id"]) for node, given in host.given] == [("n3", incident.id)]
    path = f"{store.FOLDERS[0].path}/{incident.id}"
    assert (host.permissions[f"{path}.json"], host.permissions[f"{path}.html"]) == (0o600, 0o600)
    host.commands[crm_mon.ARGV] = host.commands[crm_mon.ARGV].replace('online="false"', 'online="true"')
    assert writer.write_due_reports(host) == ()
    assert [node for node, _ in host.given] == ["n3", "n2"]
    assert writer.write_due_reports(host) == ()
    assert len(host.given) == 2
    back = FakeHost()
    writer.keep_report(back, from_plain(Incident, host.given[1][1]))
    assert main(["incidents"], back) == 0
    assert capsys.readouterr().out.splitlines()[1].startswith(f"{incident.id}  2026-12-21 ")
    assert main(["incidents", incident.id[:10]], back) == 0
    assert capsys.readouterr().out == page.render_text(incident)


def test_nothing_secret_is_in_it(sent):
    host = power_cut()
    for name in (SAVED,):
        host.files[name] = host.files[name].replace(b'name="password" value="kvmha"', b'name="password" value="s3cret"')
    (incident,) = writer.write_due_reports(host)
    assert b"s3cret" not in b"".join(text for path, text in host.files.items() if incident.id in path)


def test_only_the_coordinator_writes(sent):
    host = power_cut()
    host.commands[crm_mon.ARGV] = crm_mon_xml(recorded("after.state.xml"), dc="n3")
    assert writer.write_due_reports(host) == ()
    host.commands[crm_mon.ARGV] = (crm_mon.DISCONNECTED, "", "")
    assert writer.write_due_reports(host) == ()
    assert (sent, host.given) == ([], [])


def test_on_a_full_disk_the_report_is_sent_once_and_kept_in_memory(sent):
    host = power_cut()
    host.is_disk_full = True
    (incident,) = writer.write_due_reports(host)
    assert writer.write_due_reports(host) == ()
    assert len(sent) == 1
    assert store.read_incident(host, incident.id).title == incident.title


def test_without_the_journal_of_its_node_a_guest_counts_by_what_the_cluster_knows(sent, monkeypatch):
    silent = NodeClocks(offsets={}, unreachable={"n3": "ssh: Connection refused"})
    monkeypatch.setattr(node_journals, "measure_clocks", lambda *_given: silent)
    (incident,) = writer.write_due_reports(power_cut())
    assert incident.recoveries[0].started == pytest.approx(RUNS_AT - FAULT_AT, abs=4)
    assert incident.notes == ("n3: cannot be reached: ssh: Connection refused",)


def test_a_drill_is_called_one(sent):
    host = power_cut()
    line = {"MESSAGE": "drill x begins", "__REALTIME_TIMESTAMP": f"{FAULT_AT - 5:.0f}000000", "KVMHA_DRILL": "x"}
    host.journals["n3"].append(json.dumps(line))
    (incident,) = writer.write_due_reports(host)
    assert (incident.drill, sent[0][1].sentence.partition(" of ")[0][:16]) == ("x", "drill x: n2 was ")
    line["__REALTIME_TIMESTAMP"] = f"{FAULT_AT - 1:.0f}000000"
    host = power_cut()
    host.journals["n3"] += [
        json.dumps({**line, "__REALTIME_TIMESTAMP": f"{FAULT_AT - 60:.0f}000000"}),
        json.dumps(line),
    ]
    (incident,) = writer.write_due_reports(host)
    assert incident.drill == "", "it had ended"


def test_a_drill_that_begins_after_a_failure_does_not_make_that_a_drill(sent):
    host = power_cut()
    line = {"MESSAGE": "drill x begins", "__REALTIME_TIMESTAMP": f"{FENCED_AT + 90:.0f}000000", "KVMHA_DRILL": "x"}
    host.journals["n3"].append(json.dumps(line))
    (incident,) = writer.write_due_reports(host)
    assert incident.drill == ""


def test_a_later_coordinator_does_not_take_its_own_first_decision_for_the_cluster_before(sent):
    """After a cold start no guest runs in that, and so none would have been away."""
    host = power_cut()
    host.sleep(600)
    host.written[SAVED] = FENCED_AT + 300
    (incident,) = writer.write_due_reports(host)
    assert incident.title == "n2 was fenced; web2 was away for 54.5 s until it runs"
    assert incident.recoveries[0].expected_s is None
    assert "every guest that has started since counts as away" in incident.notes[0]


def shift(lines, seconds):
    """Return lines of a journal as if they were written later."""
    stamp = "__REALTIME_TIMESTAMP"
    return [json.dumps({**line, stamp: str(int(line[stamp]) + seconds * 10**6)}) for line in map(json.loads, lines)]


def two_power_cuts():
    """Return a coordinator that finds two power cuts without a report, five minutes apart."""
    host = power_cut()
    host.journals = {node: lines + shift(lines, 300) for node, lines in host.journals.items()}
    host.sleep(600)
    return host


def test_fencings_that_are_minutes_apart_have_a_report_each_although_both_are_written_late(sent):
    first, second = writer.write_due_reports(two_power_cuts())
    assert first.title == second.title == "n2 was fenced; web2 was away for 54.5 s until it runs"
    assert second.at - first.at == pytest.approx(300)
    assert [moment.message for moment in first.moments].count("web2 runs") == 1


def test_a_guest_that_is_back_only_after_the_next_incident_was_away_until_then(sent):
    host = two_power_cuts()
    for node, lines in power_cut().journals.items():
        host.journals[node] = [line for line in host.journals[node] if line not in lines or "web2" not in line]
    assert writer.write_due_reports(host)[0].title == "n2 was fenced; web2 was away for 354.5 s until it runs"


def test_a_drill_whose_beginning_is_too_long_ago_to_be_read_is_over_all_the_same(sent):
    host = power_cut()
    line = {"MESSAGE": "drill x of n2 has ended: passed", "KVMHA_DRILL": "x"}
    host.journals["n3"].append(json.dumps({**line, "__REALTIME_TIMESTAMP": f"{FAULT_AT - 800:.0f}000000"}))
    (incident,) = writer.write_due_reports(host)
    assert incident.drill == ""


@pytest.mark.parametrize(
    ("journal", "at", "title", "saving"),
    [
        pytest.param(
            "failure-n1.json", 1797878795.8, "monitor of web1 failed on n1; vip and web1 were away for up to 73.2 s",
            "web1 is monitored every 10 s, so its failure was seen up to 10 s late", id="a-guest-that-died",
        ),
        pytest.param(
            "migration-n1.json", 1797879191.6,
            "migration of web1 was given up on n1; web1 was away for 42.4 s until it runs",
            "web1 was restarted because its migration failed; it would have kept running with "
            "migration.given_up: stay in "
            "cluster.yaml, or on-fail=block for its migrate_to", id="a-migration-that-was-given-up",
        ),
    ],
)  # fmt: skip
def test_other_trouble_has_its_report(sent, journal, at, title, saving):
    host = Coordinator(at + 60, {"n1": journal})
    (incident,) = writer.write_due_reports(host)
    assert (incident.title, incident.savings) == (title, (saving,))
    assert at + 119 <= sent[0][0] <= at + 122


def test_what_fails_again_and_again_is_reported_every_ten_minutes(sent):
    host = Coordinator(1797878800.0, {"n1": "failure-n1.json"})
    (first,) = writer.write_due_reports(host)
    failure = next(line for line in host.journals["n1"] if "expected" in line)
    again = json.loads(failure)
    again["__REALTIME_TIMESTAMP"] = str(int((first.until + 20) * 1e6))
    host.journals["n1"].append(json.dumps(again))
    host.sleep(30)
    (second,) = writer.write_due_reports(host)
    assert first.until + writer.REPEAT_S <= second.until <= first.until + writer.REPEAT_S + 2


def test_a_dry_run_names_what_would_be_reported_and_the_run_prints_its_reports(sent, capsys):
    host = power_cut()
    files = dict(host.files)
    assert main(["incidents", "--write", "--dry-run", "--json"], host) == 0
    assert json.loads(capsys.readouterr().out) == {"written": [], "unreported": ["n2"], "dry_run": True}
    assert (host.files, sent) == (files, [])
    assert main(["incidents", "--write", "--json"], host) == 0
    assert [report["subjects"] for report in json.loads(capsys.readouterr().out)["written"]] == [["n2"]]


def slow_boot(awaited, last_line, *, ahead_s=0):
    """Return the coordinator after a power cut whose guest has a last line 389.5 s after its start."""
    host = power_cut()
    lines = [json.loads(line) for line in host.journals["n3"]]
    start = next(line for line in lines if line["MESSAGE"].startswith("started web2"))
    start["MESSAGE"] += f"; waiting for its {awaited}"
    lines.append(start | {"MESSAGE": last_line, "__REALTIME_TIMESTAMP": f"{(RUNS_AT + 389.5 + ahead_s) * 1e6:.0f}"})
    host.journals["n3"] = list(map(json.dumps, lines))
    return host


@pytest.fixture
def limit(monkeypatch):
    """web2 boots in 240 s, and must be back within 300 s."""
    gather_status = writer.gather_status

    def gather(host):
        snapshot, status = gather_status(host)
        resources = tuple(each.replace(boot_s=240.0, limit_s=300.0) for each in snapshot.resources)
        return snapshot.replace(resources=resources), status

    monkeypatch.setattr(writer, "gather_status", gather)


@pytest.mark.usefixtures("limit")
@pytest.mark.parametrize("step_s", [0, 100], ids=["steady clock", "a step of the clock during the boot"])
def test_an_outage_of_444_s_is_told_as_going_on_then_as_over_its_limit_and_then_in_its_whole_length(sent, step_s):
    host = slow_boot("service", "its service answers 389.5 s after the start", ahead_s=step_s)
    (first,) = writer.write_due_reports(host)
    assert [told.sentence.removesuffix(f" (kvmha incidents {first.id})") for _at, told in sent] == [
        "n2 was fenced; web2 is still away",
        "n2 was fenced; web2 is still away, over its limit of 300 s",
        "n2 was fenced; web2 was away for 444.0 s, over its limit of 300 s",
    ]
    assert [at - FAULT_AT for at, _told in sent[1:]] == pytest.approx([315, 459 + step_s], abs=15)
    (incident,) = store.read_incidents(host)
    assert re.search(r"web2 +n3 +444.0 s +275.0 s +300.0 s", page.render_text(incident))
    assert incident.moments[-1].message == "web2: its service answers"
    assert host.given[-1][1]["title"] == incident.title


def test_a_channel_without_a_guest_agent_is_no_outage(sent):
    host = slow_boot("guest agent", "its guest agent is no longer awaited: its outage is counted until it runs")
    writer.write_due_reports(host)
    (incident,) = store.read_incidents(host)
    assert (incident.title, len(sent)) == ("n2 was fenced; web2 was away for 54.5 s until it runs", 1)
    assert host.wall_clock() < RUNS_AT + 430, "the wait ends with the agent's"


def test_a_service_that_never_answers_is_waited_for_an_hour(sent):
    host = slow_boot("service", "something else")
    writer.write_due_reports(host)
    assert [told.sentence.partition(" (")[0] for _at, told in sent] == ["n2 was fenced; web2 is still away"]
    assert host.wall_clock() - FENCED_AT == pytest.approx(writer.MAX_WAIT_S, abs=180)


def test_the_list_of_outages_has_those_of_the_reports_also_as_0_4_wrote_them(sent, monkeypatch):
    host = slow_boot("service", "its service answers 389.5 s after the start")
    (incident,) = writer.write_due_reports(host)
    old = {
        "at": FAULT_AT - 9000,
        "until": FAULT_AT - 8800,
        "node": "n1",
        "recoveries": [{"name": "web1", "started": 6.0}],
    }
    old["title"] = "monitor of web1 failed on n1; web1 was away for 6.0 s"
    host.files[f"{store.FOLDERS[0].path}/old.json"] = json.dumps(old).encode()
    monkeypatch.setattr(outage_history, "gather_by_node", lambda *_given: ({}, {"n3": "no route"}))
    snapshot, _status = writer.gather_status(host)

    def list_since(since):
        outages, silent = outage_list.gather_outages(host, snapshot, since=since, until=host.wall_clock())
        assert silent == {"n3": "no route"}
        return [(each.guest, round(each.began_at - incident.at), each.length, each.cause) for each in outages]

    assert list_since(0.0) == [
        ("web1", -9000, "6.0 s until it runs", "monitor of web1 failed on n1"),
        ("web2", 0, "444.0 s", "n2 was fenced"),
    ]
    assert [list_since(FAULT_AT + seconds) for seconds in (400, 500)] == [list_since(0.0)[1:], []]
