"""What happened in an incident, who was away for how long, and what would have made it shorter.

All times are seconds since the epoch, on the clock of the node that has read the journals.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from kvmha.cluster.downtime import outage_history
from kvmha.cluster.downtime.drill_records import BEGINS, Recovery
from kvmha.features.incidents.store import IncidentMoment
from kvmha.policy import protection
from kvmha.policy.cluster import action_times, stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, GUEST, ClusterSnapshot, Resource
from kvmha.policy.recovery import recovery_savings
from kvmha.policy.recovery.outage_end import NOT_YET, START, UNSEEN, format_length
from kvmha.policy.timing import exact_time
from kvmha.policy.values.formats import format_count, format_first, format_list
from kvmha.record import Record
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent, LogLine

TROUBLE = (cluster_log.FENCING_CONFIRMED, cluster_log.FENCING_FAILED, cluster_log.OPERATION_FAILED)
"""What makes an incident."""

STARTS = (cluster_log.AGENT_STARTED, cluster_log.STARTED)

SAME_S = 5.0
"""Seconds in which several daemons and nodes tell of the same event."""

UNRELATED_S = 60.0

MAX_MOMENTS = 60

MAX_NAMES = 3
"""Names in a title."""

MIGRATIONS = ("migrate_to", "migrate_from")


class Evidence(Record):
    """All that is known of an incident."""

    events: tuple[ClusterEvent, ...]
    """The trouble that the report is about, the oldest first."""
    entries: tuple[ClusterEvent, ...]
    """What the journals of all nodes say, in its order, from before the trouble on."""
    before: ClusterSnapshot | None
    """The cluster as it was when the trouble began; None where Pacemaker has no copy of that."""
    now: ClusterSnapshot


class Fault(Record):
    """The moment from which on something was away."""

    at: float
    node: str = ""
    """The node that failed, with all that it ran."""
    resource: str = ""
    """Or the resource."""


class Absence(Record):
    """The time for which a node was lost that came back before it was fenced, as in the restart of a switch."""

    node: str
    lost_at: float
    back_at: float


def find_drill(lines: Iterable[LogLine], since: float, until: float = float("inf")) -> str:
    """Return the id of the drill that was running between two times; empty for none."""
    spans: dict[str, list[LogLine]] = {}
    for line in lines:
        drill = line.fields.get("DRILL", "")
        if isinstance(drill, str) and drill:
            spans.setdefault(drill, []).append(line)
    spans = {drill: own for drill, own in spans.items() if own[0].at <= until or not own[0].text.endswith(BEGINS)}
    # A single line is its end if it began before the first line that was read.
    running = [
        drill
        for drill, own in spans.items()
        if (len(own) == 1 and own[0].text.endswith(BEGINS)) or any(line.at >= since for line in own)
    ]
    return running[-1] if running else ""


def find_faults(evidence: Evidence) -> tuple[Fault, ...]:
    """Return the faults. Nobody sees the one of a node itself: it is lost some seconds after it."""
    detection_s = action_times.time_to_detect_loss(evidence.before or evidence.now).usual_s
    faults = []
    for event in evidence.events:
        if event.kind == cluster_log.OPERATION_FAILED:
            faults.append(Fault(at=event.at, resource=event.subject))
            continue
        lost_at = find_loss(evidence.entries, event.subject, event.at)
        if lost_at is not None:
            faults.append(Fault(at=lost_at - detection_s, node=event.subject))
        elif event.kind == cluster_log.FENCING_CONFIRMED:
            # It was fenced while it ran, as after a stop that failed.
            faults.append(Fault(at=event.at, node=event.subject))
    return tuple(sorted(dict.fromkeys(faults), key=lambda fault: fault.at))


def find_loss(entries: Iterable[ClusterEvent], node: str, until: float) -> float | None:
    """Return since when a node was lost at a time; None if it was not. Several daemons tell of one loss."""
    lost_at = None
    last = float("-inf")
    for entry in (each for each in entries if each.subject == node and each.at <= until):
        if entry.kind == cluster_log.RETURNED:
            lost_at = None
            last = float("-inf")
        elif entry.kind == cluster_log.LOST:
            lost_at = entry.at if entry.at - last > outage_history.NEW_LOSS_S else lost_at
            last = entry.at
    return lost_at


def find_absences(events: Iterable[ClusterEvent], entries: Sequence[ClusterEvent]) -> tuple[Absence, ...]:
    """Return the nodes that were to be fenced as lost, and were back before that had happened."""
    absences: dict[str, Absence] = {}
    for event in (each for each in events if each.kind != cluster_log.OPERATION_FAILED):
        own = [entry for entry in entries if entry.subject == event.subject]
        asked = [entry.at for entry in own if entry.kind == cluster_log.FENCING_ASKED and entry.at <= event.at]
        lost_at = find_loss(own, event.subject, asked[-1]) if asked else None
        if lost_at is None:
            continue
        endings = (cluster_log.RETURNED, cluster_log.FENCING_CONFIRMED)
        end = next((entry for entry in own if entry.kind in endings and entry.at > asked[-1]), None)
        if end is not None and end.kind == cluster_log.RETURNED:
            absences.setdefault(event.subject, Absence(node=event.subject, lost_at=lost_at, back_at=end.at))
    return tuple(absences.values())


def find_beginning(first: ClusterEvent, entries: Sequence[ClusterEvent]) -> float:
    """Return when the cluster first had to decide on an incident's trouble."""
    lost_at = find_loss(entries, first.subject, first.at)
    earlier = (absence.lost_at for absence in find_absences([first], entries))
    return min((first.at if lost_at is None else lost_at, *earlier))


