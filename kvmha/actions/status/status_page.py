"""The status page: what kvmha status, kvmha rto and the drills say, as one document for a browser.

It is read-only, and has no values of its own.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from kvmha.actions.status import second_site
from kvmha.actions.status.cluster_status import LIVE_CLUSTER, gather_status
from kvmha.cluster.downtime import drill_store, outage_history
from kvmha.cluster.downtime.drill_records import PASSED, Outcome
from kvmha.cluster.html import report_file
from kvmha.cluster.html.rendering import render
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.errors import UserError
from kvmha.host import CommandError, Host, dates
from kvmha.nodes import own_name
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, GUEST, ClusterSnapshot, Node
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.guests.run_state import RUNNING
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.recovery import recovery_objectives
from kvmha.policy.recovery.outage_end import format_length
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery, RecoveryObjective
from kvmha.policy.sites import site_status
from kvmha.policy.sites.site_status import SiteStatus
from kvmha.policy.values.formats import format_age, format_seconds
from kvmha.problem import BAD
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.store.files import SITE_YAML

REFRESH_S = 30
"""Seconds until a browser reads the page again."""

MAX_ROWS = 10
"""Outages and drills that are shown, the newest first."""

SILENCE_REMEDY = advise("systemctl status corosync pacemaker", "shows whether they run on this node")

Rows = list[tuple[str, ...]]


class PageContent(Record):
    """All that the page shows."""

    node: str
    """Who made it."""
    at: float
    """When, in seconds since the epoch."""
    snapshot: ClusterSnapshot | None = None
    status: ProtectionStatus | None = None
    """None where the cluster does not answer."""
    error: str = ""
    """Why it does not."""
    outages: tuple[MeasuredRecovery, ...] = ()
    drills: tuple[Outcome, ...] = ()
    """Those that were run from this node."""
    notes: tuple[str, ...] = ()
    """What could not be read."""

    @property
    def level(self) -> str:
        """The level of the whole cluster."""
        return BAD if self.status is None else self.status.level


def render_page(host: Host, *, metrics_url: str = "") -> str:
    """Return the page of the running cluster, with the outages and drills that this node knows, and a link to the
    metrics. Asks no other node, and writes nothing. That of a single machine that stands by has only its replicas.
    """
    if SITE_YAML.exists(host):
        site = second_site.read_machine(host)
        return render(
            "standby.html.j2",
            site=site,
            point=site_status.make_point(site),
            refresh_s=REFRESH_S,
            metrics_url=metrics_url,
            **_replicas(site),
        )
    return format_page(gather_content(host), metrics_url=metrics_url)


def check_path(host: Host, path: str) -> None:
    """Raise UserError unless the path names a file in a folder that exists."""
    if not host.exists(os.path.dirname(path) or ".") or path.endswith("/"):
        raise UserError(
            f"--html: invalid path: {path or 'nothing'} (give a file in an existing folder, or - for standard output)"
        )


def write_page(host: Host, path: str, content: PageContent) -> None:
    """Replace a file by the page in one step, so that a browser never reads half a page. Raises UserError."""
    report_file.write_report(host, path, format_page(content))


def gather_content(
    host: Host,
    files: ClusterFiles = LIVE_CLUSTER,
    *,
    losses: int = 1,
    read_outages: Callable[[ClusterSnapshot], tuple[MeasuredRecovery, ...]] | None = None,
) -> PageContent:
    """Return what the page shows. Raises UserError and CommandError for a cluster that files describe; one that runs
    and does not answer is shown as that.

    ``read_outages`` replaces the outages that this node knows.
    """
    content = PageContent(node=own_name(host), at=host.wall_clock())
    try:
        snapshot, status = gather_status(host, files, losses=losses, remedy=SILENCE_REMEDY)
        content = content.replace(snapshot=snapshot, status=status, notes=snapshot.unread)
    except (CommandError, UserError) as error:
        if files != LIVE_CLUSTER:
            raise
        content = content.replace(error=str(error))
    try:
        if read_outages is not None and content.snapshot is not None:
            outages = read_outages(content.snapshot)
        else:
            outages = outage_history.read_local_outages(host)
        return content.replace(outages=outages, drills=tuple(drill_store.read_outcomes(host)))
    except OSError as error:
        note = f"outages and drills: cannot read {error.filename}: {error.strerror}"
        return content.replace(notes=(*content.notes, note))


def format_page(content: PageContent, *, refresh_s: int = REFRESH_S, metrics_url: str = "") -> str:
    """Return the page as HTML."""
    snapshot = content.snapshot
    status = content.status
    return render(
        "status.html.j2",
        content=content,
        cluster=snapshot.cluster if snapshot is not None else "",
        refresh_s=refresh_s,
        next_update=dates.format_utc(content.at + refresh_s, dates.CLOCK),
        metrics_url=metrics_url,
        outages=_outages(content),
        drills=_drills(content),
        **(_describe_cluster(content, snapshot, status) if snapshot is not None and status is not None else {}),
    )


def _describe_cluster(content: PageContent, snapshot: ClusterSnapshot, status: ProtectionStatus) -> dict[str, object]:
    """Return the template's values of a cluster that answers."""
    entries = recovery_objectives.compare_recoveries(status.guests, content.outages, now=content.at)
    return {
        "figures": _tiles(snapshot, status, entries),
        "nodes": _nodes(snapshot),
        "site": status.site,
        **_guests(status, entries),
        **_replicas(status.site),
        **_fencing(snapshot, content.at),
    }


