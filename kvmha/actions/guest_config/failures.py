"""What the cluster holds against a guest, and how it forgets that while the guest keeps running."""

from __future__ import annotations

from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.tools.pacemaker import crm_resource, probes
from kvmha.tools.pacemaker.cib import Cib, Element, move_constraint, node_status
from kvmha.tools.pacemaker.crm_mon import ResourceStatus

NO_START = "could not start again"
"""What the monitor says of a running guest whose definition or parameters have become wrong."""


def list_required(live: Cib, name: str) -> tuple[str, ...]:
    """Return the resources that a guest must run with, such as the clones of its disks."""
    own = (colocation for colocation in live.colocations if colocation.resource == name)
    return tuple(colocation.with_resource for colocation in own if (parse_score(colocation.score) or 0) >= INFINITY)


def list_failed(live: LiveCluster, name: str) -> tuple[str, ...]:
    """Return those that have failures, of a guest and of what it needs and is stopped."""
    required = filter(None, map(live.status.resource, list_required(live.records, name)))
    failed = {failure.resource for failure in node_status.failed_operations(live.root)}
    failed.update(
        attribute.removeprefix("fail-count-").partition("#")[0]
        for attributes in node_status.transient_attributes(live.root).values()
        for attribute, count in attributes.items()
        if attribute.startswith("fail-count-") and (parse_score(count) or 0) > 0
    )
    names = (*(other.name for other in required if not other.nodes), name)
    # A migration that blocks its guest leaves neither a last failure nor a count (seen with Pacemaker 2.1.5).
    return tuple(each for each in names if each in failed or move_constraint.failed_operations(live.root, each))


def find_node(root: Element, seen: ResourceStatus | None) -> str:
    """Return the node of a resource, or nothing. After a failed migration the cluster has it on the target too."""
    return move_constraint.find_running_node(root, seen.name, seen.nodes) if seen is not None else ""


def find_start_errors(root: Element, name: str) -> list[str]:
    """Return why a running guest would not start again, as far as its monitor has found out."""
    own = (failure for failure in node_status.failed_operations(root) if failure.resource == name)
    return [failure.reason for failure in own if NO_START in failure.reason]


def clear(host: Host, name: str, *, timeout: float) -> None:
    """Have the cluster forget a resource's failures, without a restart. Raises CommandError."""
    live = LiveCluster(host)
    status = live.status
    runs_on = find_node(live.root, status.resource(name))
    if not runs_on:
        crm_resource.refresh(host, name, timeout=timeout)
        return
    nodes = [node.name for node in status.nodes if node.is_online and not node.is_guest]
    probes.refresh_after_migration(host, name, nodes, runs_on=runs_on, timeout=timeout)
