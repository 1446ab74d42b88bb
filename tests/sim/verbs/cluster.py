"""The verbs that change the cluster's configuration as a whole, and its nodes."""

from __future__ import annotations

import re

from kvmha.store.files import JOINING
from tests.sim import clusters, invariants, mains
from tests.sim.driver import Case
from tests.sim.guests import STOP
from tests.sim.tools import timers
from tests.sim.tools.corosync import Corosync
from tests.sim.violation import Violation
from tests.sim.world import World

DESCRIPTION = "/root/cluster.yaml"

APPLY = f"cluster apply {DESCRIPTION} --allow-restart"

LAST_MEMBER = "^power cut of n1"
"""The only member of a pair has no quorum after its boot, and needs the steps of docs/troubleshooting.md first."""

IN_RESTART = r"^power cut .*(kvmha-restart-cluster|enable sbd|systemctl \w+ corosync[ )]|crm_mon)"
"""A host that dies while its daemons restart needs a person (docs/fencing.md); test_mains.py has that story."""


def edit_description(world, old, new):
    """Write the cluster's description on n1, with its passwords and a change."""
    text = world.kvmha("n1", "cluster show", rc=0).out.replace("password: ...", "password: kvmha")
    assert old in text, text
    world.nodes["n1"].files.put(DESCRIPTION, text.replace(old, new, 1))
    return world


def check_fencing_and_guests(world):
    """Check that every node has its fence device, and that no guest runs which the cluster does not know."""
    for partition in invariants.find_partitions(world):
        names = set(partition.cib.root.xpath("configuration/resources/primitive/@id"))
        if missing := {*(f"fence-{name}" for name in world.nodes), *invariants.find_places(world)} - names:
            raise Violation("what is in use stays configured", f"{min(missing)} is missing")


def matches_description(world):
    """Tell whether the cluster runs on all nodes, and is as n1's cluster.yaml says."""
    online = [member for partition in invariants.find_partitions(world) for member in partition.members]
    return len(online) == len(world.nodes) and world.run("n1", "kvmha", "cluster", "diff", DESCRIPTION).rc == 0


def is_set_up(world):
    files = [node.files for node in world.nodes.values()]
    if not matches_description(world) or any(each.find(JOINING.path) for each in files):
        return False
    return all(len({each.read(f"/etc/{name}/authkey") for each in files}) == 1 for name in ("corosync", "pacemaker"))


