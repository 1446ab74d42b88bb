"""The bans that a move by pcs, crm or crm_resource leaves behind."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.remedy import advise


def format_id(resource: str, node: str) -> str:
    """Return the id that crm_resource gives such a constraint."""
    return f"cli-ban-{resource}-on-{node}"


def advise_clearing(resource: str, node: str) -> str:
    """Return the remedy for one."""
    reason = f"removes {format_id(resource, node)}, which a manual move has left"
    return advise(f"crm_resource --clear --resource {resource} --node {node}", reason)


def find_remedy(snapshot: ClusterSnapshot, resources: Collection[str]) -> str:
    """Return the remedy for the first that keeps one of these resources from a usable node, or nothing."""
    usable = {node.name for node in snapshot.members if node.is_usable}
    for each in snapshot.preferences:
        if each.resource in resources and each.node in usable and each.id == format_id(each.resource, each.node):
            return advise_clearing(each.resource, each.node)
    return ""
