"""The power switch of a node, for the person at the command line and for the BMC alike."""

from __future__ import annotations

from kvmha.lab import nodes
from kvmha.lab.lock import Lock
from kvmha.lab.node_base import read_node_base

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.lab.plan import LabPlan, NodePlan


def is_on(host: Host, plan: LabPlan, node: NodePlan) -> bool:
    """Tell whether anything of a node runs."""
    return bool(nodes.processes(host, plan, node))


def switch_power(host: Host, plan: LabPlan, node: NodePlan, state: str) -> None:
    """Bring a node to "off" or "on", or through "cycle"; a node that is there already is left alone."""
    with Lock(host, f"{node.folder}/lock", timeout_s=60.0, busy_message=f"{node.name}: another run is switching it"):
        if state in ("off", "cycle"):
            nodes.stop(host, plan, node)
        if state in ("on", "cycle") and not is_on(host, plan, node) and not host.exists(_dead_mark(node)):
            nodes.start(host, plan, node, read_node_base(host, plan))


def set_dead(host: Host, node: NodePlan, *, is_dead: bool) -> None:
    """Have a node stay off whoever switches it on, as a broken server does; or end that."""
    if is_dead:
        host.write(_dead_mark(node), "")
    else:
        host.remove(_dead_mark(node))


def _dead_mark(node: NodePlan) -> str:
    return f"{node.folder}/dead"
