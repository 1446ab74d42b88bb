"""How long guests really were away, by the drills and the journals of all nodes.

A real failure is found in the journal of the node that took the guest over. Invariant: an outage counts only if this
node has seen that another was lost, that it was fenced, and that the guest was started here after that, all within the
time that one failure takes; a drill's outage is left to its report, which knows more.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import NODE_LOSS_DRILLS
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.record import Record
from kvmha.store.files import OUTAGES
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

FIRST_SPAN_S = 7 * 86_400.0
"""How far back the journal is read the first time."""

MAX_OUTAGES = 500
JOURNAL_TIMEOUT_S = 30.0
SSH_TIMEOUT_S = 45.0
DRILL_MARGIN_S = 60.0
"""A drill's fencing may be told a little after its end."""

REAL_FAILURE = "a real failure"
"""What stands in the place of a drill's name."""

MAX_FAILURE_S = 900.0
"""From the loss of a node to the start of what it ran: longer than any fencing is waited for."""


NEW_LOSS_S = 60.0
"""Several daemons tell of one loss, within seconds; a node that is lost again later had come back in between."""


class NodeOutages(Record):
    """The outages that one node knows."""

    measured: tuple[MeasuredRecovery, ...] = ()
    drills: tuple[tuple[float, float], ...] = ()
    """Begin and end of the drills that were run from there, in seconds since the epoch."""


class StoredOutages(Record):
    """The real failures that this node has taken guests over in: the journal forgets them some day."""

    until: float = 0.0
    """How far the journal is read."""
    outages: tuple[MeasuredRecovery, ...] = ()


LIST_OUTAGES = Call("rto-outages", Nothing, NodeOutages)


def read_drill_outages(host: Host) -> NodeOutages:
    """Return the outages that drills of this node have measured when a node was lost."""
    outcomes = drill_store.read_outcomes(host)
    measurements = [
        MeasuredRecovery(
            guest=recovery.name, seconds=round(recovery.took, 2), at=outcome.struck_at, drill=outcome.order.drill
        )
        for outcome in outcomes
        if outcome.order.drill in NODE_LOSS_DRILLS and outcome.struck_at is not None
        for recovery in outcome.recoveries
        # A client that waited for a guest of another node waited for the network, or a busy machine.
        if recovery.took is not None and recovery.started is not None
    ]
    spans = tuple((outcome.begun_at, outcome.begun_at + outcome.took_s + DRILL_MARGIN_S) for outcome in outcomes)
    return NodeOutages(measured=tuple(measurements), drills=spans)


def read_boot_times(host: Host) -> dict[str, float]:
    """Return by guest the seconds from its new process to its first answer, in the last drill of this node."""
    return {
        recovery.name: round(recovery.answers - recovery.process_up, 1)
        for outcome in sorted(drill_store.read_outcomes(host), key=lambda outcome: outcome.begun_at)
        for recovery in outcome.recoveries
        if recovery.answers is not None and recovery.process_up is not None and recovery.answers > recovery.process_up
    }


def gather_local_outages(host: Host, guests: Iterable[str], *, detection_s: float) -> NodeOutages:
    """Return all that this node knows; its journal is read on from where it was read last. Never raises: a journal that
    cannot be read tells nothing.
    """
    drills = read_drill_outages(host)
    stored = OUTAGES.read(host, StoredOutages) or StoredOutages()
    now = host.wall_clock()
    names = tuple(guests)
    try:
        done = host.run(
            *cluster_log.since_brief_argv(max(stored.until, now - FIRST_SPAN_S), names),
            timeout=JOURNAL_TIMEOUT_S,
            ok=None,
        )
    except CommandError:
        return drills.replace(measured=(*drills.measured, *stored.outages))
    entries = filter(None, map(cluster_log.parse_event, done.out.splitlines()))
    journal_outages = find_outages(entries, names, detection_s=detection_s)
    outages = {
        (outage.guest, round(outage.at)): outage
        for outage in (*stored.outages, *exclude_drills(journal_outages, drills.drills))
    }
    all_known = tuple(sorted(outages.values(), key=lambda outage: outage.at))[-MAX_OUTAGES:]
    # A failure that is under way is read again, as a whole.
    OUTAGES.write(host, StoredOutages(until=now - MAX_FAILURE_S - NEW_LOSS_S, outages=all_known))
    return drills.replace(measured=(*drills.measured, *all_known))


def read_local_outages(host: Host) -> tuple[MeasuredRecovery, ...]:
    """Return what this node has already found out: its drills, and its real failures as of the last search for them."""
    return (*read_drill_outages(host).measured, *(OUTAGES.read(host, StoredOutages) or StoredOutages()).outages)