def is_after_fencing(saved: ClusterSnapshot, first: ClusterEvent) -> bool:
    """Tell whether a saved cluster has forgotten already what ran on the fenced node."""
    is_off = any(node.name == first.subject and not (node.is_online or node.is_unclean) for node in saved.nodes)
    return is_off and first.kind == cluster_log.FENCING_CONFIRMED


def _is_same(at: float, event: ClusterEvent) -> bool:
    return abs(at - event.at) < SAME_S


# --------------------------------------------------------------- who was away


def find_recoveries(evidence: Evidence, faults: Sequence[Fault]) -> tuple[Recovery, ...]:
    """Return the guests and addresses that were away, and for how long; one that is not back has no time."""
    predicted = predict_recoveries(evidence.before, {fault.node for fault in faults})
    recoveries = []
    for resource in (each for each in evidence.now.resources if faults and each.kind in (GUEST, ADDRESS)):
        before = evidence.before.resource(resource.name) if evidence.before is not None else None
        starts = _find_starts(evidence, resource, faults[0].at)
        running = [node for node in resource.nodes if stopped_resources.is_running_on(evidence.now, node)]
        is_down = resource.is_wanted and not running
        if (before is not None and not before.nodes) or not (starts or is_down):
            continue
        causes = _find_causes(faults, resource.name, before, starts)
        outages = [next((at - fault.at for at in starts if at >= fault.at), 0.0) for fault in causes]
        if is_down or max(outages) > 0:
            fault = causes[0] if is_down else causes[outages.index(max(outages))]
            recoveries.append(
                Recovery(
                    name=resource.name,
                    node=" ".join(running),
                    limit_s=resource.limit_s,
                    started=None if is_down else round(max(outages), 1),
                    began_at=fault.at,
                    cause=_describe_cause(fault, evidence.events),
                    ended_by=None if is_down or resource.kind != GUEST else START,
                    expected_s=predicted.get(resource.name)
                    if causes[0].node
                    else _predict_restart(evidence.before, before),
                )
            )
    return tuple(recoveries)


