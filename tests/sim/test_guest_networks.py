"""A guest's way out: its port, its bridge's uplink, and spanning tree. The invariants fail a test at any restart."""

from __future__ import annotations

import json

import pytest

from tests.sim import clusters, faults, invariants, mailboxes, pair
from tests.sim.test_needless_restarts import WEB, alerts, find, pass_time
from tests.sim.test_same_things import bridged, find_bad, lose, set_carrier
from tests.sim.tools import timers
from tests.sim.tools.links import Links, is_reached
from tests.sim.tools.services import Services


def restart_network(world, node="n2"):
    faults.inject(world, faults.NETWORK_RESTART, world.nodes[node])


def test_ports_are_put_back_after_each_restart_of_the_network():
    world = mailboxes.connect(bridged())
    shop = find(world, "shop")
    for count in (1, 2):
        restart_network(world)
        assert not is_reached(shop)
        assert world.wait_until(lambda: is_reached(shop), timers.WATCH_S + 2), world.story()
        world.sleep(1)
        assert len(alerts(world, "network-port")) == 2 * count
    assert "shop: its port vnet0 has left br1 on n2 (a restart" in " ".join(alerts(world, "network-port"))
    assert find(world, "shop") is shop
    assert not find_bad(world)
    assert not alerts(world, "network-cut")


def test_ports_are_put_back_on_a_pair_in_maintenance():
    world = pair.busy_pair()
    maintenance = ("crm_attribute", "--type", "crm_config", "--name", "maintenance-mode", "--update")
    world.run("n1", *maintenance, "true")
    for node in world.nodes:
        restart_network(world, node)
    assert not all(map(is_reached, invariants.find_qemus(world)))
    world.sleep(timers.WATCH_S + 2)
    assert all(map(is_reached, invariants.find_qemus(world)))
    world.run("n1", *maintenance, "false")


def test_the_service_check_restarts_no_guest_whose_port_has_left():
    world = bridged()
    world.part(Services).guests = {WEB: "shop"}
    world.kvmha("n1", f"guest set shop service.probe=http://{WEB}/ service.interval=10 service.timeout=30", rc=0)
    world.skip_time(400)
    shop = find(world, "shop")
    timers.stop(world)
    restart_network(world)
    pass_time(world, 120)
    assert "190 shop: service fails, but its port vnet0 has left br1" in world.story()
    timers.resume(world)
    pass_time(world, 40)
    assert find(world, "shop") is shop
    assert is_reached(shop)


def test_only_the_guest_whose_port_cannot_be_put_back_leaves():
    world = mailboxes.connect(bridged())
    # As a macvtap goes with its bond.
    world.nodes["n2"].part(Links).unplug("shop")
    pass_time(world, 20)
    assert "shop cannot be reached there: its port vnet0 on br1 is gone" in find_bad(world)
    pass_time(world, 70)
    assert invariants.find_places(world) == {"shop": "n1", "inner": "n2"}
    assert len(alerts(world, "network-cut")) == 1
    assert not find_bad(world)


@clusters.stored
def renamed():
    """n1 has booted with another name for its card."""
    world = mailboxes.connect(bridged())
    invariants.cut_power(world, world.nodes["n1"])
    faults.inject(world, faults.NO_UPLINK, world.nodes["n1"])
    world.settle()
    pass_time(world, 60)
    return world


def test_a_bridge_that_boots_without_its_uplink_gets_no_guests():
    world = renamed()
    sentence = "n1: guests on br1 cannot be reached there: br1 has no uplink, but has eth1 on n2"
    assert sentence in find_bad(world)
    assert [text.startswith(sentence) for text in alerts(world, "network-cut")] == [True]
    assert "shop could not be reached there" in world.kvmha("n2", "migrate shop n1", rc=2).err
    world.kvmha("n2", "balance", rc=0)
    assert is_reached(find(world, "shop"))
    faults.repair_hosts(world)
    timers.wait_for_watch(world)
    world.kvmha("n2", "migrate shop n1", rc=0)


def test_a_failover_avoids_a_bridge_without_its_uplink():
    world = renamed()
    lose(world, "n2")
    assert invariants.find_places(world)["shop"] == "n3"


def test_a_bridge_that_gets_its_first_uplink_on_one_node_is_missed_on_the_others():
    world = bridged()
    pass_time(world, 30)
    world.nodes["n3"].part(Links).set_carrier("br2", True)
    pass_time(world, 90)
    assert invariants.find_places(world) == {"shop": "n2", "inner": "n3"}
    for node in world.nodes.values():
        node.part(Links).set_carrier("br2", True)


def test_guests_follow_the_first_port_of_their_switch_that_returns():
    world = mailboxes.connect(bridged())
    set_carrier(world, "n1", "n2", "n3")
    assert invariants.find_places(world)["shop"] == "n2"
    assert [text.partition(":")[0] for text in alerts(world, "network-cut")] == ["n1, n2, n3"]
    set_carrier(world, "n3", is_on=True)
    assert invariants.find_places(world)["shop"] == "n3"
    assert not alerts(world, "guest-unreachable")
    set_carrier(world, "n1", "n2", is_on=True, wait_s=0)


@pytest.mark.parametrize(("guest", "bridge", "is_named"), [("shop", "br1", True), ("inner", "br2", False)])
def test_spanning_tree_on_a_bridge_with_an_uplink_is_named(guest, bridge, is_named):
    world = bridged()
    world.nodes["n1"].part(Links).start_spanning_tree(bridge)
    timers.wait_for_watch(world)
    sentence = f"n1: {bridge} runs spanning tree, which cuts {guest} off for up to 30 s"
    assert (sentence in world.kvmha("n2", f"preflight {guest} n1", rc=0).out) == is_named
    assert "spanning" not in world.kvmha("n2", f"preflight {guest} n3", rc=0).out
    findings = json.loads(world.kvmha("n1", "host check --json").out)["findings"]
    assert ("spanning-tree" in {finding["rule"] for finding in findings}) == is_named
