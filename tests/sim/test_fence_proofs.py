"""Each fencing level is proven by a test in which that node dies, and no other."""

from __future__ import annotations

import json
import re
import signal

import pytest

from kvmha.store.attributes import LEVEL_TESTS
from tests.sim import clusters, faults, invariants, mains
from tests.sim.guests import END
from tests.sim.test_host_files import with_sbd
from tests.sim.tools.fencing_levels import EmptyOutlet
from tests.sim.tools.sbd import Sbd
from tests.sim.verbs.backups import with_backup

pytestmark = pytest.mark.covers("kvmha/features/drill/", "kvmha/policy/", "tests/sim/tools/")

CYCLE = "fence prove --node n2 --power-cycle --confirm n2"
SELF_FENCING = "drill run self-fencing --node n1 --destructive --confirm n1"


def apply(world):
    world.kvmha("n1", f"cluster apply {mains.DESCRIPTION}", rc=0)
    world.settle()


@clusters.stored
def with_strip():
    """Return three nodes with a power strip as second level. db1 runs on n2."""
    world = mains.describe_strip(with_backup())
    apply(world)
    world.kvmha("n1", "fence prove", rc=0)
    world.guests.allow("db1", END)
    return world


def set_plug(world, plug):
    """Change the outlet of n2 in the configuration, past the checks of cluster.yaml."""
    pair = f'<nvpair id="fence-n2-2-instance_attributes-plug" value="{plug}"/>'
    assert world.run("n1", "cibadmin", "--modify", "--xml-text", pair).rc == 0
    world.settle()


def read_status(world, node="n1"):
    return json.loads(world.kvmha(node, "status --json").out)


def read_point(world, node="n1"):
    return next(point for point in read_status(world, node)["points"] if point["name"] == "fencing")


def count_boots(world):
    return {name: node.boots for name, node in world.nodes.items()}


def assert_bad_until_proven(world, reason):
    world.settle()
    assert all(node.is_up for node in world.nodes.values()), world.story()
    set_plug(world, "2")
    point = read_point(world)
    assert (point["level"], point["said"]) == ("bad", f"level 2 of n2 (fence-n2-2) failed its test: {reason}")
    world.guests.allow("db1", END)
    world.kvmha("n1", f"{CYCLE} --level 2", rc=0)
    assert read_point(world)["level"] == "reduced"


@pytest.mark.slow(rare="six power cycles")
def test_status_is_well_only_when_each_level_has_switched():
    world = with_strip()
    assert read_point(world)["said"].startswith("proven: no level; not proven: level 1 of n1, n2, n3 and level 2 of")
    world.kvmha("n1", CYCLE, rc=0)
    assert read_point(world)["said"].startswith("proven: level 1 of n2; not proven: level 1 of n1, n3 and level 2")
    assert re.search(r"n2 +2 +fence-n2-2 +proven +just now", world.kvmha("n1", f"{CYCLE} --level 2", rc=0).out)
    assert [loss["said"] for loss in read_status(world, "n3")["losses"]] == ["n2 was fenced in a test, and is back"]
    assert "power cycle of n2, level 2" in world.kvmha("n3", "tasks", rc=0).out
    for tester, target, level in (("n1", "n3", 1), ("n1", "n3", 2), ("n2", "n1", 1), ("n2", "n1", 2)):
        assert read_point(world)["level"] == "reduced"
        invariants.excuse(world, world.nodes[target])
        world.kvmha(tester, f"fence prove --node {target} --power-cycle --level {level} --confirm {target}", rc=0)
        world.settle()
    point = read_point(world)
    assert (point["level"], point["said"].startswith("each level is proven on every node")) == ("well", True)
    invariants.cut_power(world, world.nodes["n2"])
    world.settle()
    assert "n2 was fenced, and is back" in [loss["said"] for loss in read_status(world)["losses"]]


def test_an_empty_outlet_fails_the_proof_and_gets_its_power_back():
    world = with_strip()
    boots = count_boots(world)
    set_plug(world, "7")
    world.kvmha("n1", f"{CYCLE} --level 2", rc=1)
    assert count_boots(world) == boots
    assert world.part(EmptyOutlet).switchings == ["off", "on"]
    assert "failed its test" in world.kvmha("n1", "drill run links-cut --node n2 --destructive --confirm n2", rc=2).err
    assert_bad_until_proven(world, "n2 ran on, while its devices reported it off")


def test_the_outlet_of_another_node_fails_the_proof():
    world = with_strip()
    set_plug(world, "3")
    invariants.excuse(world, world.nodes["n3"])
    world.kvmha("n1", f"{CYCLE} --level 2", rc=1)
    assert_bad_until_proven(world, "n3 went off, and only n2 should")


