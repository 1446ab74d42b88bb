"""A drill is ended in whatever it is doing, and nobody else is."""

from __future__ import annotations

import argparse
import json
import os

import pytest

from kvmha.cli.drill import run
from kvmha.cli.main import main
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import DrillSpec
from kvmha.errors import UserError
from kvmha.features.drill import preparation
from kvmha.features.drill.faults import node_fault
from kvmha.host import SIGTERM
from kvmha.store.files import DRILL_FAULT, DRILL_RUNNER
from tests import replies
from tests.fakes import FakeHost

RUNNER = 4711
CUT = DrillSpec(drill="link-cut", node="n2", link="1", hold_s=20.0)
AT_NODE = replies.argv("n2", "drill-revert")
DRILL = ("/usr/bin/python3", "/usr/bin/kvmha", "drill", "run", "link-cut", "--node", "n2")
PROVE = ("/usr/bin/python3", "/usr/bin/kvmha", "fence", "prove", "--node", "n2", "--power-cycle")


class Node(FakeHost):
    """A node on which a drill is run, until its process ends."""

    def __init__(self, words=DRILL):
        super().__init__()
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.files[DRILL_RUNNER.path] = str(RUNNER).encode()
        self.processes[RUNNER] = words
        self.commands[AT_NODE] = replies.answer({"undone": ["link-cut"]})

    def wall_clock(self):
        return self.clock

    def lock(self, path, *, timeout):
        if RUNNER not in self.processes:
            return 1
        self.sleep(timeout)
        return None


@pytest.mark.parametrize("words", [pytest.param(DRILL, id="drill"), pytest.param(PROVE, id="power-cycle")])
@pytest.mark.parametrize(
    "state",
    [
        pytest.param("", id="before-it-begins"),
        pytest.param(drill_store.STRIKING, id="striking"),
        pytest.param(drill_store.STRUCK, id="struck"),
        pytest.param(drill_store.UNDONE, id="while-the-cluster-recovers"),
    ],
)
def test_a_drill_is_ended_at_once_in_whatever_it_is_doing(capsys, state, words):
    host = Node(words)
    if state:
        drill_store.record_step(host, "d1", state, CUT, pid=RUNNER)
    began = host.clock
    assert main(["drill", "abort"], host) == 0
    assert host.killed == [(RUNNER, SIGTERM)]
    assert host.clock - began < 10
    printed = capsys.readouterr().out
    assert f"ending the drill {'d1' if state else 'that is about to start'}" in printed
    assert "no drill is running" in printed
    assert not drill_store.find_unfinished(host)


def test_a_runner_that_has_only_just_begun_is_found(capsys):
    host = Node()
    del host.files[DRILL_RUNNER.path]
    host.after(3.0, lambda: host.files.update({DRILL_RUNNER.path: str(RUNNER).encode()}))
    assert main(["drill", "abort"], host) == 0
    assert host.killed == [(RUNNER, SIGTERM)]


@pytest.mark.parametrize(
    ("told", "process"),
    [
        pytest.param(b"4712", DRILL, id="a-process-that-is-gone"),
        pytest.param(b"4711", ("/usr/bin/sleep", "5"), id="another-process-of-that-number"),
        pytest.param(b"x", DRILL, id="no-number"),
    ],
)
def test_nobody_else_is_ended(capsys, told, process):
    host = Node(process)
    host.files[DRILL_RUNNER.path] = told
    assert main(["drill", "abort"], host) == 2
    assert host.killed == []
    assert "the drill did not end within 180 s" in capsys.readouterr().err


def test_a_runner_says_who_it_is_for_as_long_as_it_runs(monkeypatch, capsys):
    host = Node()
    host.processes.clear()
    del host.files[DRILL_RUNNER.path]
    seen = []

    def asked(_args, host):
        seen.append(host.read(DRILL_RUNNER.path))
        raise UserError("the cluster is away")

    monkeypatch.setattr(preparation, "prepare_drill", asked)
    assert main(["drill", "run", "link-cut", "--node", "n2"], host) == 2
    assert seen == [str(os.getpid())]
    assert DRILL_RUNNER.path not in host.files


def test_a_terminal_that_has_gone_ends_no_drill(monkeypatch):
    """Each line that a runner says would else be an error, the ones between two steps of the undoing among them."""

    class Gone:
        def write(self, text):
            raise BrokenPipeError

        def flush(self):
            raise BrokenPipeError

    monkeypatch.setattr("sys.stderr", Gone())
    run.TerminalOperator(argparse.Namespace(confirm=None, json=False, dry_run=False)).show_message("undone: link-cut")


@pytest.mark.parametrize("is_dry_run", [True, False])
def test_an_abort_prints_json_and_its_dry_run_changes_nothing(capsys, is_dry_run):
    host = Node()
    drill_store.record_step(host, "d1", drill_store.STRUCK, CUT, pid=RUNNER)
    host.files[DRILL_FAULT.path] = b'{"fault": "cpu-load", "undo": []}'
    host.commands["systemctl", "stop", f"{node_fault.UNIT}.timer"] = ""
    files = dict(host.files)
    assert main(["drill", "abort", "--json", *(["--dry-run"] if is_dry_run else [])], host) == 0
    assert json.loads(capsys.readouterr().out) == {
        "faults": ["cpu-load"],
        "ended": "the drill d1",
        "reverted": ["drill d1: would be reverted" if is_dry_run else "drill d1: its process died: link-cut"],
        "dry_run": is_dry_run,
    }
    assert (host.files == files, not host.killed, not host.ran) == (is_dry_run,) * 3
