"""What a process of the shutdown or of a fencing has begun, another one ends."""

from __future__ import annotations

import pytest

from kvmha.store.files import POWER_ON_NOTES
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import shutdown_hold, ups_drain
from tests.sim import clusters, invariants, pair
from tests.sim.guests import END
from tests.sim.test_shutdown import allow_stops
from tests.sim.tools import timers
from tests.sim.tools.nut import Ups, UpsServers
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.qemu import Habits
from tests.sim.verbs import power

ENDS_LEFTOVERS = "cluster start --due"


def read_cib(world, node="n1"):
    return world.nodes[node].part(Pacemaker).partition.cib


def lose(world, name):
    invariants.cut_power(world, world.nodes[name])
    world.nodes[name].is_broken = True


def dead_in_drain():
    """Return the nodes after n2 has lost its battery while it shut db1 down."""
    world = power.low_battery("db1")()
    timers.stop(world, "kvmha-power.timer")
    world.part(Habits).ignore_power_button.add("db1")
    world.guests.allow("db1", END)
    world.kvmha("n2", "cluster shutdown --ups", rc=0)
    assert world.wait_until(lambda: "shutting down: db1" in world.story(), 60)
    lose(world, "n2")
    world.settle()
    return world


def test_the_guests_of_a_node_that_dies_in_its_drain_start_after_the_fencing():
    assert power.has_left_alone(dead_in_drain())


def test_what_that_node_has_left_is_removed_by_another_and_its_standby_ends_with_its_boot():
    world = dead_in_drain()
    assert "kvmha-cold-db1" in read_cib(world).text
    world.kvmha("n3", ENDS_LEFTOVERS, rc=0)
    assert "kvmha-cold-db1" not in read_cib(world).text
    assert invariants.find_leftovers(world) == ["standby of n2"]
    power.switch_all_on(world)
    assert (invariants.find_leftovers(world), "kvmha-ups-standby" in read_cib(world).text) == ([], False)


def test_a_drained_node_that_has_lost_its_mark_ends_its_standby_by_the_timer():
    world = dead_in_drain()
    world.nodes["n2"].files.remove("/var/lib/kvmha/shutdown.json")
    power.switch_all_on(world)
    world.kvmha("n1", ENDS_LEFTOVERS, rc=0)
    assert invariants.find_leftovers(world) == ["standby of n2"]
    world.kvmha("n2", ENDS_LEFTOVERS, rc=0)
    assert invariants.find_leftovers(world) == []


def test_a_guest_that_is_on_its_drained_node_again_does_not_move_cold_for_ever():
    world = clusters.three_nodes()
    timers.stop(world, "kvmha-power.timer")
    root = cib.parse_tree(read_cib(world).text)
    ups_drain.move_cold(root, ["db1"], "n2", now=world.wall_clock())
    guest = cib.format_tree(root.find(".//primitive[@id='db1']"))
    assert world.run("n1", "cibadmin", "--modify", "--xml-text", guest).rc == 0
    for node, is_left in (("n1", True), ("n2", False)):
        world.kvmha(node, ENDS_LEFTOVERS, rc=0)
        assert ("kvmha-cold-db1" in read_cib(world).text) == is_left


@pytest.mark.parametrize(("nodes", "state"), [("n3", "standby"), ("n3", "maintenance"), ("n1 n3", "standby")])
def test_a_node_that_takes_no_guests_still_votes_so_one_empty_ups_stops_one_node(nodes, state):
    world = power.low_battery()()
    for node in nodes.split():
        assert world.run("n1", "crm_attribute", "--node", node, "--name", state, "--update", "on").rc == 0
    world.settle()
    assert "only this node's UPS fails" in world.kvmha("n2", "cluster shutdown --ups --dry-run", rc=0).out


def test_the_others_go_on_beside_a_node_in_standby():
    world = power.low_battery()()
    world.kvmha("n1", "drain n3", rc=0)
    world.kvmha("n2", "cluster shutdown --ups", rc=0)
    world.settle()
    assert power.has_left_alone(world)
    power.switch_all_on(world)
    assert invariants.find_leftovers(world) == ["standby of n3"]


