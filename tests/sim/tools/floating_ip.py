"""A stand-in for ocf:kvmha:FloatingIP, whose agent needs the kernel: a file in /run is the address on its link."""

from __future__ import annotations

import time

from kvmha.tools.network import service_clients
from tests.sim.programs import NotPlayed, program, replace
from tests.sim.system_calls import current
from tests.sim.tools.links import Links

FOLDER = "/run/played-addresses"


def has_address(node, name):
    return node.is_up and bool(node.files.find(f"{FOLDER}/{name}"))


def remove_address(node, name):
    node.files.remove(f"{FOLDER}/{name}")
    node.world.changed()


@program("/usr/lib/ocf/resource.d/kvmha/FloatingIP")
def floating_ip(process):
    node = process.node
    action = process.argv[1]
    name = process.env["OCF_RESOURCE_INSTANCE"]
    has_link = node.part(Links).carriers.get(process.env.get("OCF_RESKEY_nic"))
    if action == "start":
        if not has_link:
            return 1
        node.files.put(f"{FOLDER}/{name}", "")
    elif action == "stop":
        remove_address(node, name)
    elif action == "monitor":
        return (0 if has_link else 1) if has_address(node, name) else 7
    return 0


def _run_clients(clients):
    """Play the clients of drills and updates, whose real sockets would leave this machine."""
    world = current.process.node.world
    if any(target.kind != service_clients.ADDRESS for target in clients.targets):
        raise NotPlayed("a client of a guest's service")
    while not clients._stop.is_set():
        for target in clients.targets:
            if any(has_address(node, target.name) for node in world.nodes.values()):
                clients.answers[target.name].append(time.time())
        world.sleep(clients.interval_s)


replace(service_clients.Clients, "_run", _run_clients)
