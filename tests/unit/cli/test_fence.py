"""kvmha fence prove and power-on: what is tried, what is kept, and what people read."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.features.drill import preparation
from kvmha.features.drill.runner import DrillRunner
from kvmha.problem import BAD, Problem
from kvmha.store.attributes import FENCE_TRIALS
from kvmha.tools.fencing import fence_agent
from kvmha.tools.pacemaker import crm_mon
from tests.unit.cli.drill.test_run import asked
from tests.unit.cluster.downtime.test_drill_store import outcome
from tests.unit.cluster.state.test_fence_trials import PASSWORD, Listening, agent, cib, device

QUERY = ("cibadmin", "--query")
RUNNING = """<crm_mon><summary><current_dc present="true" with_quorum="true"/></summary><nodes>
<node name="n1" online="true"/><node name="n2" online="true"/></nodes><resources/></crm_mon>"""


@pytest.fixture
def two():
    """Two nodes, seen from n1: the cluster keeps what is written into it, and nobody is reached by ssh."""
    host = Listening()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    kept = {}
    devices = [device(f"f{n}", pcmk_host_list=f"n{n}") for n in (1, 2)]
    host.commands[QUERY] = lambda: cib(*devices, nodes=("n1", "n2"), attributes=kept.items())
    agent(host, (0, "Status: ON", ""))
    host.commands[crm_mon.ARGV] = RUNNING
    run = host.run

    def answered(*argv, **options):
        if argv[:2] == ("crm_attribute", "--node"):
            kept[argv[2]] = {argv[4]: argv[6].replace('"', "&quot;")}
            return None
        if argv[0] == "ssh":
            options["ok"] = None
            host.commands[argv] = (255, "", "root@n2: Permission denied (publickey).\n")
        return run(*argv, **options)

    host.run = answered
    host.kept = kept
    return host


def test_what_was_tried_is_kept_and_what_was_not_is_not_said_to_be_proven(two, capsys):
    assert main(["fence", "prove", "--json"], two) == 1
    told = json.loads(capsys.readouterr().out)
    assert {(row["target"], row["node"], row["state"]) for row in told["paths"]} == {
        ("n2", "n1", "on"), ("n1", "n2", "untried")
    }  # fmt: skip
    assert "Permission denied" in told["not_asked"]["n2"]
    assert list(two.kept) == ["n1"]
    assert list(two.kept["n1"]) == [FENCE_TRIALS.place]
    assert PASSWORD not in str(two.kept)


def test_what_another_node_has_kept_counts(two, capsys):
    assert main(["fence", "prove", "--here"], two) == 0
    two.kept["n2"] = {FENCE_TRIALS.place: '[["f1","n1",%d,"on",[0.2],""]]'.replace('"', "&quot;") % two.clock}
    capsys.readouterr()
    assert main(["fence", "prove", "--show"], two) == 0
    assert "all 2 paths answered" in capsys.readouterr().out
    two.clock += 3 * 86400
    assert main(["fence", "prove", "--show"], two) == 1
    assert "2 of 2 paths not tested in the last 2 days" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("words", "message"),
    [
        pytest.param(["--node", "n9"], "--node: no fence device for n9 (fence devices for: n1, n2)", id="node"),
        pytest.param(["--count", "0"], "--count: invalid number: 0 (expected 1 to 9)", id="count"),
        pytest.param(["--power-cycle"], "--power-cycle: needs --node", id="cycle-of-what"),
        pytest.param(
            ["--power-cycle", "--node", "n2", "--here"], "--power-cycle: cannot be used with --here", id="cycle-here"
        ),
        pytest.param(["--confirm", "n2"], "--confirm and --override: need --power-cycle", id="confirm-of-what"),
        pytest.param(["--count", "x"], "--count: invalid number: x (expected 1 to 9)", id="count-is-a-word"),
    ],
)
def test_bad_input_is_named(two, capsys, words, message):
    assert main(["fence", "prove", *words], two) == 2
    assert message in capsys.readouterr().err
    assert not two.kept


def test_a_device_that_takes_a_running_node_for_one_without_power_proves_nothing(two, capsys):
    """Its plug, or its address, is another machine's."""
    two.commands["logger", "--journald"] = ""
    two.commands[(fence_agent.program_path("fence_x"),)] = (2, "Status: OFF", "")
    assert main(["fence", "prove", "--here"], two) == 1
    assert "it reports n2 as off, while n2 is running: it would switch another" in capsys.readouterr().out
    two.commands[crm_mon.ARGV] = RUNNING.replace('name="n2" online="true"', 'name="n2" online="false"')
    assert main(["fence", "prove", "--here"], two) == 0


