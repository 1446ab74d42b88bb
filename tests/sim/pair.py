"""The pair of docs/getting-started: two hosts that replicate their own disks with DRBD, and a guest on them."""

from __future__ import annotations

from kvmha.description import cluster_yaml, render
from kvmha.policy.units import GIB, MIB
from tests.sim import clusters, invariants
from tests.sim.tools import images
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.lvm import Lvm
from tests.sim.world import World

NODES = ("n1", "n2")

POOLS = """\
replication: {version: "8.4"}
pools:
  - {name: fast, drbd: vg0/pool, ports: 7800-7899}
  - {name: slow, drbd: vg1/pool, ports: 7900-7999}
"""

IMAGE = "/root/debian-12.raw"

BOOT_SECTOR = b"Debian".ljust(510, b"\0") + b"\x55\xaa"


def add_pools(node):
    """Give a host the empty thin pools."""
    for name in ("vg0/pool", "vg1/pool"):
        node.part(Lvm).add_pool(name, 100 * GIB)


def replica(world, node, name):
    """Return a node's side of a DRBD resource, or None if it is down."""
    return world.nodes[node].part(Drbd).replicas.get(name)


@clusters.stored
def empty_pair():
    """Return n1 and n2 with the pools fast and slow, and no guest."""
    world = World()
    text = f"cluster: demo\n{clusters.add_hosts(world, NODES)}{POOLS}"
    common = render.render(cluster_yaml.parse(text, "cluster.yaml"))["drbd/global_common.conf"]
    for node in world.nodes.values():
        add_pools(node)
        node.files.put("/etc/drbd.d/global_common.conf", common)
        images.create(node, IMAGE, "raw", MIB).entry.write(0, BOOT_SECTOR)
    clusters.start_cluster(world, text)
    world.settle()
    return world


@clusters.stored
def pair():
    """Return the pair with web1 on n1, whose disks vda and vdb are in the two pools. All invariants are watched."""
    world = empty_pair()
    invariants.watch(world)
    fields = f"memory=512M vcpu=1 disk=16M network=none image={IMAGE} prefers=n1"
    world.kvmha("n1", f"guest create web1 {fields}", rc=0)
    world.kvmha("n1", "disk add web1 8M pool=slow", rc=0)
    world.settle()
    invariants.write_records(world, 8)
    return world