@clusters.stored
def changed_description():
    """Return the three nodes, with a description that changes a fence device, and no longer has db1."""
    world = edit_description(clusters.three_nodes(), "", "")
    # Only what was applied is removed again.
    world.kvmha("n1", f"cluster apply {DESCRIPTION}", rc=0)
    world.settle()
    edit_description(world, "  - {name: db1, prefers: n2}\n", "")
    files = world.nodes["n1"].files
    files.put(DESCRIPTION, files.read(DESCRIPTION).replace(b"lanplus: 1", b"lanplus: 1, cipher: 3", 1))
    world.watchers.append(check_fencing_and_guests)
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
    """Return two hosts without a cluster, and their description."""
    world = World()
    nodes = add_bare_hosts(world, ("n1", "n2"))
    world.nodes["n1"].files.put(
        DESCRIPTION, f"cluster: demo\nnotify: none\n{nodes}migration: {{transport: tcp}}\nhosts: {{firewall: no}}\n"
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
def new_host():
    """Return that pair, where n2 has died and was fenced, and a bare host has its name and addresses."""
    world = edit_description(pair(), "", "")
    node = world.nodes["n2"]
    node.power_off()
    node.is_broken = True
    world.settle()
    for path in ("/etc/corosync", "/var/lib/pacemaker", "/var/lib/kvmha"):
        node.files.remove(path)
    node.is_broken = False
    node.power_on()
    world.settle()
    return world


def leave_out(world, name):
    """Write the cluster's description on n1, without a node and the wishes for it."""
    text = edit_description(world, "", "").nodes["n1"].files.read(DESCRIPTION).decode()
    text = re.sub(rf"  - name: {name}\n(    .*\n)+|, prefers: {name}", "", text)
    world.nodes["n1"].files.put(DESCRIPTION, text)
    return world


def check_votes(world):
    """Check that no node counts as half of a pair while a third is a member, or while both would fence at once."""
    for daemon in (node.part(Corosync) for node in world.nodes.values()):
        if daemon.is_running and daemon.is_pair and len(daemon.members) > 2:
            raise Violation("a pair has two nodes", f"{daemon.node.name} sees {daemon.members}")
    for partition in invariants.find_partitions(world):
        is_pair = any(member.node.part(Corosync).is_pair for member in partition.members)
        if is_pair and not partition.cib.root.xpath("//nvpair[@name='pcmk_delay_base']"):
            raise Violation("one half of a pair fences first", "no fence device has a delay")


@clusters.stored
def three_members():
    """Return the pair with n3 added, where db1 runs."""
    world = third_host()
    world.kvmha("n1", f"node add n3 {DESCRIPTION}", rc=0)
    clusters.add_guest(world, "n1", "db1", "raw", fields="prefers=n3")
    world.watchers.append(check_votes)
    return world


@clusters.stored
def third_left_out():
    return leave_out(three_members(), "n3")


def has_left(world, name="n3"):
    """Tell whether the two others are the pair of n1's cluster.yaml, and a host has nothing of their cluster."""
    partitions = invariants.find_partitions(world)
    daemons = [member.node.part(Corosync) for partition in partitions for member in partition.members]
    return (
        [(each.is_pair, each.expected) for each in daemons] == [(True, 2)] * 2
        and not partitions[0].cib.root.xpath("//*[contains(@id, $name) or @uname=$name or @value=$name]", name=name)
        and not any(world.nodes[name].files.find(f"/etc/corosync/{file}") for file in ("authkey", "corosync.conf"))
        and world.run("n1", "kvmha", "cluster", "diff", DESCRIPTION).out.endswith("no differences\n")
    )


def remove_again(world, _done):
    """Repeat the removal with n3 on: a host that was fenced meanwhile may be off, and would keep its keys."""
    world.nodes["n3"].power_on()
    world.settle()
    return world.kvmha("n1", f"node remove n3 {DESCRIPTION}")


@clusters.stored
def wrong_survivor():
    """Return that pair, with the more important guest on n2, and no delay of fencing for it."""
    world = timers.stop(pair(), "kvmha-survivor.timer")
    clusters.add_guest(world, "n1", "db1", "raw", fields="prefers=n2 priority=10")
    assert world.run("n1", "crm_attribute", "--name", "priority-fencing-delay", "--update", "0").rc == 0
    world.settle()
    return world


@clusters.stored
def old_proofs():
    world = timers.stop(clusters.three_nodes(), "kvmha-fence-prove.timer")
    world.skip_time(3 * 86_400)
    return world


def exits_with_0(line):
    return lambda world: world.run("n1", "kvmha", *line.split()).rc == 0


@clusters.stored
def nothing_published():
    world = timers.stop(clusters.three_nodes(), "kvmha-start-files.timer")
    invariants.find_partitions(world)[0].set_attribute("n1", "kvmha-start-files", None)
    world.settle()
    return world


def has_published(world):
    return "kvmha-start-files" in invariants.find_partitions(world)[0].cib.attributes("n1")


CASES = [
    Case(APPLY, matches_description, changed_description, orders={"db1": [STOP]}, points=16),
    Case(f"cluster setup {DESCRIPTION}", is_set_up, bare_hosts, points=20),
    Case(
        mains.SETUP,
        mains.has_watchdogs,
        mains.before_watchdogs,
        name="a quorum device and sbd",
        spared=IN_RESTART,
        points=15,
    ),
    Case(f"node add n3 {DESCRIPTION}", is_set_up, third_host, points=15),
    Case(
        f"node replace n2 {DESCRIPTION}",
        is_set_up,
        new_host,
        spared=LAST_MEMBER,
        points=8,
    ),
    Case(f"node remove n3 {DESCRIPTION}", has_left, third_left_out, again=remove_again, points=15),
    Case("survivor --apply", exits_with_0("survivor"), wrong_survivor, points=8),
    Case("fence prove", exits_with_0("fence prove --show"), old_proofs, points=5),
    Case("cluster facts --publish", has_published, nothing_published, points=5),
]
