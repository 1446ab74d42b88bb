"""The values of ha_cluster_*: Pacemaker, corosync, sbd and DRBD."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.features.metrics.samples import Samples
from kvmha.host import CommandFailed, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.policy.cluster.secret_names import is_secret
from kvmha.resources.drbd import split_brain_mark
from kvmha.tools.corosync import corosync_cfgtool, corosync_quorumtool
from kvmha.tools.corosync.corosync_cfgtool import LinkStatus
from kvmha.tools.corosync.corosync_quorumtool import Votes
from kvmha.tools.drbd import statistics
from kvmha.tools.fencing import sbd
from kvmha.tools.pacemaker import cib, crm_mon, crm_mon_report
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.pacemaker.crm_mon_report import Report

TIMEOUT_S = 3.0

KEPT_S = 300.0
"""Seconds for which an answer of crm_mon is kept: rules with a time change it, and not the CIB."""

WITHOUT_TLS = {"GNUTLS_NO_IMPLICIT_INIT": "1"}
"""Saves a tenth of what cibadmin costs: it needs no TLS to ask the CIB of its own node."""

OWN_ATTRIBUTES = "kvmha-"
"""The beginning of the names of attributes that kvmha keeps for itself: their values are long, and change often."""


class StatusQuery:
    """Asks crm_mon again when the CIB has changed: to ask for its version takes a third of the time."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._version = ""
        self._xml = ""
        self._kept_until = 0.0

    def query(self) -> str:
        """Return the answer of crm_mon. Raises CommandError."""
        # Without a cluster it prints nothing, and crm_mon says why.
        version = self._host.run(*cib.VERSION_ARGV, timeout=TIMEOUT_S, ok=None, env=WITHOUT_TLS).out
        if not version or version != self._version or self._host.now() > self._kept_until:
            self._version = ""
            self._xml = crm_mon.query_xml(self._host, timeout=TIMEOUT_S)
            self._version = version
            self._kept_until = self._host.now() + KEPT_S
        return self._xml


class PacemakerCollector:
    """Adds what Pacemaker says of nodes and resources; ``query`` returns the answer of crm_mon."""

    def __init__(self, query: Callable[[], str]) -> None:
        self._query = query
        self._last = "", Samples()

    def collect(self, host: Host, samples: Samples) -> None:
        """Add it. That Pacemaker does not run is a value as well. Raises CommandError."""
        node = own_name(host)
        try:
            xml = self._query()
        except CommandFailed as error:
            if error.done.rc == crm_mon.DISCONNECTED:
                samples.add("kvmha_pacemaker_running", 0, node)
            raise
        samples.add("kvmha_pacemaker_running", 1, node)
        if xml != self._last[0]:
            of_report = Samples()
            add_report(crm_mon_report.parse(xml), of_report)
            self._last = xml, of_report
        samples.extend(self._last[1])


def add_report(report: Report, samples: Samples) -> None:
    """Add an answer of crm_mon."""
    prefix = "ha_cluster_pacemaker_"
    for node in report.nodes:
        for flag, holds in node.flags.items():
            samples.add(f"{prefix}nodes", holds, node.name, node.kind, flag.replace("is_", ""))
    resources: dict[tuple[str, ...], bool] = {}
    for row in report.resources:
        for flag, holds in row.flags.items():
            labels = (
                row.agent,
                row.clone,
                row.group,
                str(row.is_managed).lower(),
                row.node,
                row.name,
                row.role.lower(),
                flag,
            )
            # The stopped instances of a clone have the same labels, and one that is blocked has to show.
            resources[labels] = holds or resources.get(labels, False)
    for row_labels, holds in resources.items():
        samples.add(f"{prefix}resources", holds, *row_labels)
    for node_name, name, value in report.attributes:
        if not name.startswith(OWN_ATTRIBUTES) and not is_secret(name):
            samples.add(f"{prefix}node_attributes", 1, node_name, name, value)
    for history in report.histories:
        samples.add(f"{prefix}fail_count", history.fail_count, history.node, history.resource)
        samples.add(f"{prefix}migration_threshold", history.migration_threshold, history.node, history.resource)
    samples.add(f"{prefix}config_last_change", report.last_change)
    samples.add(f"{prefix}stonith_enabled", report.is_fencing_on)
    samples.add(f"{prefix}maintenance_mode_enabled", report.is_in_maintenance)


