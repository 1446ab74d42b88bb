"""What the shutdown of a node promises beside the invariants."""

from __future__ import annotations

import pytest

from kvmha.policy.maintenance.package_updates import INSTALL_UNIT
from kvmha.tools.pacemaker.cib import shutdown_hold
from kvmha.tools.systemd import systemctl
from tests.sim import clusters, driver, faults, invariants
from tests.sim.faults import POWER
from tests.sim.guests import STOP
from tests.sim.plugin import judge
from tests.sim.tools.nut import Ups, UpsServers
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


BATTERY_PARTS = 16
"""The drain has over 150 steps, and each takes seconds."""


@pytest.mark.parametrize("part", range(BATTERY_PARTS))
def test_a_battery_that_ends_at_any_step_of_a_drain(part):
    case = power.NO_TIME_TO_MIGRATE
    points = [point for point in driver.find_points(case) if (point.kind, point.node) == (POWER, case.node)]
    assert len(points) >= BATTERY_PARTS
    judge(driver.try_points(case, points[part::BATTERY_PARTS]))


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
    node = world.nodes["n2"]
    world.part(UpsServers)["ups@n2"].flags = flags
    before = node.boots
    world.kvmha("n2", f"cluster shutdown {line}", rc=0)
    world.settle()
    assert (node.boots - before, node.has_power) == (boots, bool(boots))


def begin_on_one_ups():
    """Return a cluster that shuts down for the battery of its one UPS, whose server is n1, and that UPS."""
    world = allow_stops(clusters.three_nodes())
    ups = world.part(UpsServers)["ups@n1"] = Ups()
    world.part(UpsServers).lose_mains("ups@n1", 300)
    for name, node in world.nodes.items():
        role = "primary" if name == "n1" else "secondary"
        node.files.put("/etc/nut/upsmon.conf", f"MONITOR ups@n1 1 none none {role}\n")
    world.kvmha("n1", "cluster shutdown --ups", rc=0)
    return world, ups


@pytest.mark.parametrize("answers", [True, False], ids=["its server stays", "its server goes first"])
def test_all_nodes_boot_once_if_the_mains_return_to_their_ups(answers):
    world, ups = begin_on_one_ups()
    boots = [node.boots + 1 for node in world.nodes.values()]
    ups.flags = "OL"

    def on_step(_process, name):
        if "stop --no-block pacemaker" in name:
            ups.is_answering = answers

    world.on_step = on_step
    world.settle()
    assert power.is_whole(world), world.story(100)
    assert [node.boots for node in world.nodes.values()] == boots


def test_the_cluster_comes_back_if_the_mains_return_when_only_the_ups_server_is_on():
    world, ups = begin_on_one_ups()
    assert world.wait_until(lambda: power.list_powered(world) == ["n1"], 120)
    ups.flags = "OL"
    world.settle()
    assert power.is_whole(world)


def test_a_slow_node_does_not_shut_those_down_again_that_have_booted_with_the_mains():
    world, ups = begin_on_one_ups()
    boots = [node.boots + 1 for node in world.nodes.values()]
    ups.flags = "OL"
    assert world.run("n3", *systemctl.transient_argv(INSTALL_UNIT, "sleep", "100")).rc == 0
    world.sleep(400)
    world.settle()
    assert power.is_whole(world), world.story(100)
    assert [node.boots for node in world.nodes.values()] == boots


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
    # Else the others may tell it first.
    world.on_step = lambda _process, name: name.startswith("ssh") and "n3" in name.split()[1]
    world.nodes["n3"].power_on()
    world.sleep(30)
    world.on_step = None
    assert "n3: kvmha-shutdown-boot: the cluster is still shutting down" in world.story(), world.story()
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


@pytest.mark.parametrize(("start_s", "stop_s"), [(1, 3), (5, 5), (20, 5)])
@pytest.mark.lasting_fault("each start of db1 fails")
def test_a_cluster_start_does_not_take_a_failing_start_for_a_running_guest(start_s, stop_s):
    """Pacemaker shows the guest on a node while its start runs, and from the failure until the end of the stop."""
    world = power.one_node_left()

    def on_step(process, name):
        is_agent = process.env.get("OCF_RESOURCE_INSTANCE") == "db1"
        if is_agent and "createXML" in name:
            world.sleep(start_s)
            return True
        if is_agent and process.argv[-1] == "stop" and name.endswith(": open"):
            world.sleep(stop_s)
        if name.startswith("crm_mon") and process.argv[1:] == ["cluster", "start"]:
            world.sleep(stop_s + 1)
        return False

    world.on_step = on_step
    assert "db1: Pacemaker starts it on no node" in world.kvmha("n1", "cluster start", rc=1).out
