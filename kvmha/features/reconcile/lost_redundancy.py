"""Report this node's dead links and ending certificates."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.cluster.state import redundancy_reports
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.hosts import early_warnings
from kvmha.policy.hosts.early_warnings import DeadLink, RedundancyReport
from kvmha.tools.corosync import corosync_cfgtool, corosync_conf

NOTES = "watch-redundancy"
"""A state file: since when each link is dead."""

QUERY_TIMEOUT_S = 5.0


@on.change_of(on.redundancy, on.clocks)
def report_redundancy(live: LiveCluster) -> bool:
    """Tell whether nothing waits for the next run. Raises CommandError, OSError."""
    host = live.host
    online = [node.name for node in live.status.nodes if node.is_online and node.kind == "member"]
    dead = _find_dead_links(host, online)
    lasting = _find_lasting(host, dead)
    own = RedundancyReport(dead_links=lasting, certificate=redundancy_reports.find_ending_certificate(host))
    if redundancy_reports.query(host, online).get(live.here) != own:
        redundancy_reports.publish(host, own)
    return len(lasting) == len(dead)


def _find_dead_links(host: Host, online: Collection[str]) -> list[DeadLink]:
    connections = corosync_cfgtool.query_connections(host, timeout=QUERY_TIMEOUT_S)
    if all(connections.values()):
        return []
    try:
        nodes = corosync_conf.read(host).section("nodelist").all("node")
    except corosync_conf.CorosyncConfError:
        # kvmha cluster check names that.
        return []
    names = {node.value("nodeid"): node.value("name") or node.value("ring0_addr") for node in nodes}
    return early_warnings.find_dead_links(connections, {key: name for key, name in names.items() if name in online})


def _find_lasting(host: Host, dead: list[DeadLink]) -> tuple[DeadLink, ...]:
    """Note since when each link is dead, and return those that have been so for a while."""
    noted = state_file.read(host, NOTES, "since")
    links = {f"{link.number}:{link.peer}": link for link in dead}
    since = {key: noted.get(key, f"{host.now():.0f}") for key in links}
    if since != noted:
        state_file.write(host, NOTES, "since", since)
    return tuple(link for key, link in links.items() if host.now() - float(since[key]) >= early_warnings.PATIENCE_S)
