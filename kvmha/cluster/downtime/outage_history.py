"""How long guests really were away, by the drills and the journals of all nodes.

A real failure is found in the journal of the node that took the guest over. Invariant: an outage counts only if this
node has seen that another was lost, that it was fenced, and that the guest was started here after that, all within the
time that one failure takes; a drill's outage is left to its report, which knows more. It lasts until the
guest answers (``boot_ends``).
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence

from kvmha.cluster.downtime import boot_ends, drill_store
from kvmha.cluster.downtime.drill_records import NODE_LOSS_DRILLS, Recovery
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery.outage_end import GUEST_AGENT, NOT_YET, SERVICE, START, UNSEEN, OutageEnd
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

SAME_CLOCK_S = 2.0
"""A smaller difference of two clocks cannot be told from the time that an answer travels."""


class NodeOutages(Record):
    """The outages that one node knows."""

    measured: tuple[MeasuredRecovery, ...] = ()
    drills: tuple[tuple[float, float], ...] = ()
    """Begin and end of the drills that were run from there, in seconds since the epoch."""
    sent_at: float | None = None
    """The node's time when it answered."""
    ahead_s: float = 0.0
    """By how much its clock is ahead of that of the node that has asked."""

    def on_own_clock(self, now: float) -> NodeOutages:
        """Return an answer that has arrived now, with its times on this node's clock."""
        if self.sent_at is None or abs(self.sent_at - now) < SAME_CLOCK_S:
            return self
        ahead_s = self.sent_at - now
        return NodeOutages(
            measured=tuple(outage.replace(at=outage.at - ahead_s) for outage in self.measured),
            drills=tuple((begin - ahead_s, end - ahead_s) for begin, end in self.drills),
            ahead_s=ahead_s,
        )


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
        _measure_drill(recovery, outcome.struck_at, outcome.order.drill)
        for outcome in outcomes
        if outcome.order.drill in NODE_LOSS_DRILLS and outcome.struck_at is not None
        for recovery in outcome.recoveries
        # A client that waited for a guest of another node waited for the network, or a busy machine.
        if recovery.took is not None and recovery.started is not None
    ]
    spans = tuple((outcome.begun_at, outcome.begun_at + outcome.took_s + DRILL_MARGIN_S) for outcome in outcomes)
    return NodeOutages(measured=tuple(measurements), drills=spans)


def _measure_drill(recovery: Recovery, struck_at: float, drill: str) -> MeasuredRecovery:
    seconds = recovery.took or 0.0
    ended_by: OutageEnd = START if recovery.answers is None else SERVICE
    if recovery.answers is None and recovery.guest_agent is not None:
        seconds, ended_by = max(seconds, recovery.guest_agent), GUEST_AGENT
    return MeasuredRecovery(
        guest=recovery.name, seconds=round(seconds, 2), at=struck_at, drill=drill, ended_by=ended_by
    )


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
    # Before the journal: a guest that answers in between has its line there.
    silent = {name for name in names if boot_ends.is_service_silent(host, name)}
    try:
        done = host.run(
            *cluster_log.since_brief_argv(max(stored.until, now - FIRST_SPAN_S), names),
            timeout=JOURNAL_TIMEOUT_S,
            ok=None,
        )
    except CommandError:
        return drills.replace(measured=(*drills.measured, *stored.outages))
    entries = filter(None, map(cluster_log.parse_event, done.out.splitlines()))
    journal_outages = find_outages(entries, names, detection_s=detection_s, now=now, silent=silent)
    outages = {
        (outage.guest, round(outage.at)): outage.replace(ended_by=UNSEEN) if outage.ended_by == NOT_YET else outage
        for outage in stored.outages
    }
    for outage in exclude_drills(journal_outages, drills.drills):
        known = outages.get((outage.guest, round(outage.at)), outage)
        is_less = outage.ended_by == UNSEEN and outage.seconds < known.seconds
        outages[outage.guest, round(outage.at)] = known if is_less else outage
    all_known = tuple(sorted(outages.values(), key=lambda outage: outage.at))[-MAX_OUTAGES:]
    # A failure that is under way is read again, as a whole.
    recent = (outage.at for outage in all_known if outage.at + outage.seconds > now - MAX_FAILURE_S)
    OUTAGES.write(host, StoredOutages(until=min((now - MAX_FAILURE_S, *recent)) - NEW_LOSS_S, outages=all_known))
    return drills.replace(measured=(*drills.measured, *all_known))


def read_local_outages(host: Host) -> tuple[MeasuredRecovery, ...]:
    """Return what this node has already found out: its drills, and its real failures as of the last search for them."""
    return (*read_drill_outages(host).measured, *(OUTAGES.read(host, StoredOutages) or StoredOutages()).outages)