def shutdown_without_n3(slow_s):
    """Return the nodes in a shutdown that n3, which is off and has no mark, knows nothing of."""
    world = allow_stops(clusters.three_nodes())
    assert world.run("n3", "systemctl", "poweroff").rc == 0
    world.settle()
    if slow_s:
        world.part(Habits).ignore_power_button.add("db1")
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    world.sleep(slow_s)
    return world


def test_a_node_that_joins_a_shutdown_goes_off_too():
    world = shutdown_without_n3(15)
    world.events.clear()
    world.nodes["n3"].power_on()
    assert world.wait_until(lambda: not power.list_powered(world), 120), world.story()
    assert "n3: start" not in world.story()


def test_a_node_that_joins_when_the_others_have_stopped_pacemaker_starts_no_guest():
    """Its configuration has no hold, and the others still give it quorum."""
    world = shutdown_without_n3(0)
    world.on_step = lambda _process, name: "corosync-cpgtool" in name and world.sleep(3)
    assert world.wait_until(lambda: not any(each.part(Pacemaker).is_running for each in world.nodes.values()), 60)
    world.events.clear()
    world.nodes["n3"].power_on(0.1)
    world.sleep(0.5)
    world.on_step = None
    assert world.wait_until(lambda: not power.list_powered(world), 120), world.story()
    assert "boots on" not in world.story()


def test_a_guest_on_drbd_that_has_no_time_to_migrate_starts_on_the_other_node():
    world = pair.pair()
    for name, node in world.nodes.items():
        world.part(UpsServers)[f"ups@{name}"] = Ups()
        node.files.put("/etc/nut/upsmon.conf", f"MONITOR ups@{name} 1 none none primary\n")
    pair.apply(world, "power: {nodes: {n1: ups@n1, n2: ups@n2}}\n")
    world.part(UpsServers).lose_mains("ups@n1", 80)
    world.part(Habits).migrate_slowly.add("web1")
    world.guests.allow("web1", END)
    world.kvmha("n1", "cluster shutdown --ups", rc=0)
    assert world.wait_until(lambda: power.list_powered(world) == ["n2"], 80), world.story()
    world.settle()
    assert (invariants.find_places(world), "fences n1" in world.story().rpartition("--ups")[2]) == (
        {"web1": "n2"},
        False,
    )


def test_a_node_whose_own_ups_fails_while_its_pacemaker_is_stopped_takes_no_other_along():
    world = power.low_battery()()
    world.kvmha("n1", "drain n2", rc=0)
    assert world.run("n2", "systemctl", "stop", "pacemaker").rc == 0
    world.kvmha("n2", "cluster shutdown --ups", rc=0)
    world.settle()
    assert power.has_left_alone(world)


@pytest.mark.parametrize(("others_have_mains", "powered"), [(True, ["n1", "n3"]), (False, [])])
def test_a_node_that_joins_after_its_upsmon_has_called_decides_then(others_have_mains, powered):
    """As after a boot on an empty battery."""
    world = allow_stops(power.low_battery()())
    world.kvmha("n1", "drain n2", rc=0)
    world.kvmha("n1", "undrain n2", rc=0)
    for name in () if others_have_mains else ("ups@n1", "ups@n3"):
        world.part(UpsServers).lose_mains(name, 600)
    for verb in ("stop", "start"):
        assert world.run("n2", "systemctl", verb, "pacemaker").rc == 0
    world.on_step = lambda _process, name: "kvmha-*.timer" in name and world.sleep(3)
    boots = [node.boots for node in world.nodes.values()]
    world.kvmha("n2", "cluster shutdown --ups", rc=0)
    world.settle()
    assert [node.boots for node in world.nodes.values()] == boots, world.story()
    assert (power.list_powered(world), power.has_all_guests(world)) == (powered, others_have_mains)


def test_the_hold_does_not_wait_for_other_work_so_the_guests_of_a_node_that_dies_start_nowhere():
    world = allow_stops(clusters.three_nodes())
    for node in world.nodes.values():
        node.add_process(("python3", "/usr/bin/kvmha", "backup", "run"), on_signal=lambda _process, _number: None)
    world.kvmha("n2", power.SHUT_DOWN, rc=0)
    lose(world, "n1")
    world.settle()
    assert not power.list_powered(world)
    assert "start web1" not in world.story(1000).rpartition(power.SHUT_DOWN)[2]


