"""Drills on the faults that the world has: each passes, and nothing of it is left, whoever dies on the way."""

from __future__ import annotations

import json
import signal

import pytest

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import ABORTED, ERROR, PASSED
from tests.places import FAULT_STATES
from tests.sim import driver, faults, invariants
from tests.sim.guests import END
from tests.sim.tools import timers
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import drills
from tests.sim.verbs.backups import with_backup

OF_N2 = "--node n2 --destructive --confirm n2"
OF_ALL = "--destructive --confirm demo"

DRILLS = {
    "reset": (OF_N2, ["db1"]),
    "shutdown": (OF_N2, []),
    "corosync-killed": (OF_N2, ["db1"]),
    "links-cut": (OF_N2, ["db1"]),
    "partition": (f"{OF_ALL} --hold 20", ["web1", "db1"]),
    "migrate-all": ("", []),
    "rolling-reboot": (OF_ALL, []),
}
"""The options of those that verbs/drills.py does not have, and the guests that they may end."""


def start(name):
    world = with_backup()
    (options, guests) = DRILLS[name]
    world.events.clear()
    for guest in guests:
        world.guests.allow(guest, END)
    return world, world.start("n1", "kvmha", "drill", "run", name, *options.split())


def finish(world, runner):
    driver.finish(world, runner)
    host = world.nodes["n1"].host
    return drill_store.read_outcome(host, drill_store.list_ids(host)[-1])


def is_noted(world, node="n2"):
    return any(map(world.nodes[node].files.find, FAULT_STATES))


def check_nodes_are_well(world):
    world.settle()
    assert [
        name for name, node in world.nodes.items() if not node.is_up or node.is_cut_off or is_noted(world, name)
    ] == []
    invariants.check_guests_run(world)
    invariants.check_nothing_left(world)


@pytest.mark.parametrize("name", DRILLS)
def test_it_passes_and_leaves_nothing(name):
    world, runner = start(name)
    outcome = finish(world, runner)
    assert (outcome.result, outcome.breaches) == (PASSED, ()), (outcome.message, world.story())
    assert drills.is_reverted(world)
    check_nodes_are_well(world)
    if name == "corosync-killed":
        phases = [moment.phase for moment in outcome.moments if moment.subject == "n2"]
        assert (phases[0], phases[-1]) == ("fault", "node back")
        assert [(each.name, each.process_up > 0) for each in outcome.recoveries] == [("db1", True)]


def is_told(world):
    """Tell whether n2 has answered, and has its fault still to come."""
    return any(record["state"] == drill_store.STRUCK for record in drills.read_records(world))


def is_off(world):
    return not world.nodes["n2"].is_up


def is_migrating(world):
    world.part(Habits).migrate_slowly.add("db1")
    return any(each.job for each in invariants.find_qemus(world))


def is_cut_off(world):
    return world.nodes["n2"].is_cut_off


@pytest.mark.parametrize(
    ("name", "is_moment"),
    [
        ("shutdown", is_told), ("shutdown", is_off), ("reset", is_off), ("links-cut", is_told), ("partition", is_told),
        ("migrate-all", is_migrating), ("rolling-reboot", is_migrating), ("rolling-reboot", is_off),
    ],
)  # fmt: skip
def test_when_the_runner_dies_the_next_command_reverts_it(name, is_moment):
    world, runner = start(name)
    assert world.wait_until(lambda: is_moment(world), 300)
    runner.end()
    drills.check_reverted(world)
    check_nodes_are_well(world)
    if is_moment is is_told:
        assert not any(words in world.story(1000) for words in ("links cut", "power off")), "it has come all the same"


def test_when_the_runner_dies_and_nobody_comes_the_nodes_revert_it_themselves():
    world, runner = start("partition")
    timers.stop(world, "kvmha-lost-drill.path")
    assert world.wait_until(lambda: is_cut_off(world), 300)
    runner.end()
    check_nodes_are_well(world)
    for node in world.nodes.values():
        node.part(Corosync).token = 30_000
    fault = {"name": "links-cut", "id": "d1", "hold_s": 1.0}
    assert world.run("n2", "kvmha", "at-node", "drill-inject", json.dumps({"node": "n2", "fault": fault})).rc == 0
    assert world.wait_until(lambda: is_cut_off(world), 5)
    check_nodes_are_well(world)
    assert "fences" not in world.story(1000)


def test_a_partition_is_taken_back_where_a_node_was_not_reached():
    """The two that have heard nothing of it would keep quorum, and fence the others."""
    world, runner = start("partition")
    world.on_step = lambda _process, name: name.startswith("ssh") and "n3 'kvmha at-node drill-inject" in name
    outcome = finish(world, runner)
    assert (outcome.result, outcome.breaches, "Input/output error" in outcome.message) == (ERROR, (), True)
    check_nodes_are_well(world)
    assert "links cut" not in world.story(1000)


def test_an_interrupted_drill_ends_its_command_and_the_guest_stays():
    world, runner = start("migrate-all")
    assert world.wait_until(lambda: is_migrating(world), 300)
    runner.send_signal(signal.SIGINT)
    assert finish(world, runner).result == ABORTED
    assert drills.is_reverted(world)
    check_nodes_are_well(world)
    assert "db1: has migrated" not in world.story(1000)


def test_a_node_that_is_cut_off_does_not_take_a_drain_for_reverted():
    world = drills.with_dead_runner()
    faults.inject(world, faults.CUT, world.nodes["n1"], None)
    assert "n2: may still be in standby" in world.kvmha("n1", "drill abort", rc=2).err
    world.settle()
    faults.end_all(world)
    assert drills.is_in_standby(world, "n2")
    drills.check_reverted(world)
