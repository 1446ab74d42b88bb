"""What a command line alone shows to be wrong is refused before the cluster is looked at; the rest is asked for."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import DrillSpec, Prediction
from kvmha.errors import UserError
from kvmha.features.drill import catalogue, gated_run, preparation
from kvmha.features.drill.cluster_watch import ClusterNames
from kvmha.features.drill.context import DrillInputs
from kvmha.features.drill.preparation import Prepared
from kvmha.problem import BAD, WELL, Problem
from tests.fakes import FakeHost
from tests.unit.cluster.downtime.test_drill_store import outcome


@pytest.mark.parametrize(
    ("words", "message"),
    [
        pytest.param(["no-such-drill"], "no such drill: no-such-drill (drills: power-cut, ", id="drill"),
        pytest.param(["power-cut", "--node", "n2"], "power-cut: interrupts guests (add --destructive", id="harm"),
        pytest.param(
            ["power-cut", "--node", "n2", "--destructive"], "no terminal to ask on (--confirm n2", id="nobody"
        ),
        pytest.param(
            ["partition", "--destructive"], "--confirm TARGET confirms it", id="nobody-for-the-cluster"
        ),
        pytest.param(
            ["power-cut", "--node", "n2", "--destructive", "--confirm", "n3"], "n3 is not n2", id="another-node"
        ),
        pytest.param(
            ["qemu-killed", "--guest", "web1", "--node", "n2", "--destructive", "--confirm", "n2"],
            "n2 is not web1", id="node-of-a-guest",
        ),
        pytest.param(["link-cut", "--node", "n2", "--despite", "mood"], "no such gate: mood", id="gate"),
        pytest.param(["link-cut", "--node", "n2", "--despite", "target"], "no such gate: target", id="can"),
    ],
)  # fmt: skip
def test_it_is_refused_and_nothing_was_asked(words, message, capsys, monkeypatch):
    monkeypatch.setattr("sys.stdin.isatty", lambda: False, raising=False)
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    assert main(["drill", "run", *words], host) == 2
    assert message in capsys.readouterr().err
    assert host.ran == []


def test_a_node_that_the_cluster_calls_something_else_does_not_take_itself_for_another():
    preparation.check_own_name("n1", ["n1", "n2"])
    with pytest.raises(UserError, match=r"this host is called n1\.example\.org, and the nodes are n1, n2"):
        preparation.check_own_name("n1.example.org", ["n1", "n2"])


def asked(*, is_open):
    """Return what was found out before a drill, with one gate."""
    drill = catalogue.find_drill("power-cut")
    inputs = DrillInputs(
        nodes=("n1", "n2"), cluster="demo", known=ClusterNames(guests={}, names={}, addresses={}), uuids={}, targets=(),
        expected=Prediction(), gates=(),
    )  # fmt: skip
    gate = Problem(
        code="nodes", level=WELL if is_open else BAD, said="n3 cannot run anything now", remedy="bring it back first"
    )
    return Prepared(
        drill=drill, order=DrillSpec(drill=drill.name, node="n2"), snapshot=None, inputs=inputs, gates=(gate,)
    )


def test_a_gate_that_closes_while_a_question_waits_for_its_answer_is_closed(capsys, monkeypatch):
    found = [asked(is_open=True), asked(is_open=False)]
    monkeypatch.setattr(preparation, "prepare_drill", lambda _args, _host: found.pop(0))
    monkeypatch.setattr("sys.stdin.isatty", lambda: True, raising=False)
    monkeypatch.setattr("builtins.input", lambda _question: "n2")
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    assert main(["drill", "run", "power-cut", "--node", "n2", "--destructive"], host) == 2
    assert "nodes: n3 cannot run anything now (bring it back first)" in capsys.readouterr().err
    assert host.ran == []


def test_with_json_the_outcome_is_all_of_standard_output_also_after_a_question(capsys, monkeypatch):
    monkeypatch.setattr(preparation, "prepare_drill", lambda _request, _host: asked(is_open=True))
    monkeypatch.setattr(gated_run.DrillRunner, "run", lambda _runner: outcome(breaches=()))
    monkeypatch.setattr("sys.stdin.isatty", lambda: True, raising=False)
    monkeypatch.setattr("builtins.input", lambda question: print(question) or "n2")
    host = FakeHost()
    assert main(["drill", "run", "power-cut", "--node", "n2", "--destructive", "--json"], host) == 0
    printed = json.loads(capsys.readouterr().out)
    assert (printed["result"], printed["said"], printed["dry_run"]) == ("passed", outcome().message, False)
    assert drill_store.read_outcomes(host) == [outcome(breaches=())]