def _describe_cause(fault: Fault, events: Sequence[ClusterEvent]) -> str:
    own = [event for event in events if event.subject == (fault.node or fault.resource)]
    if not fault.node:
        return describe_failure(next(event for event in own if event.at == fault.at))
    is_fenced = any(event.kind == cluster_log.FENCING_CONFIRMED for event in own)
    return f"{fault.node} {'was' if is_fenced else 'could not be'} fenced"


def _find_starts(evidence: Evidence, resource: Resource, since: float) -> list[float]:
    """Return when a resource ran again, each time that it was started since then."""
    own = [entry for entry in evidence.entries if entry.subject == resource.name and entry.at >= since]
    started = [entry.at for entry in own if entry.kind in STARTS]
    asked = [entry.at for entry in own if entry.kind == cluster_log.START_ASKED]
    if started or not asked or not resource.nodes:
        return started
    # The journal of its node is missing: the coordinator asked for the start, and the cluster knows how long it took.
    return [asked[-1] + (resource.start_s or 0.0)]


def _find_causes(
    faults: Sequence[Fault], name: str, before: Resource | None, starts: Sequence[float]
) -> Sequence[Fault]:
    """Return why a resource was away: its own faults and those of its node, or else the last one before its start."""
    nodes = before.nodes if before is not None else ()
    own = [fault for fault in faults if fault.resource == name or (fault.node and fault.node in nodes)]
    return own or [fault for fault in faults if not starts or fault.at <= starts[0]][-1:] or faults[:1]


def predict_recoveries(before: ClusterSnapshot | None, lost: set[str]) -> Mapping[str, float]:
    """Return how long each guest was to be away if its node failed, as ``kvmha rto`` would have said it before; until
    it runs.
    """
    if before is None:
        return {}
    nodes = tuple(
        node.replace(is_online=True, is_unclean=False, is_pending=False) if node.name in lost else node
        for node in before.nodes
    )
    status = protection.judge_protection(before.replace(nodes=nodes))
    boots = {guest.name: guest.boot_s or 0.0 for guest in before.guests}
    return {
        guest.name: round(guest.usual_s - boots[guest.name], 1) for guest in status.guests if guest.usual_s is not None
    }


def _predict_restart(before: ClusterSnapshot | None, resource: Resource | None) -> float | None:
    """Return how long the restart of something that has failed takes; None if that is not known."""
    if before is None or resource is None or resource.start_s is None:
        return None
    return round(action_times.time_of_decision(before, exact_time(0.0)).usual_s + resource.start_s, 1)


# -------------------------------------------------------------- what happened


def find_moments(evidence: Evidence, faults: Sequence[Fault]) -> tuple[IncidentMoment, ...]:
    """Return what happened, in its order, each thing once."""
    services = {resource.name for resource in evidence.now.resources if resource.kind in (GUEST, ADDRESS)}
    since = min((fault.at for fault in faults), default=evidence.events[0].at)
    returned = {absence.node: absence.lost_at for absence in find_absences(evidence.events, evidence.entries)}
    since = min((since, *returned.values()))
    moments = [
        IncidentMoment(at=fault.at, message=f"{fault.node} fails (calculated)")
        for fault in faults
        if fault.node and fault.node not in returned and not any(_is_same(fault.at, event) for event in evidence.events)
    ]
    for lost_at, back_at in find_quorum_waits(evidence, faults):
        moments.append(IncidentMoment(at=lost_at, message="quorum is lost: nothing is fenced or started"))
        moments += [IncidentMoment(at=back_at, message="quorum is back")] if back_at is not None else []
    last: dict[str, float] = {}
    for entry in _without_repetitions(evidence.entries):
        text = _describe_event(entry, services, evidence.entries) if entry.at >= since else ""
        if text and entry.at - last.get(text, float("-inf")) > SAME_S:
            moments.append(IncidentMoment(at=entry.at, message=text))
        last[text] = entry.at
    moments.sort(key=lambda moment: moment.at)
    if len(moments) > MAX_MOMENTS:
        more = f"and {format_count(len(moments) - MAX_MOMENTS, 'more event')} (kvmha log shows them)"
        moments = [*moments[:MAX_MOMENTS], IncidentMoment(at=moments[MAX_MOMENTS].at, message=more)]
    return tuple(moments)


