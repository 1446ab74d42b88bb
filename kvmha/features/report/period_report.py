"""The report of a period as values, and how it is gathered. Times are seconds since the epoch, on this node's clock."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Literal

from kvmha.actions.command_frame import tasks
from kvmha.actions.command_frame.tasks import Task
from kvmha.cluster.description import primary_role
from kvmha.cluster.downtime.outage_list import Outage, gather_outages
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import no_such
from kvmha.features.report import histories, node_records
from kvmha.features.report.node_records import DrillSummary, NodeRecords
from kvmha.host import Host
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import GuestBackupState
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.policy.drbd import replica_comparison
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.policy.recovery import availability
from kvmha.policy.recovery.availability import OUTAGE, PLANNED, RUNNING, UNKNOWN, Span
from kvmha.policy.recovery.outage_end import NOT_YET, START, UNSEEN, OutageEnd
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import Cib, comparisons

SAME_S = 5.0
"""By so much a journal and a measurement may differ about the ends of one outage."""

DRILL_S = 60.0
"""By so much the calculated moment of a fault may lie before the one that a drill knows."""

FAILED_TASKS: tuple[tasks.TaskResult, ...] = (tasks.FAILED, tasks.UNFINISHED, tasks.KILLED, tasks.NODE_DIED)

BackupVerdict = Literal["current", "overdue", "missing", "does not start"]
ComparisonVerdict = Literal["equal", "nearly equal", "differ", "failed", "overdue", "not compared"]


class GuestAvailability(Record):
    """How a guest has spent the period; the four times add up to it."""

    name: str
    availability: float | None
    """In per cent of the time in which it was to run, rounded down. None if records of any time are missing."""
    recorded_availability: float | None
    """The same of the time that has records. None if it was never to run then."""
    running_s: float
    outage_s: float
    planned_s: float
    unknown_s: float
    limit_s: float | None
    is_away: bool
    """It should run now, and does not run or does not answer."""
    outages: tuple[Outage, ...]
    """Whole, also where they reach beyond the period."""


class GuestBackups(Record):
    """A guest's backups in the period, and its last one now."""

    guest: str
    made: int
    failed: int
    last_at: float | None
    proven_at: float | None
    """When it last started from a backup."""
    verdict: BackupVerdict
    failure: str


class DiskComparisons(Record):
    """The comparisons of a disk's replicas in the period, and its last one now."""

    disk: str
    guests: tuple[str, ...]
    made: int
    last_at: float | None
    verdict: ComparisonVerdict
    detail: str


class PeriodReport(Record):
    """All that the report says."""

    cluster: str
    since: float
    until: float
    at: float
    node: str
    """When and where it was made."""
    unreached: Mapping[str, str]
    """By node, why it has given no records."""
    journals_since: Mapping[str, float]
    """The nodes whose journals begin within the period, and when."""
    tasks_since: Mapping[str, float]
    """The same of tasks, by which backups and comparisons are counted."""
    guests: tuple[GuestAvailability, ...]
    backups: tuple[GuestBackups, ...] | None
    """None if no backups are set up."""
    comparisons: tuple[DiskComparisons, ...]
    drills: tuple[DrillSummary, ...]


def gather_report(host: Host, since: float, until: float, names: Sequence[str] = ()) -> PeriodReport:
    """Return the report of all guests, or of some. Raises UserError, CommandError."""
    live = LiveCluster(host).require()
    snapshot = cluster_source.gather_live_snapshot(host)
    known = [guest.name for guest in snapshot.guests]
    for name in set(names).difference(known):
        raise no_such("guest", name, known)
    records, unreached = node_records.gather(live.access, (node.name for node in snapshot.members), since)
    measured, silent = gather_outages(host, snapshot, since=since, until=until)
    report = make_report(snapshot, live.records, records, measured, since=since, until=until)
    return _select(report.replace(node=live.here, unreached={**silent, **unreached}), set(names))


def _select(report: PeriodReport, names: set[str]) -> PeriodReport:
    if not names:
        return report
    return report.replace(
        guests=tuple(guest for guest in report.guests if guest.name in names),
        backups=report.backups and tuple(each for each in report.backups if each.guest in names),
        comparisons=tuple(each for each in report.comparisons if names.intersection(each.guests)),
    )


def make_report(
    snapshot: ClusterSnapshot,
    cib: Cib,
    records: Mapping[str, NodeRecords],
    measured: Iterable[Outage],
    *,
    since: float,
    until: float,
) -> PeriodReport:
    """Return the report by the nodes' records and the measured outages."""
    now = snapshot.at or until
    coverage = histories.find_coverage(snapshot, records)
    by_guest = histories.list_histories(snapshot, records)
    outages = defaultdict(list)
    for outage in measured:
        outages[outage.guest].append(outage)
    own_tasks = [task for own in records.values() for task in own.tasks if since <= task.started_at < until]
    drills = sorted((drill for own in records.values() for drill in own.drills), key=lambda drill: drill.at)
    guests = []
    for guest in sorted(snapshot.guests, key=lambda guest: guest.name):
        history = by_guest[guest.name]
        own = _sum_up(guest, availability.trace_guest(history, coverage, now=now), outages[guest.name], since, until)
        guests.append(own.replace(is_away=True) if history.is_wanted and not history.nodes else own)
    beginnings = {node: own.boots[0].since if own.boots else now for node, own in records.items()}
    return PeriodReport(
        cluster=snapshot.cluster,
        since=since,
        until=until,
        at=now,
        node="",
        unreached={},
        journals_since={node: at for node, at in beginnings.items() if at > since},
        tasks_since={
            node: own.tasks_since for node, own in records.items() if own.tasks_since and own.tasks_since > since
        },
        guests=tuple(guests),
        backups=None if snapshot.backups is None else tuple(_list_backups(snapshot, own_tasks, since, until, now)),
        comparisons=tuple(_list_comparisons(cib, own_tasks, since, until, now)),
        drills=tuple(drill for drill in drills if drill.at < until),
    )