def held_by_all():
    world = allow_stops(clusters.three_nodes())
    timers.stop(world, "kvmha-power.timer")
    world.part(Habits).ignore_power_button.add("db1")
    world.kvmha("n1", power.SHUT_DOWN, rc=0)
    world.sleep(10)
    return world


def test_a_hold_is_removed_when_no_node_shuts_down_any_more_and_not_before():
    world = held_by_all()
    for node in world.nodes:
        world.kvmha("n1", ENDS_LEFTOVERS, rc=0)
        assert shutdown_hold.read_end(read_cib(world).root)
        assert world.run(node, "systemctl", "stop", "kvmha-shutdown").rc == 0
    world.settle()
    world.kvmha("n1", ENDS_LEFTOVERS, rc=0)
    world.settle()
    assert (power.is_whole(world), invariants.find_leftovers(world)) == (True, [])


def test_a_hold_stays_while_a_node_that_has_stopped_its_pacemaker_is_still_on():
    world = held_by_all()
    assert world.run("n3", "systemctl", "stop", "kvmha-shutdown").rc == 0
    assert world.wait_until(lambda: world.story().count("Pacemaker has stopped") >= 2, 200)
    world.sleep(5)
    world.kvmha("n3", ENDS_LEFTOVERS, rc=0)
    assert shutdown_hold.read_end(read_cib(world, "n3").root)


def drained_n3():
    world = clusters.three_nodes()
    world.kvmha("n1", "drain n3", rc=0)
    world.settle()
    return world


def test_a_node_in_standby_that_is_switched_off_by_hand_stays_off():
    world = drained_n3()
    invariants.cut_power(world, world.nodes["n3"])
    world.settle()
    world.sleep(600)
    for node in ("n1", "n2"):
        world.kvmha(node, ENDS_LEFTOVERS, rc=0)
        world.kvmha(node, "fence power-on", rc=0)
    assert power.list_powered(world) == ["n1", "n2"]


def set_until_reboot(world, name, value):
    assert world.run("n1", "crm_attribute", "--node", "n3", "--name", name, "--lifetime", "reboot", *value).rc == 0
    world.settle()
    watch(world, *world.nodes)


def watch(world, *nodes):
    for node in nodes:
        world.kvmha(node, "cluster watch", rc=0)


@pytest.mark.parametrize("name", ["standby", "maintenance"])
def test_a_node_in_standby_until_its_reboot_stays_off_too_but_only_once(name):
    world = clusters.three_nodes()
    set_until_reboot(world, name, ("--update", "on"))
    invariants.cut_power(world, world.nodes["n3"])
    assert world.wait_until(lambda: "fences n3" in world.story(), 60)
    watch(world, "n1", "n2")
    world.sleep(200)
    world.kvmha("n1", ENDS_LEFTOVERS, rc=0)
    assert power.list_powered(world) == ["n1", "n2"]
    world.nodes["n3"].power_on()
    world.settle()
    watch(world, *world.nodes)
    invariants.cut_power(world, world.nodes["n3"])
    world.sleep(120)
    assert power.is_whole(world)


def test_a_node_in_standby_comes_back_from_a_reboot_that_somebody_has_asked_for():
    world = drained_n3()
    assert world.run("n1", "stonith_admin", "--reboot", "n3", "--timeout", "60").rc == 0
    world.settle()
    assert power.is_whole(world)


def test_a_fenced_node_whose_alert_agents_have_died_is_switched_on_by_the_timer():
    world = clusters.three_nodes()
    timers.stop(world, "kvmha-power.timer")
    invariants.cut_power(world, world.nodes["n3"])
    assert world.wait_until(lambda: world.nodes["n2"].files.find(f"{POWER_ON_NOTES.path}/n3"), 60)
    for node in world.nodes.values():
        for process in [each for each in node.processes.values() if "power-on" in " ".join(each.argv)]:
            process.end()
    world.sleep(180)
    assert power.list_powered(world) == ["n1", "n2"]
    world.kvmha("n2", ENDS_LEFTOVERS, rc=0)
    world.settle()
    assert power.is_whole(world)
    world.kvmha("n1", ENDS_LEFTOVERS, rc=0)
    assert not any(node.files.find(f"{POWER_ON_NOTES.path}/n3") for node in world.nodes.values())
