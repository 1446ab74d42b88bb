"""kvmha drill plan and run on a recorded cluster: what is refused, why, and what to do about it."""

from __future__ import annotations

import io
import json
import re
import time

import pytest

from kvmha.cli.main import main
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import DrillSpec
from kvmha.features.drill import catalogue, evaluation
from kvmha.store.files import DRILL_CONF, DRILL_RUNNER
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from tests import replies
from tests.contract.test_recorded_incident import crm_mon_xml
from tests.contract.test_recorded_status import RECORDED
from tests.fakes import FakeHost

QUIET = '<crm_mon><summary><current_dc present="true" with_quorum="true"/></summary><nodes/><resources/></crm_mon>'
HELLO = ("kvmha", "at-node", "node-readiness")
IDLE = json.dumps({"operations": {}})


class Node(FakeHost):
    """n1 of the recorded cluster."""

    def __init__(self, name="well"):
        super().__init__()
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.files[corosync_conf.PATH] = (RECORDED / "corosync.conf").read_bytes()
        self.cib = (RECORDED / f"{name}.cib.xml").read_text()
        self.state = (RECORDED / f"{name}.state.xml").read_text()
        self.commands[cib.query_argv()] = lambda: self.cib
        self.commands[crm_simulate.STATE_ARGV] = lambda: self.state
        self.commands[crm_mon.ARGV] = QUIET
        self.commands["corosync-cfgtool", "-s"] = ""
        self.hello(*("n1", "n2", "n3"), answer=IDLE)

    def hello(self, *nodes, answer):
        for node in nodes:
            self.commands[HELLO if node == "n1" else ssh.argv(node, *HELLO)] = (
                replies.answer(json.loads(answer)) if isinstance(answer, str) else answer
            )

    def run(self, *argv, **options):
        # Whatever else a drill asks a node beforehand, it can do.
        if argv not in self.commands and any("at-node" in word for word in argv):
            self.commands[argv] = replies.answer({"protocol": 1})
        return super().run(*argv, **options)


def gates(host, capsys, *words):
    main(["drill", "plan", "libvirt-killed", "--node", "n2", "--json", *words], host)
    return {gate["name"]: gate for gate in json.loads(capsys.readouterr().out)["gates"]}


def test_on_a_cluster_that_is_well_everything_is_open(capsys):
    assert [name for name, gate in gates(Node(), capsys).items() if not gate["is_open"]] == []


@pytest.mark.parametrize(
    ("change", "words", "gate", "why", "remedy"),
    [
        pytest.param(
            lambda host: host.hello("n3", answer=(255, "", "root@n3: Permission denied (publickey).\n")), (),
            "reach", "n3: ssh exited with 255: root@n3: Permission denied (publickey).",
            "let root log in there by ssh", id="reach",
        ),
        pytest.param(
            lambda host: host.hello("n3", answer=(255, "", "root@n3: Permission denied (publickey).\n")), (),
            "migration", "n3: not known whether a guest is migrating", "the gate reach", id="reach-and-migration",
        ),
        pytest.param(
            lambda host: host.hello("n2", answer='{"operations": {"web2": "migration out"}}'), (),
            "migration", "migration out of web2 is under way on n2", "wait for its end", id="migration",
        ),
        pytest.param(
            lambda host: host.hello("n3", answer='{"operations": {}, "drill": "20261124T030000-hang"}'), (),
            "drills", "20261124T030000-hang is run from n3",
            "wait for its end, or end it with kvmha drill abort on n3", id="drills",
        ),
        pytest.param(
            lambda host: host.commands.update({("/bin/sh", "-c", "fresh"): (1, "of Friday\n", "")}),
            ("--backup-command", "fresh"),
            "backup",
            "fresh: exited with 1: of Friday",
            "make a backup first",
            id="backup",
        ),
        pytest.param(
            lambda host: host.files.update({DRILL_CONF.path: b"window 00:00-00:01\nbackup-age 5\n"}),
            ("--window", "00:00-00:01"), "window", "the window is 00:00-00:01", "wait for it", id="window",
        ),
        pytest.param(
            lambda host: vars(host).update(vars(Node("start-failed"))), (),
            "rest", "failed on", "as kvmha status says", id="rest",
        ),
        pytest.param(
            lambda host: vars(host).update(vars(Node("node-lost"))), (),
            "nodes", "is unclean", "kvmha cluster start --without", id="nodes",
        ),
        pytest.param(
            lambda host: vars(host).update(vars(Node("quorum-lost"))), (),
            "quorum", "the cluster has no quorum", "kvmha quorum shows why", id="quorum",
        ),
    ],
)  # fmt: skip
def test_a_gate_that_is_closed_says_which_why_and_what_to_do_and_nothing_is_run(
    capsys, change, words, gate, why, remedy
):
    host = Node()
    host.wall_clock = lambda: time.mktime((2026, 11, 24, 12, 0, 0, 0, 0, -1))
    change(host)
    closed = gates(host, capsys, *words)[gate]
    assert closed["is_open"] is False
    assert why in closed["said"]
    assert remedy in closed["remedy"]
    assert main(["drill", "run", "libvirt-killed", "--node", "n2", *words], host) == 2
    printed = capsys.readouterr().err
    assert "libvirt-killed: not run, since these gates are closed" in printed
    assert re.search(rf"^  {gate}: .*{re.escape(why)}.* \(.*{re.escape(remedy)}", printed, re.MULTILINE)
    assert drill_store.list_ids(host) == []
    assert not any("drill-inject" in argv[-1] for argv in host.ran)