def _sum_up(
    guest: Resource, spans: Sequence[Span], measured: Sequence[Outage], since: float, until: float
) -> GuestAvailability:
    """Return a guest's figures. A measured outage counts more than the journals, which do not see a guest boot."""
    painted = availability.paint(
        spans, (Span(since=each.began_at, until=each.ended_at, state=OUTAGE, cause=each.cause) for each in measured)
    )
    seconds: dict[str, float] = defaultdict(float)
    for span in availability.clip(painted, since, until):
        seconds[span.state] += span.seconds
    outages = tuple(
        _describe_outage(guest.name, span, following, measured)
        for span, following in availability.join_outages(painted)
        if span.since < until and span.until >= since
    )
    due_s = seconds[RUNNING] + seconds[OUTAGE]
    # An outage of unknown length is not nothing.
    most = 99.999 if any(outage.ended_at > since or outage.ended_by == UNSEEN for outage in outages) else 100.0
    share = min(int(seconds[RUNNING] / due_s * 100_000 + 1e-6) / 1000, most) if due_s else None
    return GuestAvailability(
        name=guest.name,
        availability=None if seconds[UNKNOWN] else share,
        recorded_availability=share,
        running_s=round(seconds[RUNNING], 1),
        outage_s=round(seconds[OUTAGE], 1),
        planned_s=round(seconds[PLANNED], 1),
        unknown_s=round(seconds[UNKNOWN], 1),
        limit_s=guest.limit_s,
        is_away=any(not outage.is_over for outage in outages),
        outages=outages,
    )


def _describe_outage(guest: str, span: Span, following: Span | None, measured: Iterable[Outage]) -> Outage:
    own = [each for each in measured if span.since <= each.began_at <= span.until]
    ended_by: OutageEnd = NOT_YET if following is None else START if following.state == RUNNING else UNSEEN
    if own and ended_by != NOT_YET and span.until - own[-1].ended_at < SAME_S and own[-1].ended_by != UNSEEN:
        ended_by = own[-1].ended_by
    # A journal has the agent's reason, and only a measurement knows a drill.
    first = own[0] if own and own[0].began_at - span.since < DRILL_S else None
    return Outage(
        guest=guest,
        began_at=span.since,
        seconds=round(span.seconds, 1),
        ended_by=ended_by,
        cause=first.cause if first is not None and first.drill else span.cause,
        drill=first.drill if first is not None else "",
    )


def _list_backups(
    snapshot: ClusterSnapshot, own_tasks: Iterable[Task], since: float, until: float, now: float
) -> Iterator[GuestBackups]:
    results = Counter((guest, task.result) for task in own_tasks if task.verb == "backup run" for guest in task.guests)
    for state in backup_plan.judge_backups(snapshot, now=now):
        last_at = state.last.at if state.last is not None else None
        yield GuestBackups(
            guest=state.guest,
            made=max(results[state.guest, tasks.DONE], int(last_at is not None and since <= last_at < until)),
            failed=sum(results[state.guest, result] for result in FAILED_TASKS),
            last_at=last_at,
            proven_at=state.proof.at if state.proof is not None and state.proof.has_passed else None,
            verdict=_judge_backups(state),
            failure=state.failure or (state.proof.said if state.proof is not None and state.proof.has_failed else ""),
        )


def _judge_backups(state: GuestBackupState) -> BackupVerdict:
    if state.is_missing or state.is_overdue:
        return "missing" if state.is_missing else "overdue"
    return "current" if state.is_well else "does not start"


def _list_comparisons(
    cib: Cib, own_tasks: Iterable[Task], since: float, until: float, now: float
) -> Iterator[DiskComparisons]:
    last = comparisons.read(cib)
    users = defaultdict(list)
    for guest, disks in primary_role.list_ties(cib).items():
        for disk in disks:
            users[disk].append(guest)
    done = (task for task in own_tasks if task.verb == "drbd verify" and task.result == tasks.DONE)
    counts = Counter(disk for task in done for disk in task.details.split())
    for disk in sorted({*last, *users}):
        own = last.get(disk, ReplicaComparison())
        yield DiskComparisons(
            disk=disk,
            guests=tuple(users[disk]),
            made=max(counts[disk], int(bool(own.at) and since <= own.at < until)),
            last_at=own.at or None,
            verdict=_judge_comparison(own, now),
            detail=replica_comparison.describe_difference(own) if own.differs_kib else own.trouble,
        )


def _judge_comparison(last: ReplicaComparison, now: float) -> ComparisonVerdict:
    if last.is_harmful or last.trouble:
        return "differ" if last.is_harmful else "failed"
    if not last.at or now - last.at > replica_comparison.OVERDUE_S:
        return "overdue" if last.at else "not compared"
    return "nearly equal" if last.differs_kib else "equal"