def gather_remote_outages(access: NodeAccess, nodes: Iterable[str]) -> tuple[dict[str, NodeOutages], dict[str, str]]:
    """Return by node the outages that it knows, on this node's clock, and why some did not answer."""
    answers = {}
    silent = {}
    for node in nodes:
        try:
            answer = LIST_OUTAGES.call(access, node, Nothing(), timeout=SSH_TIMEOUT_S)
            answers[node] = answer.on_own_clock(access.host.wall_clock())
        except CommandError as error:
            silent[node] = str(error)
    return answers, silent


def gather_own_outages(host: Host, snapshot: ClusterSnapshot) -> NodeOutages:
    """Return all that this node knows of the cluster's guests."""
    names = [guest.name for guest in snapshot.guests]
    detection_s = action_times.time_to_detect_loss(snapshot).usual_s
    return gather_local_outages(host, names, detection_s=detection_s)


def gather_cluster_outages(
    host: Host, snapshot: ClusterSnapshot, *, only_here: bool = False
) -> tuple[tuple[MeasuredRecovery, ...], dict[str, str]]:
    """Return what all nodes that are online have measured, and why some did not answer."""
    by_node, silent = gather_by_node(host, snapshot, only_here=only_here)
    return merge_outages(by_node.values()), silent


def gather_by_node(
    host: Host, snapshot: ClusterSnapshot, *, only_here: bool = False
) -> tuple[dict[str, NodeOutages], dict[str, str]]:
    """Return the same by the node that knows it."""
    own = gather_own_outages(host, snapshot)
    access = NodeAccess(host)
    online = [node.name for node in snapshot.members if node.is_online and node.name != access.here]
    measured, silent = gather_remote_outages(access, [] if only_here else online)
    return {access.here: own, **measured}, silent


def merge_outages(node_outages: Iterable[NodeOutages]) -> tuple[MeasuredRecovery, ...]:
    """Return what all nodes together have measured: an outage that was another node's drill is that drill's."""
    nodes = tuple(node_outages)
    drills = [span for node in nodes for span in node.drills]
    return exclude_drills((measured for node in nodes for measured in node.measured), drills)


# ------------------------------------------------------------------ real failures in a journal


def find_outages(
    entries: Iterable[ClusterEvent],
    guests: Iterable[str],
    *,
    detection_s: float,
    now: float,
    silent: Container[str] = (),
) -> tuple[MeasuredRecovery, ...]:
    """Return the outages in a node's journal, in seconds from the fault on, drills among them.

    Nobody sees the fault itself: a node is lost ``detection_s`` after it. An outage goes on only for the ``silent``
    guests, whose service is still asked here: no line tells that this node has died meanwhile.
    """
    wanted = set(guests)
    ordered = sorted(entries, key=lambda entry: entry.at)
    # A start after two fencings belongs to the later one.
    losses = {
        start: (lost, fencing.subject)
        for lost, fencing in _find_fencings(ordered)
        for start in _find_starts(ordered, wanted, lost, fencing.at)
    }
    outages = []
    for start, (lost, node) in losses.items():
        end = boot_ends.find_boot_end(start, ordered, now=now)
        if end.ended_by == NOT_YET:
            end = end.replace(at=now) if start.subject in silent else end.replace(ended_by=UNSEEN)
        seconds = round(end.at - lost + detection_s, 2)
        outage = MeasuredRecovery(guest=start.subject, seconds=seconds, at=lost, drill=REAL_FAILURE)
        outages.append(outage.replace(ended_by=end.ended_by, lost_node=node))
    return tuple(outages)


def exclude_drills(
    outages: Iterable[MeasuredRecovery], drills: Sequence[tuple[float, float]]
) -> tuple[MeasuredRecovery, ...]:
    """Return measurements without those outages that were a drill's: ``drills`` are begins and ends."""
    return tuple(
        outage
        for outage in outages
        if outage.drill != REAL_FAILURE or not any(start <= outage.at <= end for start, end in drills)
    )


def _find_fencings(entries: Sequence[ClusterEvent]) -> Iterator[tuple[float, ClusterEvent]]:
    """Yield when a node was lost, and its fencing for that."""
    lost: dict[str, float] = {}
    for entry in entries:
        if entry.kind == cluster_log.LOST and entry.subject:
            if entry.at - lost.get(entry.subject, float("-inf")) > NEW_LOSS_S:
                lost[entry.subject] = entry.at
        elif entry.kind == cluster_log.FENCING_CONFIRMED and entry.subject in lost:
            began = lost.pop(entry.subject)
            if entry.at - began <= MAX_FAILURE_S:
                yield began, entry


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