def test_the_target_gives_the_power_back_if_the_outlet_feeds_the_node_that_switches():
    world = with_strip()
    set_plug(world, "1")
    invariants.excuse(world, world.nodes["n1"])
    world.kvmha("n1", f"{CYCLE} --level 2")
    assert_bad_until_proven(world, "n1 went off, and only n2 should")


@pytest.mark.slow(rare="a test that is cut short")
@pytest.mark.parametrize("ending", [signal.SIGKILL, signal.SIGINT])
def test_a_test_that_is_cut_short_proves_nothing_and_leaves_no_outlet_off(ending):
    world = with_strip()
    set_plug(world, "7")
    command = world.start("n1", "kvmha", *CYCLE.split(), "--level", "2")
    assert world.wait_until(lambda: world.part(EmptyOutlet).switchings, 300)
    command.send_signal(ending)
    world.sleep(30)
    assert world.part(EmptyOutlet).switchings == ["off", "on"]
    assert "the test of level 2 of n2 has not ended with a result" in read_point(world)["said"]
    set_plug(world, "2")


@pytest.mark.slow(rare="a cluster of two versions")
def test_an_earlier_version_finds_the_power_cycle_and_its_own_counts_for_that_level():
    world = with_strip()
    world.kvmha("n1", CYCLE, rc=0)
    assert world.run("n1", "crm_attribute", "--node", "n2", "--name", LEVEL_TESTS.place, "--delete").rc == 0
    answer = json.loads(world.kvmha("n1", "fence prove --node n2 --json", rc=0).out)
    assert [(path["device"], path["node"]) for path in answer["paths"] if path["cycled_at"]] == [("fence-n2", "n1")]
    assert [level["state"] for level in answer["levels"]] == ["proven", "untested"]


@pytest.mark.parametrize("line", ["fence prove --node n2", CYCLE])
def test_a_cib_that_fails_after_the_proof_is_not_called_a_refusal(line):
    """Exit code 2 says that nothing was done."""
    world = with_strip()
    command = world.start("n1", "kvmha", *line.split())
    steps = []

    def count(process, name):
        if process.origin is command and name == "cibadmin --query":
            steps.append(name)

    world.on_step = count
    assert world.finish(command).rc == 0

    world = with_strip()
    command = world.start("n1", "kvmha", *line.split())

    def fail_the_last(process, name):
        if process.origin is command and name == "cibadmin --query":
            steps.pop()
            return not steps and faults.inject(world, faults.ERROR, command.node, command)
        return False

    world.on_step = fail_the_last
    done = world.finish(command)
    assert (done.rc, steps) == (1, []), done.err
    assert "Input/output error" in done.err


@clusters.stored
def with_watchdogs(has_controllers):
    """Return three nodes with sbd. web1 runs on n1."""
    world = with_sbd()
    if not has_controllers:
        apply(mains.describe(world, r" +fencing: .*\n", ""))
    world.kvmha("n1", "fence prove")
    clusters.age(world)
    world.guests.allow("web1", END)
    return world


@pytest.mark.slow(rare="the test of a watchdog")
def test_a_watchdog_behind_a_controller_is_proven_by_its_drill():
    world = with_watchdogs(True)
    refused = world.kvmha("n2", "fence prove --node n1 --power-cycle --level 2 --confirm n1", rc=2).err
    assert "switches no power (kvmha drill run self-fencing --node n1 --destructive proves its watchdog)" in refused
    world.kvmha("n2", SELF_FENCING, rc=0)
    assert "n1: reset by its watchdog" in world.story(1000)
    assert read_point(world)["said"].startswith("proven: level 2 of n1; not proven")


@pytest.mark.slow(rare="the test of a watchdog")
def test_with_sbd_alone_only_that_drill_may_run_until_it_has_passed():
    world = with_watchdogs(False)
    point = read_point(world, "n2")
    assert (point["level"], point["said"]) == ("reduced", "the watchdogs never reset n1, n2, n3 in a test")
    assert point["remedy"] == "kvmha drill run self-fencing --node n1 --destructive"
    links_cut = "drill run links-cut --node n1 --destructive --dry-run"
    assert "the watchdog of n1 is not proven" in world.kvmha("n2", links_cut, rc=2).err
    world.kvmha("n2", SELF_FENCING, rc=0)
    assert read_point(world)["said"] == "the watchdogs never reset n2, n3 in a test"
    world.kvmha("n2", links_cut, rc=0)


@pytest.mark.slow(rare="the test of a watchdog")
@pytest.mark.lasting_fault
def test_a_watchdog_that_does_not_reset_fails_its_drill(monkeypatch):
    world = with_watchdogs(False)
    world.kvmha("n2", "guest stop web1", rc=0)
    monkeypatch.setattr(Sbd, "reset", lambda _self: None)
    world.kvmha("n2", f"{SELF_FENCING} --hold 60 --limit 120", rc=1)
    point = read_point(world, "n2")
    assert (point["level"], "n1 ran on, while the cluster counted it as reset" in point["said"]) == ("bad", True)