def _without_repetitions(entries: Iterable[ClusterEvent]) -> Iterator[ClusterEvent]:
    """Yield the events, each loss and return of a node once: a node that starts says of all others how they are."""
    states: dict[str, str] = {}
    for entry in entries:
        if entry.kind in (cluster_log.LOST, cluster_log.RETURNED):
            if states.get(entry.subject, cluster_log.RETURNED) == entry.kind:
                continue
            states[entry.subject] = entry.kind
        yield entry


def find_quorum_waits(evidence: Evidence, faults: Sequence[Fault]) -> list[tuple[float, float | None]]:
    """Return from when until when the nodes that went on had no quorum; None where they have none yet."""
    failed = {fault.node for fault in faults}
    since = min((fault.at for fault in faults), default=float("inf"))
    waits: list[tuple[float, float | None]] = []
    for entry in (each for each in evidence.entries if each.at >= since and each.node not in failed):
        is_waiting = bool(waits) and waits[-1][1] is None
        if entry.kind == cluster_log.QUORUM_LOST and not is_waiting:
            waits.append((entry.at, None))
        elif entry.kind == cluster_log.QUORUM_BACK and is_waiting:
            waits[-1] = (waits[-1][0], entry.at)
    return [(lost_at, back_at) for lost_at, back_at in waits if back_at is None or back_at - lost_at >= 1.0]


SENTENCES = {
    cluster_log.LOST: "{0.subject} is lost",
    cluster_log.FENCING_ASKED: "fencing of {0.subject} begins",
    cluster_log.FENCING_CONFIRMED: "{0.subject} is fenced",
    cluster_log.FENCING_FAILED: "fencing of {0.subject} failed: {0.reason}",
    cluster_log.RETURNED: "{0.subject} is a member again",
}
"""What is told of a node."""


def _describe_event(entry: ClusterEvent, services: set[str], entries: Iterable[ClusterEvent]) -> str:
    """Return an event in words; empty for one that does not matter here."""
    if entry.kind in SENTENCES and entry.subject:
        return SENTENCES[entry.kind].format(entry)
    if entry.kind == cluster_log.START_ASKED and entry.subject in services:
        return f"{entry.subject} starts on {entry.node}"
    if entry.kind in STARTS and entry.subject in services:
        return f"{entry.subject} runs"
    if entry.kind == cluster_log.OPERATION_FAILED:
        return f"{describe_failure(entry)}: {_find_reason(entry, entries)}"
    return ""


def describe_failure(event: ClusterEvent) -> str:
    """Return what has failed, in words."""
    if event.operation in MIGRATIONS:
        return f"migration of {event.subject} was given up on {event.node}"
    return f"{event.operation} of {event.subject} failed on {event.node}"


def _find_reason(event: ClusterEvent, entries: Iterable[ClusterEvent]) -> str:
    """Return why an operation has failed: the agent's words, where the journal of its node has them."""
    for entry in entries:
        is_same_operation = (entry.subject, entry.operation, entry.node) == (event.subject, event.operation, event.node)
        if entry.kind == cluster_log.RESULT and is_same_operation and _is_same(entry.at, event):
            return entry.reason
    return event.reason


