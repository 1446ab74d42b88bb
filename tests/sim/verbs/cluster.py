"""The verbs that change the cluster's configuration as a whole, and its nodes."""

from __future__ import annotations

from kvmha.apply.host_survey import JOIN_MARK
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import STOP
from tests.sim.world import World

DESCRIPTION = "/root/cluster.yaml"


def edit_description(world, old, new):
    """Write the cluster's description on n1, with its passwords and a change."""
    text = world.kvmha("n1", "cluster show", rc=0).out.replace("password: ...", "password: kvmha")
    assert old in text, text
    world.nodes["n1"].files.put(DESCRIPTION, text.replace(old, new, 1))
    return world


def read_configuration(world):
    return invariants.find_partitions(world)[0].cib.root.find("configuration")


def matches_description(world):
    """Tell whether the cluster runs on all nodes, and is as n1's cluster.yaml says."""
    online = [member for partition in invariants.find_partitions(world) for member in partition.members]
    return len(online) == len(world.nodes) and world.run("n1", "kvmha", "cluster", "diff", DESCRIPTION).rc == 0


def is_set_up(world):
    return matches_description(world) and not any(node.files.find(JOIN_MARK) for node in world.nodes.values())


@clusters.stored
def changed_description():
    """Return the three nodes, with a description that changes a fence device and a guest, and lacks db1."""
    world = edit_description(clusters.three_nodes(), "  - {name: db1, prefers: n2}\n", "")
    text = world.nodes["n1"].files.read(DESCRIPTION).decode()
    text = text.replace("lanplus: 1", "lanplus: 1, cipher: 3", 1).replace("prefers: n1", "prefers: n1, priority: 5")
    world.nodes["n1"].files.put(DESCRIPTION, text)
    return world


def add_bare_hosts(world, names):
    """Add hosts that have the packages and are on, and return their part of cluster.yaml."""
    text = clusters.add_hosts(world, names)
    for name in names:
        world.nodes[name].files.put("/etc/hosts", "127.0.0.1 localhost\n")
        world.nodes[name].power_on()
    world.settle()
    return text


@clusters.stored
def bare_hosts():
    """Return three hosts without a cluster, and a description of the first two."""
    world = World()
    nodes = add_bare_hosts(world, ("n1", "n2"))
    world.nodes["n1"].files.put(
        DESCRIPTION, f"cluster: demo\n{nodes}migration: {{transport: tcp}}\nhosts: {{firewall: no}}\n"
    )
    invariants.watch(world)
    return world


@clusters.stored
def pair():
    """Return two nodes that kvmha cluster setup has made, with web1 on n1."""
    world = bare_hosts()
    clusters.share_folder(world, ("n1", "n2"))
    world.kvmha("n1", f"cluster setup {DESCRIPTION}", rc=0)
    clusters.add_guest(world, "n1", "web1", "raw", fields="prefers=n1")
    return world


@clusters.stored
def third_host():
    """Return that pair, a bare host n3 with their storage, and a description of all three."""
    world = pair()
    node = add_bare_hosts(world, ("n3",)).removeprefix("nodes:\n")
    _path, *mount = world.nodes["n1"].mounts[-1]
    world.nodes["n3"].mount(clusters.SHARED, world.nodes["n1"].files.get(clusters.SHARED), *mount)
    return edit_description(world, "migration:", f"{node}migration:")


@clusters.stored
def old_proofs():
    world = clusters.three_nodes()
    world.skip_time(3 * 86_400)
    return world


def exits_with_0(line):
    return lambda world: world.run("n1", "kvmha", *line.split()).rc == 0


CASES = [
    Case(f"cluster apply {DESCRIPTION}", matches_description, changed_description, orders={"db1": [STOP]}, points=20),
    Case(f"cluster setup {DESCRIPTION}", is_set_up, bare_hosts, points=20),
    Case(f"node add n3 {DESCRIPTION}", is_set_up, third_host, points=20),
    Case("fence prove", exits_with_0("fence prove --show"), old_proofs, points=10),
]
