"""kvmha migrate, drain, undrain and balance, with disks on shared storage."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import END


def runs_on(name, node):
    return lambda world: invariants.find_places(world).get(name) == node


def is_in_standby(world, node):
    return f"standby of {node}" in invariants.find_leftovers(world)


def is_drained(world):
    return is_in_standby(world, "n2") and "n2" not in invariants.find_places(world).values()


def _after(line):
    """Return a function that returns the three nodes after a command."""

    @clusters.stored
    def build():
        world = clusters.three_nodes()
        world.kvmha("n1", line, rc=0)
        world.settle()
        return world

    return build


CASES = [
    Case("migrate web1 n3", runs_on("web1", "n3"), name="from its node", points=80),
    Case("migrate db1 n3", runs_on("db1", "n3"), name="from a third node"),
    Case("migrate db1 n3 --cold", runs_on("db1", "n3"), orders={"db1": [END]}, points=30),
    Case("drain n2", is_drained, leaves=("standby of n2",)),
    Case("undrain n2", lambda world: not is_in_standby(world, "n2"), _after("drain n2"), points=15),
    Case("balance", runs_on("db1", "n2"), _after("migrate db1 n3"), points=30),
]