def select_related(trouble: Sequence[ClusterEvent], span_s: float = float("inf")) -> tuple[ClusterEvent, ...]:
    """Return the first incident's trouble.

    After a fencing, the next incident begins with a monitor that fails after a quiet minute, or with any new trouble
    more than ``span_s`` after the first.
    """
    for number, event in enumerate(trouble[1:], 1):
        quiet_s = event.at - trouble[number - 1].at
        is_late = event.operation == "monitor" and quiet_s > UNRELATED_S
        is_late |= event.at - trouble[0].at > span_s and quiet_s > 2 * SAME_S
        if is_late and any(earlier.kind == cluster_log.FENCING_CONFIRMED for earlier in trouble[:number]):
            return tuple(trouble[:number])
    return tuple(trouble)


def without_next_incident(evidence: Evidence, until: float) -> Evidence:
    """Return the evidence up to the first trouble after a time, and the later start of what was still away then."""
    end = min((each.at for each in evidence.entries if each.kind in TROUBLE and each.at > until), default=float("inf"))
    failed = {event.subject for event in evidence.events}
    resources = evidence.before.resources if evidence.before is not None else ()
    away = {each.name for each in resources if failed.intersection(each.nodes)}
    entries = []
    for entry in evidence.entries:
        is_started = entry.kind in STARTS and entry.subject in away and entry.at >= evidence.events[0].at
        if is_started:
            away.remove(entry.subject)
        if is_started or entry.at < end:
            entries.append(entry)
    return evidence.replace(entries=tuple(entries))


def make_title(events: Sequence[ClusterEvent], recoveries: Sequence[Recovery], absences: Sequence[Absence] = ()) -> str:
    """Return the incident in one sentence."""
    fenced = dict.fromkeys(event.subject for event in events if event.kind == cluster_log.FENCING_CONFIRMED)
    unfenced = dict.fromkeys(
        event.subject for event in events if event.kind == cluster_log.FENCING_FAILED and event.subject not in fenced
    )
    failures = list(dict.fromkeys(map(describe_failure, (e for e in events if e.kind == cluster_log.OPERATION_FAILED))))
    parts = [f"{format_list(fenced)} {'was' if len(fenced) == 1 else 'were'} fenced"] if fenced else []
    parts += [f"{format_list(unfenced)} could not be fenced"] if unfenced else []
    if not parts:
        more = f" and {format_count(len(failures) - 1, 'more failure')}" if len(failures) > 1 else ""
        parts = [f"{failures[0]}{more}"]
    returns = [f"{each.node} was lost for {each.back_at - each.lost_at:.0f} s and came back" for each in absences]
    # Whether the guests could work meanwhile is not known.
    outages = "no guest was restarted" if absences and not recoveries else _describe_outages(recoveries)
    return f"{', '.join((*returns, *parts))}; {outages}"


def with_outages(title: str, recoveries: Sequence[Recovery]) -> str:
    """Return a title that tells of these outages, in place of those that it was made with."""
    return f"{title.partition('; ')[0]}; {_describe_outages(recoveries)}"


def is_back(recovery: Recovery) -> bool:
    """Tell whether a guest or an address runs again, and no service of it is known to be silent."""
    return recovery.started is not None and recovery.ended_by != NOT_YET


def format_outage(recovery: Recovery) -> str:
    """Return how long a guest or an address was away, and what that leaves out."""
    if recovery.took is None:
        return "still away"
    return format_length(recovery.took, recovery.ended_by) if recovery.ended_by else f"{recovery.took:.1f} s"


def _describe_outages(recoveries: Sequence[Recovery]) -> str:
    lengths = _describe_lengths(recoveries)
    late = [recovery for recovery in recoveries if recovery.is_late]
    if len(late) != 1:
        return f"{lengths}; {_name_some([each.name for each in late])} are over their limits" if late else lengths
    limit = f"over its limit of {late[0].limit_s:g} s"
    return f"{lengths}, {limit}" if len(recoveries) == 1 else f"{lengths}; {late[0].name} is {limit}"


