"""A host that dies again soon after each boot."""

from __future__ import annotations

from tests.sim import invariants

LIFE_S = 20.0


class BootLoops:
    """The hosts that have this fault, each with the number of its deaths; a part of the world."""

    def __init__(self, world):
        self.world = world
        self.deaths = {}

    def look(self, node):
        if node.name in self.deaths:
            if node.is_up and self.world.clock - node.booted_at >= LIFE_S:
                self.deaths[node.name] += 1
                invariants.cut_power(self.world, node)
            self.world.after(LIFE_S / 4, self.look, node)


def begin(world, name):
    """Have a host die now, and LIFE_S after each boot."""
    loops = world.part(BootLoops)
    if name not in loops.deaths:
        loops.deaths[name] = 0
        loops.look(world.nodes[name])


def end_all(world):
    """Repair those hosts. One that kvmha keeps off stays off."""
    world.part(BootLoops).deaths.clear()
