"""Evaluate a drill at its end: broken invariants, the timeline, and the recovery of each guest."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.cluster.downtime.drill_records import (
    ENDURED,
    LATE,
    LEFT,
    MOVED,
    PARTED,
    PASSED,
    SURVIVED,
    UNDISTURBED,
    Outcome,
    Prediction,
    Recovery,
    WriteResult,
)
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.drill import cluster_watch
from kvmha.host import CommandError, Host
from kvmha.nodes import journals
from kvmha.nodes.access import NodeAccess
from kvmha.policy.recovery import failover_timeline as timeline
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent, LogLine

if TYPE_CHECKING:
    from kvmha.features.drill.context import DrillContext


# Of the journals: more lines, and longer ones, are not read by anybody.
MAX_LINES = 3000
MAX_LINE_LENGTH = 300


class Baseline(Record):
    """The state of the cluster before the fault."""

    status: ClusterStatus
    failed: frozenset[tuple[str, str, str, int]]
    """What had failed and was not cleaned up."""
    fencings: frozenset[tuple[str, str]]
    pids: Mapping[str, int | None]
    """The process of each guest, where it was seen to execute."""
    behind: frozenset[str] = frozenset()
    """The replicated disks of which not all copies were current."""


def take_baseline(
    host: Host, status: ClusterStatus, watcher: cluster_watch.ClusterWatch, guests: tuple[str, ...]
) -> Baseline:
    """Return the present state of the cluster. Raises CommandError."""
    return Baseline(
        status=status,
        failed=frozenset(cluster_watch.gather_failures(host)),
        fencings=successful_fencings(status),
        pids={name: _guest_pid(watcher, status, name) for name in guests},
        behind=watcher.outdated_disks(),
    )


def successful_fencings(status: ClusterStatus) -> frozenset[tuple[str, str]]:
    """Return which nodes were fenced successfully, and when, by the cluster's history."""
    return frozenset((event.target, event.completed) for event in status.fencings if event.has_taken_power)


def find_fencings_after_partition(baseline: Baseline, now: ClusterStatus, ended_at: float) -> set[tuple[str, str]]:
    """Return the fencings by the nodes that had quorum again first: of a minority, after the partition's end.

    Each node's links come up by its own pings, so two of three nodes can have quorum a second before the last joins.
    """
    new = successful_fencings(now) - baseline.fencings
    late = {(name, when) for name, when in new if (_parse_latest_time(when) or 0.0) >= ended_at}
    return late if 2 * len(late) < len(now.nodes) else set()


def find_breaches(
    host: Host, leads_to: str, baseline: Baseline, watcher: cluster_watch.ClusterWatch
) -> tuple[Problem, ...]:
    """Return the invariants that do not hold after a drill."""
    at = host.wall_clock()
    try:
        now = LiveCluster(host).find_status()
        new = cluster_watch.gather_failures(host) - baseline.failed
    except CommandError as error:
        return (Problem(code=cluster_watch.LEFT_FAILED, subject="cluster", said=str(error), at=at),)
    breaches = cluster_watch.find_final_breaches(baseline.status, now, new, at=at)
    return (*breaches, *(_find_disturbances(leads_to, baseline, now, watcher, at) if now is not None else ()))


def _find_disturbances(
    leads_to: str, baseline: Baseline, now: ClusterStatus, watcher: cluster_watch.ClusterWatch, at: float
) -> list[Problem]:
    """Return what has moved or restarted although it should not have."""
    problems: list[tuple[str, str]] = []
    fenced = sorted(successful_fencings(now) - baseline.fencings)
    if leads_to in (UNDISTURBED, SURVIVED, MOVED, LEFT, PARTED):
        problems += [(name, f"{name} was fenced at {when}") for name, when in fenced]
    if leads_to in (UNDISTURBED, SURVIVED) or (leads_to == ENDURED and not fenced):
        for name, pid in baseline.pids.items():
            before = baseline.status.resource(name)
            is_now = now.resource(name)
            if before is not None and is_now is not None and before.nodes != is_now.nodes:
                if leads_to != SURVIVED or (name, " ".join(is_now.nodes)) not in watcher.migrated:
                    how = " without a live migration" if leads_to == SURVIVED else ""
                    problems.append((name, f"{name} has left {' '.join(before.nodes)}{how}"))
            elif pid is not None and _guest_pid(watcher, now, name) != pid:
                problems.append((name, f"{name} was restarted: it has a new process"))
    return [Problem(code=cluster_watch.DISTURBED, subject=name, said=message, at=at) for name, message in problems]


def find_lost_records(written: tuple[WriteResult, ...], at: float) -> tuple[Problem, ...]:
    """Return the acknowledged records that are lost, or could not be read back."""
    breaches = []
    for result in written:
        if result.lost:
            message = f"{result.name}: {len(result.lost)} of {result.acknowledged} acknowledged records are lost"
        else:
            message = f"{result.name}: cannot check {result.acknowledged} acknowledged records: {result.message}"
        if result.lost or result.message:
            breaches.append(Problem(code=cluster_watch.ACKNOWLEDGED, subject=result.name, said=message, at=at))
    return tuple(breaches)


def _guest_pid(watcher: cluster_watch.ClusterWatch, status: ClusterStatus, name: str) -> int | None:
    resource = status.resource(name)
    return watcher.guest_pid(name, resource.nodes[0]) if resource is not None and len(resource.nodes) == 1 else None


