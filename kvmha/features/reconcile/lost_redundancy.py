"""Report this node's dead links and ending certificates, and send one alert for what all nodes report."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from kvmha import alert
from kvmha.cluster.state import redundancy_reports
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.hosts import early_warnings
from kvmha.policy.hosts.early_warnings import DeadLink, RedundancyReport
from kvmha.remedy import with_remedy
from kvmha.tools.corosync import corosync_cfgtool, corosync_conf

NOTES = "watch-redundancy"
"""State files: since when each link is dead, and by point the faults that the last run has seen, and those told."""

ALERTS = {early_warnings.LINKS: "link-dead", early_warnings.CERTIFICATES: "certificate-ends"}


QUERY_TIMEOUT_S = 5.0


@on.change_of(on.redundancy, on.clocks)
def report_redundancy(live: LiveCluster, cut_nodes: Collection[str], say: Callable[[str], None]) -> bool:
    """Tell whether nothing waits for the next run. Raises CommandError, OSError.

    ``cut_nodes`` have lost a network, so their mail may not get out.
    """
    host = live.host
    online = [node.name for node in live.status.nodes if node.is_online and node.kind == "member"]
    dead = _find_dead_links(host, online)
    lasting = _find_lasting(host, dead)
    own = RedundancyReport(dead_links=lasting, certificate=redundancy_reports.find_ending_certificate(host))
    reports = redundancy_reports.query(host, online)
    if reports.get(live.here) != own:
        redundancy_reports.publish(host, own)
    reports[live.here] = own
    sender = min(reports, key=lambda node: (node in cut_nodes, len(reports[node].dead_links), node))
    return _send_alerts(host, reports, say, is_sender=sender == live.here) and len(lasting) == len(dead)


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


def _send_alerts(
    host: Host, reports: Mapping[str, RedundancyReport], say: Callable[[str], None], *, is_sender: bool
) -> bool:
    """Tell of new faults that the last run has seen too: by then all nodes have reported. Tell whether none waits."""
    points = {point.code: point for point in early_warnings.make_points(reports)}
    is_done = True
    for name, faults in early_warnings.list_faults(reports).items():
        noted = state_file.read(host, NOTES, name)
        seen, told = (set(noted.get(key, "").split()) for key in ("seen", "told"))
        if faults == seen == told:
            continue
        if faults == seen and is_sender:
            say(points[name].said)
            alert.tell(host, ALERTS[name], name, with_remedy(points[name].said, points[name].remedy))
        told = faults if faults == seen else told & faults
        state_file.write(host, NOTES, name, {"seen": " ".join(sorted(faults)), "told": " ".join(sorted(told))})
        is_done = is_done and told == faults
    return is_done
