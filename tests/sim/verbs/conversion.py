"""The conversion of a pair whose disks have DRBDPrimary resources."""

from __future__ import annotations

from kvmha.cluster.description import primary_role
from kvmha.tools.pacemaker import cib
from tests.sim import invariants
from tests.sim.clusters import stored
from tests.sim.driver import Case
from tests.sim.pair import pair
from tests.sim.verbs.pair import VDA, VDB, is_replicated

YAML = "/root/cluster.yaml"


def read_cib(world):
    return cib.parse(invariants.find_partitions(world)[0].cib.text)


def apply_text(world, old, new, *, rc=0):
    files = world.nodes["n1"].files
    files.put(YAML, files.read(YAML).replace(old.encode(), new.encode()))
    return world.kvmha("n1", f"cluster apply {YAML}", rc=rc)


@stored
def earlier_pair():
    """Its cluster.yaml is one of an earlier release: it does not have replication.primary."""
    world = pair("resource")
    apply_text(world, ", primary: resource", "")
    world.settle()
    return world


def is_converted(world):
    live = read_cib(world)
    is_named = live.resource("web1").params.get("drbd_resources") == f"{VDA} {VDB}"
    return is_named and not primary_role.list_primaries(live) and is_replicated(world, VDA, VDB)


CASES = [Case("drbd convert", is_converted, earlier_pair, points=6)]
