"""The trial of ports between hosts. contract/test_other_systems.py has the real one, behind a real firewalld."""

from __future__ import annotations

from kvmha.tools.network import port_trial
from tests.sim.programs import replace
from tests.sim.system_calls import current
from tests.sim.tools.firewall import Firewall


def find_blocked(targets, timeout_s):
    process = current.process

    def is_blocked(target):
        node = process.world.find_node(target.address)
        if node is None or target.port in node.part(Firewall).dropped_ports:
            return True
        return not process.world.can_reach(process.node, node, node.path_by(target.address, "ssh"))

    blocked = list(filter(is_blocked, targets))
    if blocked:
        process.world.sleep(timeout_s)
    return blocked


replace(port_trial, "find_blocked", find_blocked)
