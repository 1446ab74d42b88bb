"""Why a node cannot run guests, and the one remedy for that: in the status, alerts, gates and preflights."""

from __future__ import annotations

from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.remedy import advise, with_condition, with_remedy

AFTER_WORK = "when the work is done:"

_START_WITHOUT = "kvmha cluster start --without {node}"

NODE_REMEDIES = {
    "unclean": advise(_START_WITHOUT, condition="wait until {node} is fenced; if that fails:"),
    "unclean, and its fencing has failed": advise(
        _START_WITHOUT, condition="make sure that {node} has no power, at its plugs if need be, and only then run"
    ),
    "offline": with_remedy(
        "bring {node} back", advise("kvmha log --node {node}", "shows its log", condition="if it can be reached,")
    ),
    "pending": advise(_START_WITHOUT, condition="wait until {node} has joined; if it is dead:"),
    "in maintenance": advise("pcs node unmaintenance {node}", condition=AFTER_WORK),
    "shutting down": "wait until the guests have left {node}",
    "in standby": advise("kvmha undrain {node}"),
    "being updated": advise("kvmha update status", "shows how far the update of {node} is"),
}


def describe_node(snapshot: ClusterSnapshot, node: Node) -> tuple[str, str]:
    """Return why a node cannot run guests, and the remedy; both are empty if it can."""
    states = {
        "unclean, and its fencing has failed": node.is_unclean and node.has_failed_fencing,
        "unclean": node.is_unclean,
        "offline": not node.is_online,
        "pending": node.is_pending,
        "in maintenance": node.is_maintenance,
        "in standby": node.is_standby,
        "shutting down": node.attributes.get("shutdown", "0") != "0",
    }
    state = next(filter(states.get, states), "")
    if not state:
        return "", ""
    # Until its update is done, its standby stays, also while it is offline; unless no other node can run guests.
    is_updated = node.name == snapshot.updated_node and node.is_standby and not node.is_unclean
    if is_updated and any(each.is_usable for each in snapshot.members):
        return f"{node.name} is {state}", NODE_REMEDIES["being updated"].format(node=node.name)
    remedy = NODE_REMEDIES[state].format(node=node.name)
    if state == "in standby" and stopped_resources.is_start_delayed(snapshot):
        remedy = with_condition(stopped_resources.AFTER_DELAY, remedy)
    return f"{node.name} is {state}", remedy
