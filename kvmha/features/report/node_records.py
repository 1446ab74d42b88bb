"""What each node has recorded that a report needs: of its journal, its tasks and its drills."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial

from kvmha.actions.command_frame import tasks
from kvmha.actions.command_frame.tasks import Task
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import DrillResult
from kvmha.host import CommandError, Host, read_or_empty
from kvmha.nodes import journals
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.recovery.availability import RunEvent, Window
from kvmha.record import MESSAGE_AS_SAID, Record
from kvmha.store.files import TASKS
from kvmha.tools.pacemaker import pacemaker_ipc
from kvmha.tools.systemd import cluster_log, run_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

CALL_TIMEOUT_S = 150.0

EARLIER_EVENTS = 3
"""Of each resource and kind, so many events before the period tell in which state it begins."""

MEMBERSHIP = (
    cluster_log.LOST,
    cluster_log.RETURNED,
    cluster_log.FENCING_CONFIRMED,
    cluster_log.QUORUM_LOST,
    cluster_log.QUORUM_BACK,
)


class DrillSummary(Record):
    """A drill that is over."""

    _json_keys = MESSAGE_AS_SAID

    id: str
    drill: str
    target: str
    at: float
    seconds: float
    result: DrillResult
    message: str
    recovery_s: float | None
    """The longest outage in it."""


class RecordsRequest(Record):
    """From when on records are wanted, on the clock of their node."""

    since: float


class NodeRecords(Record):
    """The records of one node."""

    boots: tuple[Window, ...] = ()
    """The times that its journal covers."""
    events: tuple[RunEvent, ...] = ()
    membership: tuple[ClusterEvent, ...] = ()
    tasks: tuple[Task, ...] = ()
    tasks_since: float | None = None
    """Earlier tasks were removed; None if none was."""
    drills: tuple[DrillSummary, ...] = ()


READ_RECORDS = Call("report-records", RecordsRequest, NodeRecords)


@READ_RECORDS.answered_by
def read_own(host: Host, request: RecordsRequest) -> NodeRecords:
    """Return this node's records. Raises CommandError if its journal cannot be read."""
    for path in pacemaker_ipc.FILES:
        if muted := run_log.MUTED.search(read_or_empty(host, path)):
            raise CommandError((f"{path}:",), f"{muted[0].strip()} keeps Pacemaker's results out of the journal")
    boots, lines = run_log.read_boots(host), run_log.read_results(host)
    if len(lines) == run_log.MAX_LINES:
        boots = tuple(boot.replace(since=max(boot.since, lines[0].at)) for boot in boots if boot.until > lines[0].at)
    events = [run_log.parse_result(line) for line in lines]
    others = (cluster_log.event_of(line) for line, event in zip(lines, events) if event is None)
    own_tasks = sorted(tasks.read_own(host), key=lambda task: task.started_at)
    timers = [task for task in own_tasks if task.user == tasks.TIMER]
    return NodeRecords(
        boots=boots,
        events=_drop_earlier(list(filter(None, events)), request.since),
        membership=tuple(each.replace(text="") for each in others if each is not None and each.kind in MEMBERSHIP),
        tasks=tuple(task for task in own_tasks if task.user != tasks.TIMER or task.started_at >= request.since),
        tasks_since=timers[0].started_at if len(timers) >= TASKS.most_entries else None,
        drills=tuple(
            DrillSummary(
                id=outcome.id,
                drill=outcome.order.drill,
                target=outcome.order.guest or outcome.order.node,
                at=outcome.begun_at,
                seconds=outcome.took_s,
                result=outcome.result,
                message=outcome.message,
                recovery_s=outcome.recovery_s,
            )
            for outcome in drill_store.read_outcomes(host)
            if outcome.begun_at + outcome.took_s >= request.since
        ),
    )


def _drop_earlier(events: Sequence[RunEvent], since: float) -> tuple[RunEvent, ...]:
    """Return the events since a time, and the last ones before it."""
    counts: Counter[tuple[str, str]] = Counter()
    kept = []
    for event in reversed(events):
        counts[event.resource, event.kind] += event.at < since
        if counts[event.resource, event.kind] <= EARLIER_EVENTS:
            kept.append(event)
    return tuple(reversed(kept))


def gather(access: NodeAccess, nodes: Iterable[str], since: float) -> tuple[dict[str, NodeRecords], dict[str, str]]:
    """Return by node its records, on this node's clock, and why the other nodes have given none."""
    names = tuple(nodes)
    clocks = journals.measure_clocks(access, tuple(name for name in names if name != access.here))
    records, silent = {}, dict(clocks.unreachable)

    def query(node: str) -> None:
        offset = clocks.offsets.get(node, 0.0)
        request = RecordsRequest(since=since + offset)
        try:
            if node == access.here:
                records[node] = read_own(access.host, request)
            else:
                records[node] = _shift(READ_RECORDS.call(access, node, request, timeout=CALL_TIMEOUT_S), -offset)
        except CommandError as error:
            silent[node] = str(error)

    run_parallel(*(partial(query, node) for node in names if node not in silent))
    return dict(sorted(records.items())), dict(sorted(silent.items()))


def _shift(records: NodeRecords, seconds: float) -> NodeRecords:
    return NodeRecords(
        boots=tuple(boot.replace(since=boot.since + seconds, until=boot.until + seconds) for boot in records.boots),
        events=tuple(event.replace(at=event.at + seconds) for event in records.events),
        membership=tuple(event.replace(at=event.at + seconds) for event in records.membership),
        tasks=tuple(
            task.replace(started_at=task.started_at + seconds, ended_at=task.ended_at and task.ended_at + seconds)
            for task in records.tasks
        ),
        tasks_since=records.tasks_since and records.tasks_since + seconds,
        drills=tuple(drill.replace(at=drill.at + seconds) for drill in records.drills),
    )
