"""What the status says of a node that is lost, from its loss to a day after its return."""

from __future__ import annotations

import json

from kvmha.policy.recovery import node_losses
from tests.sim import clusters, faults, invariants
from tests.unit.policy.test_protection import NODES, NOW, WHOLE


def read_losses(world):
    return json.loads(world.kvmha("n2", "status --json").out).get("losses", [])


def test_a_failover_is_told_with_its_guests_also_when_the_node_is_back():
    world = clusters.three_nodes()
    moved = sorted(guest for guest, node in invariants.find_places(world).items() if node == "n1")
    assert moved
    assert read_losses(world) == []
    invariants.cut_power(world, world.nodes["n1"])
    world.settle()
    faults.end_all(world)
    (loss,) = read_losses(world)
    assert (loss["said"], loss["level"], sorted(loss["guests"])) == ("n1 was fenced, and is back", "reduced", moved)


def test_a_guest_of_a_node_that_is_not_fenced_may_still_run():
    snapshot = WHOLE.replace(nodes=(NODES[0].replace(is_online=False, is_unclean=True), *NODES[1:]))
    first, second = node_losses.list_losses(snapshot, {"n1": NOW - 60, "n3": NOW - 60}, {}, now=NOW)
    assert (first.level, first.fenced_at, first.outcome) == ("bad", None, "web1 may still run there")
    assert (second.node, second.guests) == ("n3", ())


def test_an_old_fencing_is_no_news():
    assert node_losses.list_losses(WHOLE, {"n1": NOW - node_losses.RECENT_S}, {}, now=NOW) == ()