def _tiles(snapshot: ClusterSnapshot, status: ProtectionStatus, entries: tuple[RecoveryObjective, ...]) -> Rows:
    online = sum(node.is_online for node in snapshot.nodes)
    running = sum(guest.run_state == RUNNING for guest in status.guests)
    predictions = [(entry.foretold_s, entry.guest) for entry in entries if entry.foretold_s is not None]
    longest = max(predictions, default=None)
    exposed = sum(bool(guest.nodes and guest.said) and guest.usual_s is None for guest in status.guests)
    outage = ("-", "no guest runs" if not running else "no prediction")
    if exposed:
        outage = (f"{exposed} of {len(status.guests)}", "guests are not protected")
    elif longest is not None:
        outage = (format_seconds(longest[0]), f"longest predicted outage: {longest[1]}")
    return [
        (f"{online} of {len(snapshot.nodes)}", "nodes online"),
        (f"{running} of {len(status.guests)}", "guests running"),
        outage,
    ]


def _nodes(snapshot: ClusterSnapshot) -> Rows:
    return [
        (node.name, ", ".join(node.states) or "online", _describe_resources(snapshot, node)) for node in snapshot.nodes
    ]


def _describe_resources(snapshot: ClusterSnapshot, node: Node) -> str:
    return ", ".join(resource.name for resource in snapshot.on(node.name) if resource.kind in (GUEST, ADDRESS)) or "-"


def _guests(status: ProtectionStatus, entries: tuple[RecoveryObjective, ...]) -> dict[str, object]:
    """Return the recovery time of each guest, as kvmha rto has it."""
    rows = [
        (guest.name, guest.shown_state, format_seconds(entry.foretold_s), entry.last, format_seconds(entry.limit_s))
        for guest, entry in zip(status.guests, entries)
    ]
    broken = [f"{entry.guest}: {entry.said}" for entry in entries if entry.verdict == recovery_objectives.BREAKS]
    shown = " ".join((*broken, *(point.said for point in status.points)))
    unknown = [
        f"{guest.name}: {guest.said}" for guest in status.guests if guest.usual_s is None and guest.said not in shown
    ]
    return {"guests": rows, "over_limit": broken, "unpredicted": unknown}


def _replicas(site: SiteStatus | None) -> dict[str, object]:
    """Return the replicas of a standby, as kvmha site status has them."""
    if site is None or not site.replicas:
        return {"replicas": []}
    rows = [
        (
            each.guest,
            each.said,
            site_status.format_rehearsal(each),
            site_status.format_changes(each),
            "; ".join((*each.problems, *each.remarks)),
        )
        for each in site.replicas
    ]
    return {"replicas": rows, "pull": site_status.format_pull(site)}


def _fencing(snapshot: ClusterSnapshot, now: float) -> dict[str, object]:
    """Return how old the proofs are that each node can be fenced."""
    proofs = fencing_proof.judge_paths(snapshot.fence_paths, snapshot.fence_trials, now=now)
    rows = []
    for proof in proofs:
        tested = "never" if proof.trial is None else format_age(now - proof.trial.at)
        result = "works" if proof.is_proven else "not proven" if not proof.is_fresh else "failed"
        rows.append((proof.path.target, proof.path.device, proof.path.node, result, tested))
    cycled = [
        (node.name, format_age(now - node.fenced_at) if node.fenced_at is not None else "never seen")
        for node in snapshot.members
    ]
    return {"fencings": cycled, "fence_paths": rows}


def _outages(content: PageContent) -> Rows:
    newest = sorted(content.outages, key=lambda outage: outage.at, reverse=True)[:MAX_ROWS]
    return [
        (
            dates.format_utc(outage.at, dates.MINUTE),
            outage.guest,
            outage.drill,
            format_length(outage.seconds, outage.ended_by),
        )
        for outage in newest
    ]


def _drills(content: PageContent) -> Rows:
    return [
        (
            dates.format_utc(drill.begun_at, dates.MINUTE),
            drill.order.drill,
            drill.order.guest or drill.order.node,
            drill.result if drill.result == PASSED or not drill.message else f"{drill.result}: {drill.message}",
        )
        for drill in reversed(content.drills[-MAX_ROWS:])
    ]
