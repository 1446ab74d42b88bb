"""The nodes of which it is certain that their replicas are down, so that a pair goes on without them.

Invariant: a node that is only not seen is not among them. It may run guests, and have quorum of its own.
"""

from __future__ import annotations

from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.crm_mon import ClusterStatus


def list_absent(status: ClusterStatus) -> set[str]:
    """Return the nodes that are off, and those in standby on which the cluster has stopped all replicas."""
    replicas = (each for each in status.resources if each.agent == DRBD_AGENT and each.pending != "Monitoring")
    busy = {node for each in replicas for node in each.nodes}
    drained = {node.name for node in status.nodes if node.is_online and node.is_standby and not node.is_maintenance}
    return status.off_nodes | (drained - busy if status.has_majority else set())
