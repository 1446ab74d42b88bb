"""One of the two links of getting started is dead."""

from __future__ import annotations

import json
import re
from pathlib import Path

from tests.sim import clusters, faults, invariants, pair
from tests.sim.guests import STOP
from tests.sim.system_calls import CHECKOUT
from tests.sim.test_real_time import expect_places, hit, hit_in_migration
from tests.sim.tools.links import HOST_BRIDGE, Links
from tests.sim.world import World

PAGE = re.search(r"(?s)```yaml\n(cluster: .*?)```", Path(CHECKOUT, "docs/getting-started.md").read_text())[1]


@clusters.stored
def linked_pair(has_migration_address):
    """Return the cluster of the page with web1 on n1. Without that address, guests migrate over their own bridge."""
    world = World()
    clusters.add_hosts(world, pair.NODES)
    for node in world.nodes.values():
        node.second_link = (node.addresses[0].replace(".0.", ".1."), f"{node.name}-mig")
        node.part(Links).add_bridge(HOST_BRIDGE)
    text = re.sub(r" +devices: .*\n", "", PAGE)
    pair.set_up(world, text if has_migration_address else re.sub(r" +migration_address: .*\n", "", text))
    fields = f"memory=4G vcpu=1 disk=16M network={HOST_BRIDGE} image={pair.IMAGE} prefers=n1"
    world.kvmha("n1", f"guest create web1 {fields}", rc=0)
    invariants.watch(world)
    clusters.age(world)
    world.events.clear()
    return world


def test_guests_leave_a_bridge_that_has_lost_the_traffic_of_its_host_too():
    for has_migration_address in (False, True):
        world = linked_pair(has_migration_address)
        hit(world, faults.UPLINK, "n1")
        expect_places(world, {"web1": "n2"})
        assert "boots" not in world.story()


def test_commands_reach_a_host_that_has_lost_its_uplink():
    world = linked_pair(False)
    hit(world, faults.UPLINK, "n1")
    world.kvmha("n2", "disk add web1 8M", rc=0)
    world.kvmha("n2", "drain n1", rc=0)
    assert invariants.find_places(world) == {"web1": "n2"}
    world.kvmha("n2", "undrain n1", rc=0)


def test_a_cold_move_takes_the_other_link():
    world = linked_pair(False)
    hit(world, faults.UPLINK, "n1")
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "migrate web1 n2 --cold", rc=0)


def test_libvirt_is_asked_over_the_first_link_while_that_of_migrations_is_dead():
    world = linked_pair(True)
    hit(world, faults.REPLICATION, "n2")
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    assert not [point for point in points if point["name"] == "libvirt" and point["level"] != "well"]


def test_a_migration_whose_link_dies_is_given_up_and_made_over_the_other():
    world = linked_pair(False)
    hit_in_migration(world, "migrate web1 n2", faults.UPLINK, "n1")
    assert world.wait_until(lambda: "migrate_to web1: 1" in world.story(), 60), world.story()
    assert "the guest runs on here" in world.story()
    expect_places(world, {"web1": "n2"}, 200)


def test_the_cable_of_replication_and_migration_is_cut_during_a_migration():
    world = linked_pair(True)
    hit_in_migration(world, "migrate web1 n2", faults.REPLICATION, "n2")
    assert world.wait_until(lambda: "migrate_to web1: 1" in world.story(), 60), world.story()
    expect_places(world, {"web1": "n1"})


def test_the_check_has_no_warning():
    findings = json.loads(linked_pair(True).kvmha("n1", "cluster check --live --json").out)["findings"]
    assert {finding["rule"] for finding in findings if finding["severity"] != "note"} == set()