def gather_remote_outages(access: NodeAccess, nodes: Iterable[str]) -> tuple[tuple[NodeOutages, ...], dict[str, str]]:
    """Return the outages that other nodes know, and why some did not answer."""
    answers = []
    silent = {}
    for node in nodes:
        try:
            answers.append(LIST_OUTAGES.call(access, node, Nothing(), timeout=SSH_TIMEOUT_S))
        except CommandError as error:
            silent[node] = str(error)
    return tuple(answers), silent


def gather_own_outages(host: Host, snapshot: ClusterSnapshot) -> NodeOutages:
    """Return all that this node knows of the cluster's guests."""
    names = [guest.name for guest in snapshot.guests]
    detection_s = action_times.time_to_detect_loss(snapshot).usual_s
    return gather_local_outages(host, names, detection_s=detection_s)


def gather_cluster_outages(
    host: Host, snapshot: ClusterSnapshot, *, only_here: bool = False
) -> tuple[tuple[MeasuredRecovery, ...], dict[str, str]]:
    """Return what all nodes that are online have measured, and why some did not answer."""
    own = gather_own_outages(host, snapshot)
    access = NodeAccess(host)
    online = [node.name for node in snapshot.members if node.is_online and node.name != access.here]
    measured, silent = gather_remote_outages(access, [] if only_here else online)
    return merge_outages((own, *measured)), silent


def merge_outages(node_outages: Iterable[NodeOutages]) -> tuple[MeasuredRecovery, ...]:
    """Return what all nodes together have measured: an outage that was another node's drill is that drill's."""
    nodes = tuple(node_outages)
    drills = [span for node in nodes for span in node.drills]
    return exclude_drills((measured for node in nodes for measured in node.measured), drills)


# ------------------------------------------------------------------ real failures in a journal


def find_outages(
    entries: Iterable[ClusterEvent], guests: Iterable[str], *, detection_s: float
) -> tuple[MeasuredRecovery, ...]:
    """Return the outages in a node's journal, in seconds from the fault on, drills among them.

    Nobody sees the fault itself: a node is lost ``detection_s`` after it.
    """
    wanted = set(guests)
    ordered = sorted(entries, key=lambda entry: entry.at)
    # A start after two fencings belongs to the later one.
    losses = {
        (start.subject, start.at): lost
        for lost, fenced in _find_fencings(ordered)
        for start in _find_starts(ordered, wanted, lost, fenced)
    }
    return tuple(
        MeasuredRecovery(guest=guest, seconds=round(started - lost + detection_s, 2), at=lost, drill=REAL_FAILURE)
        for (guest, started), lost in losses.items()
    )


def exclude_drills(
    outages: Iterable[MeasuredRecovery], drills: Sequence[tuple[float, float]]
) -> tuple[MeasuredRecovery, ...]:
    """Return measurements without those outages that were a drill's: ``drills`` are begins and ends."""
    return tuple(
        outage
        for outage in outages
        if outage.drill != REAL_FAILURE or not any(start <= outage.at <= end for start, end in drills)
    )


def _find_fencings(entries: Sequence[ClusterEvent]) -> Iterator[tuple[float, float]]:
    """Yield when a node was lost and when it was fenced for that."""
    lost: dict[str, float] = {}
    for entry in entries:
        if entry.kind == cluster_log.LOST and entry.subject:
            if entry.at - lost.get(entry.subject, float("-inf")) > NEW_LOSS_S:
                lost[entry.subject] = entry.at
        elif entry.kind == cluster_log.FENCING_CONFIRMED and entry.subject in lost:
            began = lost.pop(entry.subject)
            if entry.at - began <= MAX_FAILURE_S:
                yield began, entry.at


def _find_starts(entries: Sequence[ClusterEvent], guests: set[str], lost: float, fenced: float) -> list[ClusterEvent]:
    """Return the first start of each guest here after a fencing.

    A guest that is stopped here before anything starts it has run here, and not on the lost node.
    """
    first_kinds: dict[str, str] = {}
    starts: dict[str, ClusterEvent] = {}
    for entry in (each for each in entries if each.subject in guests and lost <= each.at <= lost + MAX_FAILURE_S):
        if entry.kind in (cluster_log.START_ASKED, cluster_log.STOP_ASKED):
            first_kinds.setdefault(entry.subject, entry.kind)
        elif entry.kind == cluster_log.AGENT_STARTED and entry.at >= fenced:
            first_kinds.setdefault(entry.subject, entry.kind)
            starts.setdefault(entry.subject, entry)
    return [start for guest, start in starts.items() if first_kinds[guest] != cluster_log.STOP_ASKED]