class NodeJournals(Record):
    """The journals of all nodes during a drill, on the runner's clock."""

    entries: tuple[ClusterEvent, ...]
    lines: tuple[LogLine, ...]
    """All that the cluster's daemons and our agents wrote, in its order."""
    silent: tuple[str, ...]
    """Messages about journals that could not be read."""

    def format_text(self, since: float) -> str:
        """Return the lines as text, with seconds since a moment."""
        shown = self.lines[:MAX_LINES]
        omitted = len(self.lines) - len(shown)
        texts = []
        for line in shown:
            source = " ".join(filter(None, (line.node, line.by)))
            texts.append(f"{line.at - since:8.2f} s  {source}: {line.text.strip()[:MAX_LINE_LENGTH]}")
        return "".join(f"{text}\n" for text in (*texts, *([f"and {omitted} more"] if omitted else [])))


def gather_journals(
    access: NodeAccess, nodes: tuple[str, ...], offsets: Mapping[str, float], since: float, guests: Iterable[str] = ()
) -> NodeJournals:
    """Return the journals of all nodes since a time."""
    guests = tuple(guests)
    entries: list[ClusterEvent] = []
    lines: list[LogLine] = []
    silent = []
    for node in nodes:
        offset = offsets.get(node, 0.0)
        try:
            argv = cluster_log.since_argv(since + offset, guests)
            node_lines = journals.read_journal(access, node, argv, offset=offset, ok=None)
        except CommandError as error:
            silent.append(f"{node}: cannot read the journal: {error}")
            continue
        entries += filter(None, map(cluster_log.event_of, node_lines))
        lines += node_lines
    ordered = sorted(lines, key=lambda line: line.at)
    return NodeJournals(entries=tuple(entries), lines=tuple(ordered), silent=tuple(silent))


def add_measurements(outcome: Outcome, context: DrillContext, entries: Iterable[ClusterEvent], until: float) -> Outcome:
    """Return the outcome with its timeline, and the recovery of each guest and address."""
    if outcome.struck_at is None:
        return outcome
    spec = outcome.order
    inputs = context.inputs
    watcher = context.watcher
    observations = timeline.Observations(
        struck_at=outcome.struck_at,
        until=until,
        node=spec.guest or spec.node,
        entries=tuple(entries),
        processes=watcher.processes,
        running=watcher.running,
        agents=watcher.agents,
        promoted=watcher.promoted,
        disks=inputs.disks,
        answers=context.clients.answers,
        stalls=tuple(context.clients.stalls),
        back_at=context.back_at,
        undone_at=context.undone_at,
        fenced_at=_find_fencing_time(watcher.status, spec.node, outcome.struck_at),
    )
    names = tuple(dict.fromkeys((*inputs.uuids, *inputs.known.addresses.values())))
    moments = timeline.build_timeline(observations, names)
    status = watcher.status
    places = {resource.name: " ".join(resource.nodes) for resource in status.resources} if status is not None else {}
    touched = {moment.subject for moment in moments}
    recovered = summarize_recoveries(
        observations, moments, [name for name in names if name in touched], places, inputs.expected
    )
    return outcome.replace(moments=moments, recoveries=recovered)


def summarize_recoveries(
    observations: timeline.Observations,
    moments: tuple[timeline.Moment, ...],
    names: Iterable[str],
    nodes: Mapping[str, str],
    expected: Prediction,
) -> tuple[Recovery, ...]:
    """Return the recovery of each guest and address; ``nodes`` is where each runs at the end."""
    fates = {fate.name: fate for fate in expected.fates}
    results = []
    for name in names:
        own = {moment.phase: moment.at for moment in moments if moment.subject == name}
        fate = fates.get(name)
        gap = None
        if name in observations.answers:
            gap = timeline.longest_gap(
                observations.answers[name], observations.struck_at, observations.until, observations.stalls
            )
        results.append(
            Recovery(
                name=name,
                node=nodes.get(name, ""),
                storage_ready=own.get(timeline.STORAGE_READY),
                start_asked=own.get(timeline.START_ASKED),
                process_up=own.get(timeline.PROCESS_UP),
                guest_agent=own.get(timeline.GUEST_AGENT),
                started=own.get(timeline.STARTED),
                answers=own.get(timeline.ANSWERS),
                gap_s=round(gap, 3) if gap is not None else None,
                expected_s=fate.back_s if fate is not None else None,
                limit_s=fate.limit_s if fate is not None else None,
                is_without_boot=fate is not None and fate.is_without_boot,
            )
        )
    return tuple(results)


def apply_limits(outcome: Outcome) -> Outcome:
    """Return the outcome; a passed drill becomes late if an outage was longer than its limit."""
    late = [recovery for recovery in outcome.recoveries if recovery.is_late]
    if outcome.result != PASSED or not late:
        return outcome
    message = "; ".join(
        f"{recovery.name}: back after {recovery.took:.1f} s (limit: {recovery.limit_s:g} s)" for recovery in late
    )
    return outcome.replace(result=LATE, message=message)


def _find_fencing_time(status: ClusterStatus | None, node: str, since: float) -> float | None:
    """Return when a node was fenced by the cluster's history."""
    fencings = successful_fencings(status) if status is not None else frozenset()
    times = (_parse_latest_time(when) for name, when in fencings if name == node)
    return min((at for at in times if at is not None and at >= since), default=None)


def _parse_latest_time(completed: str) -> float | None:
    """Return the latest moment that a time of the fencing history can mean: it may tell whole seconds, cut off."""
    at = crm_mon.parse_time(completed)
    return at if at is None or "." in completed else at + 1.0