def add_constraints(configuration: Cib, samples: Samples) -> None:
    """Add the location constraints that name a node."""
    for location in configuration.locations:
        score = parse_score(location.score)
        if location.node and score is not None:
            value = float(score) if abs(score) < INFINITY else float("inf") if score > 0 else float("-inf")
            samples.add(
                "ha_cluster_pacemaker_location_constraints",
                value,
                location.id,
                location.node,
                location.resource,
                location.role.lower(),
            )


def collect_corosync(host: Host, samples: Samples) -> None:
    """Add votes and links."""
    votes = corosync_quorumtool.query(host, timeout=TIMEOUT_S)
    add_votes(votes, samples)
    add_links(corosync_cfgtool.query(host, timeout=TIMEOUT_S), votes, samples)


def add_votes(votes: Votes, samples: Samples) -> None:
    """Add an answer of corosync-quorumtool."""
    prefix = "ha_cluster_corosync_"
    samples.add(f"{prefix}quorate", votes.is_quorate)
    for kind, number in (
        ("expected_votes", votes.expected),
        ("highest_expected", votes.highest_expected),
        ("total_votes", votes.total),
        ("quorum", votes.quorum),
    ):
        samples.add(f"{prefix}quorum_votes", number, kind)
    for member in votes.members:
        samples.add(f"{prefix}member_votes", member.votes, member.id, member.name, str(member.is_local).lower())


def add_links(links: tuple[LinkStatus, ...], votes: Votes, samples: Samples) -> None:
    """Add an answer of corosync-cfgtool."""
    for link in links:
        samples.add(
            "ha_cluster_corosync_rings", not link.is_faulty, votes.ring_id, votes.node_id, link.number, link.address
        )
    samples.add("ha_cluster_corosync_ring_errors", sum(link.is_faulty for link in links))


def collect_sbd(host: Host, samples: Samples) -> None:
    """Add the disks of sbd, where it has any."""
    devices = sbd.read_settings(host).get("SBD_DEVICE", "").split(";")
    for device in filter(None, map(str.strip, devices)):
        # sbd opens a disk for writing whatever it is asked; whoever may not do that knows nothing of the disk.
        try:
            host.try_open(device, write=True)
        except PermissionError:
            continue
        except OSError:
            samples.add("ha_cluster_sbd_devices", 1, device, "unhealthy")
            continue
        try:
            timeouts = sbd.parse_dump(host.run(*sbd.dump_argv(device), timeout=TIMEOUT_S).out)
        except CommandFailed:
            timeouts = {}
        samples.add("ha_cluster_sbd_devices", 1, device, "healthy" if timeouts else "unhealthy")
        for kind in ("watchdog", "msgwait"):
            samples.add("ha_cluster_sbd_timeouts", timeouts.get(kind), device, kind)


def collect_drbd(host: Host, samples: Samples) -> None:
    """Add the disks and connections of DRBD, where it runs."""
    prefix = "ha_cluster_drbd_"
    volumes, peers = statistics.query(host)
    for disk in volumes:
        where = disk.resource, disk.volume
        samples.add(f"{prefix}resources", 1, disk.resource, disk.role, disk.volume, disk.disk.lower())
        samples.add(f"{prefix}quorum", disk.has_quorum, *where)
        for name, count in disk.counters.items():
            samples.add(prefix + name.replace("-", "_"), count, *where)
        if split_brain_mark.split_peers(host, disk.resource):
            samples.add(f"{prefix}split_brain", 1, *where)
    for peer in peers:
        side = peer.resource, peer.peer_id, peer.volume
        samples.add(f"{prefix}connections", 1, *side[:2], peer.role, peer.volume, peer.disk.lower())
        samples.add(f"{prefix}connections_sync", peer.in_sync_percent, *side)
        for name, count in peer.counters.items():
            samples.add(f"{prefix}connections_{name}", count, *side)
