"""kvmha cluster shutdown and kvmha cluster start."""

from __future__ import annotations

import dataclasses

from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import END, STOP
from tests.sim.tools.nut import Ups, UpsServers
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.cluster import edit_description

GUESTS = ("web1", "db1")

SHUT_DOWN = "cluster shutdown --confirm demo"

SILENT_UPS = r"^error .*upsc ups@n[13]"
"""If another node's UPS does not answer, the whole cluster shuts down."""


def list_powered(world):
    return [name for name, node in world.nodes.items() if node.has_power]


def has_all_guests(world):
    return sorted(invariants.find_places(world)) == sorted(GUESTS)


def shut_down_again(world, done):
    """Type the command on a node that is still on, if there is one."""
    powered = list_powered(world)
    return world.kvmha(powered[0], SHUT_DOWN) if powered else done.replace(rc=0)


def switch_all_on(world):
    """Give all nodes power; from then on, the guests have to run."""
    world.guests.orders.clear()
    world.guests.failed_nodes.clear()
    world.part(UpsServers).restore_mains()
    for node in world.nodes.values():
        node.is_broken = False
        node.power_on()
    world.settle()
    assert invariants.find_partitions(world), f"no quorum\n{world.story()}"


@clusters.stored
def switched_off():
    """Return the three nodes after a shutdown."""
    world = clusters.three_nodes()
    for name in GUESTS:
        world.guests.allow(name, STOP)
    world.kvmha("n1", SHUT_DOWN, rc=0)
    world.settle()
    world.guests.orders.clear()
    return world


@clusters.stored
def one_node_left():
    """Return the three nodes, where n2 and n3 have lost their power at one time, so that no guest runs."""
    world = clusters.three_nodes()
    world.guests.allow("web1", END)
    for name in ("n2", "n3"):
        invariants.cut_power(world, world.nodes[name])
    world.settle()
    world.guests.orders.clear()
    world.guests.failed_nodes.clear()
    return world


def waiting_for_dead_nodes():
    """Return n1, which has booted after a shutdown, and waits for n2 and n3; nothing can switch these on."""
    world = switched_off()
    world.nodes["n2"].is_broken = world.nodes["n3"].is_broken = True
    world.nodes["n1"].power_on()
    world.settle()
    return world


@clusters.stored
def ups_for_each_node():
    """Return the three nodes, each on a UPS of its own."""
    world = clusters.three_nodes()
    names = {node: f"ups@{node}" for node in world.nodes}
    for node, name in names.items():
        world.part(UpsServers)[name] = Ups()
        world.nodes[node].files.put("/etc/nut/upsmon.conf", f"MONITOR {name} 1 none none primary\n")
    edit_description(world, "pools:", f"power: {{nodes: {names}}}\npools:")
    world.kvmha("n1", "cluster apply /root/cluster.yaml --keep-host-files", rc=0)
    world.settle()
    return world


def low_battery(*slow_guests):
    def build():
        world = ups_for_each_node()
        world.part(UpsServers).lose_mains("ups@n2", 80)
        world.part(Habits).migrate_slowly.update(slow_guests)
        return world

    return build


def is_whole(world):
    return list_powered(world) == list(world.nodes) and has_all_guests(world)


def call_as_upsmon(world, done):
    """Do what upsmon does on a node that is still on, or on again."""
    if "n2" not in list_powered(world):
        return done.replace(rc=0)
    return world.run("n2", "sh", "-c", "kvmha cluster shutdown --ups || systemctl poweroff")


def has_left_alone(world):
    return list_powered(world) == ["n1", "n3"] and has_all_guests(world)


UPS_OF_ONE_NODE = Case(
    "cluster shutdown --ups", has_left_alone, low_battery(), "n2", "time to migrate", orders={"db1": [END]},
    again=call_as_upsmon, is_detached=True, then=switch_all_on, spared=SILENT_UPS, points=12,
)  # fmt: skip

NO_TIME_TO_MIGRATE = dataclasses.replace(
    UPS_OF_ONE_NODE, world=low_battery("db1"), name="no time to migrate", points=15
)

CASES = [
    Case(
        SHUT_DOWN, lambda world: not list_powered(world), orders=dict.fromkeys(GUESTS, (STOP,)), again=shut_down_again,
        is_detached=True, then=switch_all_on, points=30,
    ),
    UPS_OF_ONE_NODE,
    NO_TIME_TO_MIGRATE,
    Case("cluster start", is_whole, one_node_left, points=12),
    Case("cluster start --without n2 --without n3", has_all_guests, waiting_for_dead_nodes, points=20),
]  # fmt: skip
