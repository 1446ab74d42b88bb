"""The pools of the running cluster, for a command that is about no guest."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import Host


def open_pools(host: Host, report: Callable[[str], None]) -> ClusterPools:
    """Return the pools. Raises CommandError if no cluster answers, UserError if its description cannot be read."""
    live = LiveCluster(host)
    described, unread = cluster_source.read_node_description(host, live.root)
    if described is None:
        described, problems = cluster_source.read_applied_description(live.records)
        if described is None and problems:
            raise UserError(problems[0])
    for message in unread:
        report(message)
    live.refresh_status()
    return ClusterPools(live, described, report)
