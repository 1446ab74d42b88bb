"""What a drill has left is reverted in the cluster, and not only in one node's copy of its configuration."""

from __future__ import annotations

from tests.sim import faults
from tests.sim.verbs import drills


def test_a_node_that_is_cut_off_does_not_take_a_drain_for_reverted():
    world = drills.with_dead_runner()
    faults.inject(world, faults.CUT, world.nodes["n1"], None)
    assert "n2: may still be in standby" in world.kvmha("n1", "drill abort", rc=2).err
    world.settle()
    faults.end_all(world)
    assert drills.is_in_standby(world, "n2")
    drills.check_reverted(world)
