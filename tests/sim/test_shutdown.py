"""What the shutdown of a node promises beside the invariants."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker.cib import shutdown_hold
from tests.sim import clusters, driver, faults, invariants
from tests.sim.faults import POWER
from tests.sim.guests import STOP
from tests.sim.plugin import judge
from tests.sim.tools.nut import UpsServers
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import power


def allow_stops(world):
    for name in power.GUESTS:
        world.guests.allow(name, STOP)
    return world


def fail_once(world, words):
    """Have the next step fail that has these words."""

    def on_step(_process, name):
        world.on_step = None if words in name else on_step
        return words in name

    world.on_step = on_step


def test_a_battery_that_ends_at_any_step_of_a_drain():
    case = power.NO_TIME_TO_MIGRATE
    points = [point for point in driver.find_points(case) if (point.kind, point.node) == (POWER, case.node)]
    judge(*driver.try_points(case, points))


def test_a_node_without_quorum_stops_its_guest_and_writes_no_hold():
    """Its configuration would be the newest after the boot, and undo what the others have changed meanwhile."""
    world = allow_stops(power.one_node_left())
    files = world.nodes["n1"].files
    before = files.read("/var/lib/pacemaker/cib/cib.xml")
    assert "no quorum: each node stops its own guests" in world.kvmha("n1", power.SHUT_DOWN, rc=0).out
    world.settle()
    assert not power.list_powered(world)
    assert files.read("/var/lib/pacemaker/cib/cib.xml") == before


def test_a_guest_migrates_live_if_the_battery_lasts():
    world = power.low_battery()()
    world.kvmha("n2", "cluster shutdown --ups", rc=0)
    world.settle()
    assert power.has_left_alone(world)


@pytest.mark.parametrize("query", ["crm_mon", "cibadmin --query"])
def test_one_failed_query_does_not_turn_the_drain_of_a_node_into_a_stop_of_all_guests(query):
    world = power.low_battery()()
    fail_once(world, query)
    assert "only this node's UPS fails" in world.kvmha("n2", "cluster shutdown --ups", rc=0).out
    world.settle()
    assert power.has_left_alone(world)


def test_a_guest_that_ignores_its_button_does_not_keep_the_nodes_on_a_battery():
    world = allow_stops(power.ups_for_each_node())
    world.part(Habits).ignore_power_button.add("db1")
    for name in world.part(UpsServers):
        world.part(UpsServers).lose_mains(name, 90)
    for node in world.nodes:
        world.kvmha(node, "cluster shutdown --ups", rc=0)
    assert world.wait_until(lambda: not power.list_powered(world), 90)
    assert "db1: no time is left for a clean shutdown, so its power is cut" in world.story(100)


@pytest.mark.parametrize(
    ("flags", "line", "boots"), [("OL", "--ups", 1), ("FSD OL", "--ups", 0), ("OL", "--confirm demo", 0)]
)
def test_a_node_boots_again_only_if_nothing_else_would_bring_it_back(flags, line, boots):
    world = allow_stops(power.ups_for_each_node())
    node, world.part(UpsServers)["ups@n2"].flags = world.nodes["n2"], flags
    before = node.boots
    world.kvmha("n2", f"cluster shutdown {line}", rc=0)
    world.settle()
    assert (node.boots - before, node.has_power) == (boots, bool(boots))


def test_a_step_that_fails_does_not_keep_the_node_on():
    world = allow_stops(clusters.three_nodes())
    fail_once(world, "systemctl stop --no-block pacemaker")
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    world.settle()
    assert "kvmha-shutdown: stop pacemaker: " in world.story(100)
    assert not power.list_powered(world)


def test_a_migration_is_ended_and_no_other_command():
    world = allow_stops(clusters.three_nodes())
    world.part(Habits).migrate_slowly.add("db1")
    migration = world.start("n1", "kvmha", "migrate", "db1", "n3")
    other = world.nodes["n1"].add_process(("kvmha", "log", "--guest", "migrate"))
    world.sleep(5)
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    assert "aborting the migration" in (done := world.finish(migration)).out + done.err
    assert other.is_alive
    world.settle()
    assert not power.list_powered(world)


def test_a_node_that_is_back_during_the_shutdown_leaves_the_hold_and_goes_off_again():
    world = allow_stops(clusters.three_nodes())
    world.part(Habits).ignore_power_button.add("db1")
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    world.sleep(1)
    invariants.cut_power(world, world.nodes["n3"])
    world.sleep(15)
    world.nodes["n3"].power_on()
    world.sleep(30)
    assert "n3: kvmha-shutdown-boot: the cluster is still shutting down" in world.story()
    assert shutdown_hold.read_end(world.nodes["n3"].part(Pacemaker).partition.cib.root) > world.wall_clock()
    world.settle()
    assert not power.list_powered(world)


@pytest.mark.parametrize("restarted", [(), ("n2", "n3")], ids=["lost", "never seen"])
def test_with_fencing_off_a_guest_starts_once_its_dead_node_is_named(restarted):
    world = clusters.three_nodes()
    assert world.run("n2", "crm_attribute", "--name", "stonith-enabled", "--update", "false").rc == 0
    world.settle()
    faults.inject(world, POWER, world.nodes["n1"], None)
    for name in restarted:
        invariants.cut_power(world, world.nodes[name])
    for name in restarted:
        world.nodes[name].power_on()
    world.settle()
    assert not invariants.find_places(world).get("web1")
    world.kvmha("n2", "cluster start --without n1", rc=0)
    assert invariants.find_places(world)["web1"] in ("n2", "n3")
