"""The pair while n2 is absent, and when it comes back or is replaced."""

from __future__ import annotations

import json

from kvmha.policy.values.units import MIB
from tests.sim import clusters, invariants
from tests.sim.pair import BOOT_SECTOR, IMAGE, NODES, POOLS, add_pools, pair, replica
from tests.sim.tools import images, timers
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.lvm import Lvm
from tests.sim.verbs import cluster
from tests.sim.verbs.pair import has_no_stray_volume, read_disks

FIELDS = f"memory=512M vcpu=1 disk=8M network=none image={IMAGE}"

BACKUP = f"backup: {{repository: {clusters.SHARED}/repository, password_file: /etc/kvmha/backup.key}}\n"


def lose(world, name):
    invariants.cut_power(world, world.nodes[name])
    world.nodes[name].is_broken = True
    world.settle()
    world.guests.failed_nodes.discard(name)


def bring_back(world, name):
    world.nodes[name].is_broken = False
    world.nodes[name].power_on()
    world.settle()


def wipe(world, name, *paths):
    """Give a host that is off empty thin pools, and take from it what it had of the disks, and these paths."""
    node = world.nodes[name]
    del node.parts[Lvm]
    add_pools(node)
    resources = [path for path, _entry in node.files.walk("/etc/drbd.d") if path.endswith(".res")]
    for path in ("/var/lib/kvmha", *resources, *paths):
        node.files.remove(path)


def describe_pools(world, node="n1"):
    """Return what kvmha status says of the pools."""
    points = json.loads(world.run(node, "kvmha", "status", "--json").out)["points"]
    return "\n".join(point["said"] for point in points if point["name"] == "pools")


def has_caught_up(world):
    """Tell whether both nodes have all disks in full size and with the same data, and nothing else."""
    for disk in read_disks(world).values():
        sides = [replica(world, node, disk.name) for node in NODES]
        if not all(side and side.disk == side.peer_disk == UP_TO_DATE and side.size == disk.size for side in sides):
            return False
        if sides[0].lower.records != sides[1].lower.records:
            return False
    return has_no_stray_volume(world)


def catch_up(world):
    """Let the timers run until the clones have followed their origins."""
    timers.resume(world)
    for _ in range(4):
        if not has_caught_up(world):
            timers.wait_for_watch(world)
    assert has_caught_up(world), world.story()


@clusters.stored
def without_n2():
    """Return the pair, of which n2 is dead and fenced."""
    world = pair()
    lose(world, "n2")
    return world


@clusters.stored
def set_up_pair():
    """Return a pair without guests that kvmha cluster setup has made, with pools and a repository."""
    world = cluster.bare_hosts()
    clusters.share_folder(world, NODES)
    files = world.nodes["n1"].files
    text = files.read(cluster.DESCRIPTION).decode() + POOLS + BACKUP
    files.put(cluster.DESCRIPTION, text)
    for node in world.nodes.values():
        add_pools(node)
        node.files.put("/etc/kvmha/backup.key", "secret\n", 0o600)
        images.create(node, IMAGE, "raw", MIB).entry.write(0, BOOT_SECTOR)
    world.kvmha("n1", f"cluster setup {cluster.DESCRIPTION}", rc=0)
    world.settle()
    return world
