"""The only switch of a pair restarts."""

from __future__ import annotations

import pytest

from kvmha.alert import fence_race, silent_devices
from tests.sim import clusters, faults, invariants, pace, pair
from tests.sim.switch import Switch


def list_powered(world):
    return [name for name, node in world.nodes.items() if node.has_power]


def restart_switch(world, monkeypatch, seconds, *, loser="n2", **how):
    """Restart the switch, and check that the other host stays on, and that the loser is back without a command."""
    (survivor,) = (node for name, node in world.nodes.items() if name != loser)
    boots = survivor.boots
    switch = Switch(world, monkeypatch)
    switch.excuse(loser)
    switch.restart(seconds, **how)
    world.sleep(60)
    assert list_powered(world) == ["n1", "n2"], world.story()
    assert survivor.boots == boots, world.story()
    assert [len(each.members) for each in invariants.find_partitions(world)] == [2], world.story()


def test_pacemaker_alone_lets_both_hosts_switch_each_other_off(monkeypatch):
    monkeypatch.setattr(fence_race, "give_way", lambda *_: None)
    world = clusters.empty_nodes(2)
    switch = Switch(world, monkeypatch)
    switch.excuse("n1", "n2")
    switch.restart(35)
    world.sleep(60)
    assert not list_powered(world)
    faults.end_all(world)


@pytest.mark.parametrize("seconds", [*range(2, 15), 20, 27, 28, 32, 33, 35, 47, 48, 50, 53, 58, 75, 120, 450])
def test_one_host_stays_on_and_the_other_comes_back(monkeypatch, seconds):
    restart_switch(clusters.empty_nodes(2), monkeypatch, seconds)


@pytest.mark.parametrize("seconds", [6, 8, 9, 10, 11, 12, 14, 20, 28, 35, 50, 120, 450])
def test_a_dead_switch_may_keep_the_carrier(monkeypatch, seconds):
    restart_switch(clusters.empty_nodes(2), monkeypatch, seconds, keeps_carrier=True)


@pytest.mark.parametrize("has_firewall", [False, True])
def test_a_dead_host_whose_controller_works_is_fenced_without_a_wait(monkeypatch, has_firewall):
    if has_firewall:
        monkeypatch.setattr(silent_devices, "_is_silent", lambda host, _address: host.sleep(1.5) or True)
    world = clusters.empty_nodes(2)
    Switch(world, monkeypatch)
    faults.inject(world, faults.POWER, world.nodes["n1"])
    world.sleep(15)
    assert "n2: fences n1" in world.story()


@pytest.mark.parametrize("blocked_s", [30, 120])
def test_the_switch_forwards_long_after_its_carrier_is_back(monkeypatch, blocked_s):
    restart_switch(clusters.empty_nodes(2), monkeypatch, 15, blocked_s=blocked_s)


@pytest.mark.parametrize("seconds", [9, 35, 450])
def test_the_guests_of_the_survivor_keep_their_processes_on_drbd(monkeypatch, seconds):
    restart_switch(pair.busy_pair(), monkeypatch, seconds)


def test_the_chosen_survivor_is_the_one_that_stays_on(monkeypatch):
    world = pair.pair()
    world.kvmha("n1", "migrate web1 n2", rc=0)
    world.sleep(30)
    assert "n2 should survive" in world.kvmha("n1", "survivor --apply", rc=0).out
    world.settle()
    restart_switch(world, monkeypatch, 35, loser="n1")


@pytest.mark.parametrize(("name", "target"), [("web1", "n2"), ("mail", "n1")])
def test_one_host_stays_on_if_a_guest_is_migrating(monkeypatch, name, target):
    world = pace.slow_down(pair.busy_pair(), "migration_s")
    world.start("n1", "kvmha", "migrate", name, target)
    world.sleep(30)
    switch = Switch(world, monkeypatch)
    switch.excuse("n1", "n2")
    switch.restart(35)
    assert not world.wait_until(lambda: not list_powered(world), 90), world.story()
    assert list_powered(world) == ["n1", "n2"]


def test_the_host_that_gives_way_takes_over_if_the_other_has_died_meanwhile(monkeypatch):
    world = pair.pair()
    world.after(20, faults.inject, world, faults.POWER, world.nodes["n1"])
    Switch(world, monkeypatch).restart(35)
    assert world.wait_until(lambda: invariants.find_places(world) == {"web1": "n2"}, fence_race.HEAD_START_S + 40)


def test_after_the_steps_of_the_manual_nobody_is_fenced(monkeypatch):
    world = pair.busy_pair()
    world.kvmha("n1", "drain n2", rc=0)
    assert world.run("n2", "systemctl", "stop", "pacemaker", "corosync").rc == 0
    world.settle()
    Switch(world, monkeypatch).restart(75)
    assert not any(each.is_held for each in invariants.find_qemus(world))
    world.kvmha("n1", "cluster start", rc=0)
    world.kvmha("n1", "undrain n2", rc=0)
    assert " fences " not in world.story(1000)
