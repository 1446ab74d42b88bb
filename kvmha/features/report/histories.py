"""The nodes' records, sorted by guest: what ``policy.recovery.availability`` needs to trace each one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from kvmha.actions.command_frame import tasks
from kvmha.actions.command_frame.tasks import Task
from kvmha.features.report.node_records import NodeRecords
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.policy.recovery import availability
from kvmha.policy.recovery.availability import CONSEQUENCE_S, NEVER, Coverage, GuestHistory, RunEvent, Window
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

FOREVER = float("inf")

ORDERS = ("guest stop", "guest restart", "guest remove", "cluster shutdown")
"""The verbs whose purpose is that guests end."""

FAILURES = (availability.FAILED, availability.START_FAILED, availability.TROUBLE)


def find_coverage(snapshot: ClusterSnapshot, records: Mapping[str, NodeRecords]) -> Coverage:
    """Return what the records cover."""
    boots = {node: own.boots for node, own in records.items() if own.boots}
    blind = []
    for node in (member.name for member in snapshot.members):
        begin, end = NEVER, boots[node][0].since if node in boots else FOREVER
        for absence in sorted(_find_absences(node, records.values()), key=lambda window: window.since):
            blind.append(Window(since=begin, until=min(absence.since, end)))
            begin = max(begin, absence.until)
        blind.append(Window(since=begin, until=end))
    return Coverage(
        first_boots={node: own[0] if own[1:] else own[0].replace(until=FOREVER) for node, own in boots.items()},
        blind=tuple(window for window in blind if window.since < window.until),
    )


def _find_absences(node: str, records: Iterable[NodeRecords]) -> Iterator[Window]:
    """Yield when the others saw that a node was no member."""
    for own in records:
        events = (event for event in own.membership if event.subject == node)
        yield from _pair(events, cluster_log.LOST, cluster_log.RETURNED, own.boots)


def _pair(events: Iterable[ClusterEvent], begin: str, end: str, boots: Sequence[Window]) -> Iterator[Window]:
    """Yield the times from each event of one kind to the next of another, or to the end of its boot."""

    def close(since: float, until: float) -> Window:
        return Window(since=since, until=min([until, *(boot.until for boot in boots[:-1] if boot.until >= since)]))

    since = None
    for event in events:
        if since is not None and (event.kind == end or close(since, event.at).until < event.at):
            yield close(since, event.at)
            since = None
        if event.kind == begin and since is None:
            since = event.at
    if since is not None:
        yield close(since, FOREVER)


def _find_fencings(records: Mapping[str, NodeRecords], detection_s: float) -> Iterator[RunEvent]:
    """Yield the fault of each node that was fenced, once for each witness. A node is lost some seconds after it."""
    for own in records.values():
        lost: dict[str, float] = {}
        for event in own.membership:
            if event.kind == cluster_log.LOST:
                lost.setdefault(event.subject, event.at - detection_s)
            elif event.kind == cluster_log.RETURNED:
                lost.pop(event.subject, None)
            elif event.kind == cluster_log.FENCING_CONFIRMED:
                at = lost.pop(event.subject, event.at)
                cause = f"{event.subject} was fenced"
                yield RunEvent(at=at, kind=availability.NODE_DOWN, node=event.subject, cause=cause)


def _find_ends_of_boots(records: Mapping[str, NodeRecords], fencings: Sequence[RunEvent]) -> Iterator[RunEvent]:
    """Yield the ends that no other node has dated better, as after a power failure of all."""
    for node, own in records.items():
        for boot, following in zip(own.boots, own.boots[1:]):
            between = Window(since=boot.until - CONSEQUENCE_S, until=following.since, node=node)
            if not any(map(between.has, fencings)):
                cause = f"{node} went off (counted from the last line of its journal)"
                yield RunEvent(at=boot.until, kind=availability.NODE_DOWN, node=node, cause=cause)


def _follow(event: RunEvent) -> Window:
    return Window(since=event.at, until=event.at + CONSEQUENCE_S, cause=event.cause)


def _span_task(task: Task) -> Window:
    return Window(since=task.started_at, until=task.ended_at or task.started_at + CONSEQUENCE_S)


def _find_task_events(task: Task) -> Iterator[RunEvent]:
    if task.result == tasks.DONE and task.verb == "guest stop":
        yield RunEvent(at=_span_task(task).until, kind=availability.GIVEN_UP)
    elif task.result == tasks.DONE and task.verb == "guest remove":
        yield RunEvent(at=_span_task(task).until, kind=availability.NEW)
    elif task.result == tasks.DONE and task.verb in ("guest create", "guest add"):
        yield RunEvent(at=task.started_at, kind=availability.NEW)


def list_histories(snapshot: ClusterSnapshot, records: Mapping[str, NodeRecords]) -> dict[str, GuestHistory]:
    """Return the history of each guest that the cluster has now."""
    fencings = list(_find_fencings(records, action_times.time_to_detect_loss(snapshot).usual_s))
    deaths = (*fencings, *_find_ends_of_boots(records, fencings))
    without_quorum = [
        window.replace(node=node, cause=f"{node} had no quorum")
        for node, own in records.items()
        for window in _pair(own.membership, cluster_log.QUORUM_LOST, cluster_log.QUORUM_BACK, own.boots)
    ]
    after_fencings = list(map(_follow, fencings))
    events: dict[str, list[RunEvent]] = defaultdict(list)
    commands: dict[str, list[Task]] = defaultdict(list)
    for own in records.values():
        for event in own.events:
            events[event.resource].append(event)
        for task in own.tasks:
            if task.result != tasks.REFUSED and task.user != tasks.TIMER and task.verb != "drill run":
                for guest in task.guests or [""] * (task.verb == "cluster shutdown"):
                    commands[guest].append(task)
    lost = {node.name for node in snapshot.nodes if node.is_unclean}

    def make_history(guest: Resource) -> GuestHistory:
        own_tasks = (*commands[guest.name], *commands[""])
        below = (event for name in (*guest.requires, *guest.requires_promoted) for event in events[name])
        return GuestHistory(
            events=(*events[guest.name], *deaths, *(event for task in own_tasks for event in _find_task_events(task))),
            orders=tuple(_span_task(task) for task in own_tasks if task.verb in ORDERS),
            commands=tuple(map(_span_task, own_tasks)),
            troubles=(*without_quorum, *(_follow(event) for event in below if event.kind in FAILURES), *after_fencings),
            nodes=tuple(node for node in guest.nodes if node not in lost),
            is_wanted=guest.is_wanted and not guest.lacks_ticket,
        )

    return {guest.name: make_history(guest) for guest in snapshot.guests}
