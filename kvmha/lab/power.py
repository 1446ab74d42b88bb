"""The power switch of a node, for the person at the command line, the BMC and the power strips alike."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.lab import mains, network, nodes
from kvmha.lab.lock import Lock
from kvmha.lab.node_base import read_node_base
from kvmha.lab.plan import STRIPS, LabPlan, NodePlan


def is_on(host: Host, plan: LabPlan, node: NodePlan) -> bool:
    """Tell whether anything of a node runs."""
    return bool(nodes.processes(host, plan, node))


def switch_power(host: Host, plan: LabPlan, node: NodePlan, state: str) -> None:
    """Bring a node to "off" or "on", or through "cycle"; a node that is there already is left alone."""
    with _lock(host, node):
        _switch(host, plan, node, state)


def switch_outlet(host: Host, plan: LabPlan, strip: str, outlet: int, *, is_on: bool) -> None:
    """Switch an outlet of a strip, and with it a node and its controller that have no other mains."""
    node = next((node for node in plan.nodes if node.number == outlet), None)
    if node is None:
        mains.set_outlet(host, plan, strip, outlet, is_on=is_on)
        return
    with _lock(host, node):
        had_mains = mains.has_mains(host, plan, node)
        mains.set_outlet(host, plan, strip, outlet, is_on=is_on)
        if mains.has_mains(host, plan, node) != had_mains:
            network.set_controller(host, plan, node, is_there=is_on)
            _switch(host, plan, node, "on" if is_on else "off")


def set_mains(host: Host, plan: LabPlan, node: NodePlan, *, is_on: bool) -> None:
    """Pull the cables of a node in a rack, or plug them in and switch its outlets on; the node is not switched yet."""
    with _lock(host, node):
        mains.set_unplugged(host, node, is_unplugged=not is_on)
        if is_on:
            for strip in STRIPS:
                mains.set_outlet(host, plan, strip, node.number, is_on=True)
        network.set_controller(host, plan, node, is_there=is_on)


def _switch(host: Host, plan: LabPlan, node: NodePlan, state: str) -> None:
    if state in ("off", "cycle"):
        nodes.stop(host, plan, node)
    can_boot = mains.has_mains(host, plan, node) and not host.exists(_dead_mark(node))
    if state in ("on", "cycle") and can_boot and not is_on(host, plan, node):
        nodes.start(host, plan, node, read_node_base(host, plan))


def _lock(host: Host, node: NodePlan) -> Lock:
    return Lock(host, f"{node.folder}/lock", timeout_s=60.0, busy_message=f"{node.name}: another run is switching it")


def set_dead(host: Host, node: NodePlan, *, is_dead: bool) -> None:
    """Have a node stay off whoever switches it on, as a broken server does; or end that."""
    mains.set_mark(host, _dead_mark(node), is_set=is_dead)


def _dead_mark(node: NodePlan) -> str:
    return f"{node.folder}/dead"
