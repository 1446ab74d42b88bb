"""Which resources kvmha may act on without a command: those of its own agents, while the cluster manages them.

Whether a unit runs in a cluster at all is decided before its command starts, in reconcile/has_work.py.
"""

from __future__ import annotations

from kvmha.policy.fencing.power_agents import POWER_ON_ALERT
from kvmha.policy.values.formats import format_list
from kvmha.store.blocks import APPLIED, DESCRIPTION
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Document
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus

AGENT_PREFIX = "ocf:kvmha:"

SETUP_PROPERTIES = (DESCRIPTION.place, APPLIED.place)
"""What shows that a configuration is made from a cluster.yaml; one that was only rendered has just POWER_ON_ALERT."""


def may_act(live: Document, status: ClusterStatus, name: str) -> bool:
    """Tell whether a timer may write something for a resource, or have it moved, probed or restarted."""
    return is_own(live.records, name) and is_managed(live, status, name)


def is_own(live: Cib, name: str) -> bool:
    """Tell whether a resource has an agent of kvmha, or is a fence device of a cluster that kvmha has set up."""
    resource = live.resource(name)
    if resource is None:
        return False
    resource = live.effective(resource)
    return resource.agent.startswith(AGENT_PREFIX) or (resource.is_fence_device and _is_set_up(live))


def is_managed(live: Document, status: ClusterStatus, name: str) -> bool:
    """Tell whether the administrator leaves a resource to the cluster, also if a failure blocks it."""
    instances = [each for each in status.resources if each.name.partition(":")[0] == name]
    # Only Pacemaker evaluates the settings that have a rule.
    if instances and not any(each.is_managed or each.is_blocked for each in instances):
        return False
    return not find_maintenance(live, status, name)


def is_node_managed(live: Cib, node: NodeStatus) -> bool:
    """Tell whether neither a node nor the whole cluster is in maintenance."""
    return not node.is_maintenance and not cib.is_true(live.properties.get("maintenance-mode", ""))


def find_maintenance(live: Document, status: ClusterStatus, name: str) -> str:
    """Return by what an administrator has the cluster leave a resource alone, or nothing."""
    resource = live.records.resource(name)
    meta = live.records.effective(resource).meta if resource is not None else {}
    seen = status.resource(name)
    nodes = [node.name for node in status.nodes if node.is_maintenance and seen and node.name in seen.nodes]
    causes = {
        "maintenance-mode is set": cib.is_true(live.records.properties.get("maintenance-mode", "")),
        f"{format_list(nodes)} is in maintenance": bool(nodes),
        "it has maintenance=true": cib.is_true(meta.get("maintenance", "")),
        "it has is-managed=false": not cib.is_true(meta.get("is-managed", ""), default=True),
    }
    return next(filter(causes.get, causes), "")


def _is_set_up(live: Cib) -> bool:
    has_property = any(name in block.values for block in live.property_sets for name in SETUP_PROPERTIES)
    return has_property or any(alert.path == POWER_ON_ALERT for alert in live.alerts)