def test_its_own_drill_keeps_nobody_away(capsys):
    """Whoever runs one holds the lock of its node, and asks that node as all others."""
    host = Node()
    host.hello("n1", answer='{"operations": {}, "drill": "a drill"}')
    assert gates(host, capsys)["drills"]["is_open"]


@pytest.mark.parametrize(
    ("state", "message"), [("", "a drill"), (drill_store.STRUCK, "20261124T030000-hang"), (None, "")]
)
def test_a_node_tells_whether_a_drill_is_run_from_it(capsys, monkeypatch, state, message):
    host = Node()
    if state is not None:
        host.lock = lambda path, timeout: None
        host.files[DRILL_RUNNER.path] = b"4711"
    if state:
        drill_store.record_step(host, "20261124T030000-hang", state, DrillSpec(drill="hang", node="n2"), pid=4711)
    del host.commands[HELLO]
    monkeypatch.setattr("sys.stdin", io.StringIO("{}"))
    assert main(list(HELLO[1:]), host) == 0
    assert json.loads(capsys.readouterr().out)["answer"]["drill"] == message


@pytest.mark.parametrize("option", ["--override", "--despite"])
def test_a_gate_that_nobody_knows_cannot_be_passed(capsys, option):
    assert main(["drill", "run", "libvirt-killed", "--node", "n2", option, "luck"], Node()) == 2
    assert "--override: no such gate: luck (gates: nodes, quorum, " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["libvirt-killed", "--node", "n9"], "no such node: n9 (nodes: n1, n2, n3)"),
        (["libvirt-killed"], "libvirt-killed: needs --node (nodes: n1, n2, n3)"),
        (["flood", "--node", "n2"], "no such drill: flood (drills: "),
        (["qemu-killed", "--guest", "x"], "no such guest: x (guests: web1, web2, web3)"),
        (["libvirt-killed", "--node", "n2", "--writes", "web1=h"], "--writes: invalid service: web1=h"),
        (["libvirt-killed", "--node", "n2", "--backup-age", "x"], "--backup-age: invalid number of hours: x"),
    ],
)
def test_what_is_not_there_is_named(capsys, words, message):
    assert main(["drill", "plan", *words], Node()) == 2
    assert message in capsys.readouterr().err


def test_the_only_node_is_no_target(capsys):
    host = Node()
    for name in ("n2", "n3"):
        host.cib = re.sub(rf'<node [^>]*uname="{name}".*?</node>|<node [^>]*uname="{name}"[^>]*/>', "", host.cib,
                          flags=re.DOTALL)  # fmt: skip
        host.cib = re.sub(rf'<node_state [^>]*uname="{name}".*?</node_state>', "", host.cib, flags=re.DOTALL)
        host.state = re.sub(rf'<node name="{name}" [^>]*/>', "", host.state)
    assert main(["drill", "plan", "libvirt-killed", "--node", "n1"], host) == 2
    assert "libvirt-killed: needs two nodes or more" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        pytest.param("n3", "n3 is not n2; nothing was changed", id="another-name"),
        pytest.param("", "nothing is not n2; nothing was changed", id="enter"),
        pytest.param(EOFError, "nothing is not n2; nothing was changed", id="end-of-input"),
    ],
)
def test_whoever_does_not_type_the_name_has_nothing_done(capsys, monkeypatch, answer, message):
    def asked(_question):
        if answer is EOFError:
            raise EOFError
        return answer

    monkeypatch.setattr("sys.stdin.isatty", lambda: True, raising=False)
    monkeypatch.setattr("builtins.input", asked)
    host = Node()
    words = ["--node", "n2", "--destructive", "--override", "fencing", "--despite", "room"]
    assert main(["drill", "run", "memory-load", *words], host) == 2
    assert message in capsys.readouterr().err
    assert not any("drill-inject" in argv[-1] for argv in host.ran)