def test_a_device_that_was_changed_is_to_be_tried_again(two, capsys):
    assert main(["fence", "prove", "--here"], two) == 0
    before = two.commands[QUERY]
    two.commands[QUERY] = lambda: before().replace("192.0.2.1", "192.0.2.9")
    assert main(["fence", "prove", "--here", "--show"], two) == 1
    assert "f2: changed since n1 tested it (kvmha fence prove tests it again)" in capsys.readouterr().out
    assert main(["fence", "prove", "--here"], two) == 0


def test_without_a_device_it_says_so(two, capsys):
    two.commands[QUERY] = cib(nodes=("n1", "n2"))
    assert main(["fence", "prove"], two) == 2
    assert "no fence device" in capsys.readouterr().err


def test_a_path_that_failed_is_told(two, capsys):
    logger = ("logger", "--journald")
    two.commands[logger] = ""
    two.commands[(fence_agent.program_path("fence_x"),)] = (1, "", f"Login failed with {PASSWORD}")
    assert main(["fence", "prove", "--here"], two) == 1
    assert "n1 cannot fence n2 by f2: " in capsys.readouterr().out
    (told,) = [text for text in two.heard if "KVMHA_ALERT_KIND=fence-path-failed" in text]
    assert "KVMHA_ALERT_SUBJECT=n2" in told
    assert PASSWORD not in told


@pytest.fixture
def drill(two, monkeypatch):
    """The drill power-cut, whose gate ``room`` is closed; that it cuts the power is the lab's test."""
    runs = []

    def prepare(request, _host):
        assert (request.drill, request.node) == ("power-cut", "n2")
        return asked(is_open=True).replace(gates=(Problem(code="room", level=BAD, said="no room for web1"),))

    def run(_runner):
        two.clock += 60
        runs.append(two.result)
        return outcome(result=two.result, breaches=())

    two.result = "passed"
    monkeypatch.setattr(preparation, "prepare_drill", prepare)
    monkeypatch.setattr(DrillRunner, "run", run)
    return runs


CYCLE = ("fence", "prove", "--node", "n2", "--power-cycle")


@pytest.mark.parametrize(("result", "code"), [("passed", 0), ("late", 1)])
def test_a_power_cycle_is_the_drill_and_ends_as_that_does(two, drill, capsys, result, code):
    two.result = result
    assert main([*CYCLE, "--confirm", "n2", "--despite", "room", "--json"], two) == code
    printed = json.loads(capsys.readouterr().out)
    assert (drill, printed["power_cycle"]["result"], printed["dry_run"]) == ([result], result, False)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("fence", "prove", "--level", "2"), "--level: needs --power-cycle"),
        ((*CYCLE, "--level", "0"), "--level: invalid number: 0 (expected 1 to 9)"),
        ((*CYCLE, "--level", "2"), "--level: n2 has no level 2 that can fence it (levels: 1: f2)"),
    ],
)
def test_a_wrong_level_is_refused_before_anything_is_tried(two, drill, capsys, words, message):
    assert main(list(words), two) == 2
    assert message in capsys.readouterr().err
    assert (drill, two.kept) == ([], {})


@pytest.mark.parametrize("option", ["--confirm=n2", "--dry-run"])
def test_a_closed_gate_keeps_the_power_on(two, drill, capsys, option):
    assert main([*CYCLE, option], two) == 2
    assert "room: no room for web1" in capsys.readouterr().err
    assert drill == []


def test_a_power_cycle_of_this_node_names_the_node_to_type_it_on(two, drill, capsys):
    assert main(["fence", "prove", "--node", "n1", "--power-cycle", "--confirm", "n1"], two) == 2
    assert "n1: cannot switch itself off (on n2: kvmha fence prove --node n1 --power-cycle)" in capsys.readouterr().err
    assert drill == []


def test_a_dry_run_tries_keeps_and_switches_nothing(two, drill, capsys):
    files = dict(two.files)
    assert main([*CYCLE, "--override", "room", "--dry-run", "--json"], two) == 0
    printed = capsys.readouterr()
    answer = json.loads(printed.out)
    assert (answer["dry_run"], answer["power_cycle"]["order"]["node"]) == (True, "n2")
    assert "would try f2 for n2 from n1" in printed.err
    assert (drill, two.kept, two.files, set(two.ran)) == ([], {}, files, {QUERY})
