"""The pair of getting started, before and after its step for a host without mains."""

from __future__ import annotations

import re

from tests.sim import clusters, invariants, pair
from tests.sim.tools import quorum_device, sbd
from tests.sim.tools.fencing_levels import STRIP, STRIPS
from tests.sim.tools.links import HOST_BRIDGE, Links

DESCRIPTION = "/root/cluster.yaml"

SETUP = f"cluster setup {DESCRIPTION}"

DEVICE = f"quorum: {{device: {{host: {quorum_device.ADDRESS}}}}}\n"

WATCHDOGS = "sbd: {watchdog_timeout: 15}\n"

PLACES = {"web1": "n1", "mail": "n2"}


def describe(world, pattern, replacement):
    """Change n1's cluster.yaml."""
    files = world.nodes["n1"].files
    text, count = re.subn(pattern, replacement, files.read(DESCRIPTION).decode())
    assert count
    files.put(DESCRIPTION, text)
    return world


def describe_strip(world, level=2):
    outlet = rf"{{agent: fence_apc_snmp, level: {level}, options: {{ip: {STRIP}, plug: \2}}}}"
    return describe(world, r"fencing: (.*10\.77\.9\.1(\d).*)", rf"fencing: [\1, {outlet}]")


def describe_two_strips(world, *, keeps_controllers):
    """Give each host a second power supply, and describe both outlets."""
    for node in world.nodes.values():
        node.cables = STRIPS
    level = 2 if keeps_controllers else 1
    outlets = [
        rf"{{name: strip{place}-n\2, agent: fence_apc_snmp, level: {level}, options: {{ip: {strip}, plug: \2}}}}"
        for place, strip in enumerate(STRIPS, 1)
    ]
    devices = ", ".join([r"\1", *outlets] if keeps_controllers else outlets)
    return describe(world, r"fencing: (.*10\.77\.9\.1(\d).*)", f"fencing: [{devices}]")


@clusters.stored
def with_controllers():
    """Return the pair with a guest on each host. Certificates for libvirt are not played."""
    world = describe(pair.empty_pair(), r"\Z", "migration: {transport: tcp}\nhosts: {firewall: no}\n")
    for node in world.nodes.values():
        node.files.put("/etc/hosts", "127.0.0.1 localhost\n")
        node.part(Links).add_bridge(HOST_BRIDGE)
    world.kvmha("n1", SETUP, rc=0)
    for name, node in PLACES.items():
        fields = f"memory=512M vcpu=1 disk=16M network={HOST_BRIDGE} image={pair.IMAGE} prefers={node}"
        world.kvmha(node, f"guest create {name} {fields}", rc=0)
    invariants.watch(world)
    clusters.age(world)
    invariants.write_records(world, 8)
    world.events.clear()
    return world


def install_packages(world):
    """Add the third machine, and describe it. sbd is enabled, as Debian's package leaves it."""
    for name in pair.NODES:
        sbd.install(world.nodes[name])
        assert world.run(name, "systemctl", "enable", "sbd").rc == 0
    quorum_device.add_third_machine(world)
    return describe(world, r"\Z", DEVICE + WATCHDOGS)


@clusters.stored
def before_watchdogs():
    """Return it with all of the page's step but the last command."""
    world = install_packages(with_controllers())
    for name in pair.NODES:
        assert world.run(name, "systemctl", "disable", "sbd").rc == 0
    return world


@clusters.stored
def with_watchdogs():
    world = before_watchdogs()
    world.kvmha("n1", SETUP, rc=0)
    clusters.age(world)
    world.events.clear()
    return world


def has_watchdogs(world):
    """Tell whether the cluster is as described, with sbd and the third vote on both nodes."""
    nodes = [world.nodes[name] for name in pair.NODES]
    has_daemons = all(node.part(kind).is_running for node in nodes for kind in (sbd.Sbd, quorum_device.QuorumDevice))
    return has_daemons and not is_in_maintenance(world) and world.kvmha("n1", f"cluster diff {DESCRIPTION}").rc == 0


def is_in_maintenance(world):
    return any(partition.cib.find_property("maintenance-mode") for partition in invariants.find_partitions(world))