def test_where_no_cluster_answers_nobody_is_sent_to_an_option_that_a_drill_lacks(capsys):
    host = Node()
    host.commands[cib.query_argv()] = (102, "", "Could not connect to the CIB")
    assert main(["drill", "plan", "libvirt-killed", "--node", "n2"], host) == 2
    printed = capsys.readouterr().err
    assert "cannot reach the cluster" in printed
    assert "--cib" not in printed


@pytest.mark.parametrize("option", ["--watch", "--writes"])
def test_a_service_of_a_guest_that_is_not_there_is_refused(capsys, option):
    words = ["drill", "plan", "libvirt-killed", "--node", "n2", f"{option}=wbe1=tcp://192.0.2.7:80"]
    assert main(words, Node()) == 2
    assert f"{option}: no such resource: wbe1 (resources: web1, web2, web3" in capsys.readouterr().err


def test_what_may_harm_wants_proven_fencing_and_room_although_it_takes_no_node(capsys):
    """A stop that fails after it is answered by fencing, and the guests of the node need a place then."""
    asked = {}
    for name in ("memory-load", "libvirt-killed"):
        main(["drill", "plan", name, "--node", "n1", "--json"], Node())
        asked[name] = {gate["name"]: gate["said"] for gate in json.loads(capsys.readouterr().out)["gates"]}
    assert "not tested in the last" in asked["memory-load"]["fencing"]
    assert "room" in asked["memory-load"]
    assert "place" not in asked["memory-load"], "the node, which runs it, is not taken away"
    assert {"fencing", "room"}.isdisjoint(asked["libvirt-killed"])


HARMFUL = ("memory-load", "--node", "n2", "--destructive")
OPEN = ("--override", "fencing", "--override", "room")


def test_a_dry_run_prints_the_plan_asks_nothing_and_changes_nothing(capsys):
    host = Node()
    drill_store.record_step(host, "d1", drill_store.STRUCK, DrillSpec(drill="link-cut", node="n3"))
    files = dict(host.files)
    main(["drill", "plan", *HARMFUL[:-1], "--json"], host)
    plan = json.loads(capsys.readouterr().out)
    assert main(["drill", "run", *HARMFUL, *OPEN, "--dry-run", "--json"], host) == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out) == {**plan, "dry_run": True}
    assert "drill d1: would be reverted" in printed.err
    assert host.files == files
    assert not any(word in argv[-1] for argv in host.ran for word in ("drill-inject", "drill-revert"))


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (HARMFUL, "these gates are closed"),
        ((*HARMFUL[:-1], *OPEN), "add --destructive"),
        ((*HARMFUL, *OPEN, "--confirm", "n3"), "n3 is not n2"),
    ],
)
def test_a_dry_run_is_refused_as_the_run_is(capsys, words, message):
    assert main(["drill", "run", *words, "--dry-run"], Node()) == 2
    assert message in capsys.readouterr().err


def test_a_dry_run_is_refused_while_the_lock_is_held(capsys):
    host = Node()
    host.lock = lambda path, timeout: None
    assert main(["drill", "run", "libvirt-killed", "--node", "n2", "--dry-run"], host) == 2
    assert "another drill or an update is running here" in capsys.readouterr().err


def disturbances(drill, before, after, watcher):
    """Return what a drill says of web1, if the cluster went from one recorded state to another."""
    host = Node(after)
    host.commands[crm_mon.ARGV] = crm_mon_xml(host.state)
    status = crm_mon.parse(crm_mon_xml(Node(before).state))
    baseline = evaluation.Baseline(status=status, failed=frozenset(), fencings=frozenset(), pids={"web1": 1})
    breaches = evaluation.find_breaches(host, catalogue.find_drill(drill).leads_to, baseline, watcher)
    return [breach.said for breach in breaches if breach.subject == "web1"]


@pytest.mark.parametrize(("drill", "expected"), [("disk-error", []), ("link-delay", ["web1 has left n1"])])
def test_only_a_failed_disk_is_a_reason_to_migrate(drill, expected, mocker):
    assert disturbances(drill, "well", "node-lost", mocker.Mock(migrated={("web1", "n2")})) == expected


def test_a_guest_that_was_started_elsewhere_has_not_survived_a_failed_disk(mocker):
    watcher = mocker.Mock(migrated=set())
    assert disturbances("disk-error", "well", "node-lost", watcher) == ["web1 has left n1 without a live migration"]