def _describe_lengths(recoveries: Sequence[Recovery]) -> str:
    down = [recovery.name for recovery in recoveries if not is_back(recovery)]
    if down:
        return f"{_name_some(down)} {'is' if len(down) == 1 else 'are'} still away"
    longest = max(recoveries, key=lambda recovery: recovery.took or 0.0, default=None)
    if longest is None:
        return "nothing was away"
    names = _name_some([longest.name, *(other.name for other in recoveries if other is not longest)])
    if len(recoveries) == 1:
        return f"{names} was away for {format_outage(longest)}"
    if longest.ended_by == UNSEEN:
        return f"{names} were away, {longest.name} for {format_outage(longest)}"
    return f"{names} were away for up to {longest.took:.1f} s{' until they run' if longest.ended_by == START else ''}"


def _name_some(names: Sequence[str]) -> str:
    return format_list(names) if len(names) <= MAX_NAMES else format_first(names, MAX_NAMES - 1)


# ------------------------------------------------------------- what took time


def find_phases(evidence: Evidence, recoveries: Sequence[Recovery], faults: Sequence[Fault]) -> Mapping[str, float]:
    """Return what each part of the first failover took, in seconds; nothing where no node was lost and fenced."""
    fencing = next((event for event in evidence.events if event.kind == cluster_log.FENCING_CONFIRMED), None)
    fault = next((each for each in faults if fencing is not None and each.node == fencing.subject), None)
    if fencing is None or fault is None:
        return {}
    lost_at = find_loss(evidence.entries, fencing.subject, fencing.at)
    requests = (each for each in evidence.entries if each.kind == cluster_log.FENCING_ASKED and each.at >= fault.at)
    asked_at = next((each.at for each in requests if each.subject == fencing.subject), None)
    if lost_at is None or asked_at is None:
        return {}
    ends = [fault.at + recovery.started for recovery in recoveries if recovery.started is not None]
    times = {"detection": lost_at - fault.at, "decision": asked_at - lost_at, "fencing": fencing.at - asked_at}
    times.update({"start": max(ends) - fencing.at} if ends else {})
    return {name: round(seconds, 2) for name, seconds in times.items() if seconds > 0}


def find_savings(evidence: Evidence, phases: Mapping[str, float], recoveries: Sequence[Recovery]) -> tuple[str, ...]:
    """Return what would have made the incident shorter."""
    node = next((event.subject for event in evidence.events if event.kind == cluster_log.FENCING_CONFIRMED), "")
    away = {recovery.name for recovery in recoveries}
    failures = {
        event.subject: event
        for event in evidence.events
        if event.kind == cluster_log.OPERATION_FAILED and event.subject in away
    }
    savings = recovery_savings.find_savings(evidence.before or evidence.now, node, phases)
    waits = [
        f"the cluster {'still has no quorum' if back_at is None else f'waited {back_at - lost_at:.1f} s for quorum'}, "
        "and without quorum it neither fences nor starts anything (kvmha quorum shows how many nodes may be missing "
        "at a time)"
        for lost_at, back_at in find_quorum_waits(evidence, find_faults(evidence))
    ]
    splits = [
        f"{absence.node} came back by itself, but Pacemaker calls off no fencing, and guests on DRBD stand still while "
        "it waits; if a switch was away, a second corosync link past that switch avoids both"
        for absence in find_absences(evidence.events, evidence.entries)
    ]
    return (*waits, *splits, *savings, *filter(None, map(_describe_saving, failures.values())))


def _describe_saving(failure: ClusterEvent) -> str:
    """Return what would have kept a failure short; empty where nothing is known."""
    name = failure.subject
    seconds = failure.interval_ms / 1000
    if failure.operation in MIGRATIONS:
        remedy = "migration.given_up: stay in cluster.yaml, or on-fail=block for its migrate_to"
        return f"{name} was restarted because its migration failed; it would have kept running with {remedy}"
    return (
        f"{name} is monitored every {seconds:g} s, so its failure was seen up to {seconds:g} s late" if seconds else ""
    )
