"""The tasks of all nodes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from kvmha.actions.command_frame import claims, tasks, unfinished
from kvmha.actions.command_frame.tasks import Task
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Call
from kvmha.nodes.members import read_node_names
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.cluster.claims import Claim
from kvmha.policy.cluster.unfinished_work import UnfinishedWork
from kvmha.record import Record
from kvmha.remedy import advise, join


class TaskList(Record):
    """Tasks: the running ones first, and then the newest."""

    tasks: tuple[Task, ...]
    unreached: Mapping[str, str] = {}
    """Why a node could not be asked, by its name. Of its tasks only those are known that have a claim."""
    unfinished: tuple[UnfinishedWork, ...] = ()
    """What interrupted commands have left, however long ago, and whether their nodes answer or not."""


class TaskFilter(Record):
    """Which tasks are wanted, as in ``gather``."""

    guest: str
    limit: int


LIST_TASKS = Call("tasks-list", TaskFilter, TaskList)


@LIST_TASKS.answered_by
def _answer(host: Host, request: TaskFilter) -> TaskList:
    return list_own(NodeAccess(host), request.guest, request.limit)


def list_own(access: NodeAccess, guest: str, limit: int) -> TaskList:
    """Return the tasks of this node, and end the claims of the dead ones."""
    with contextlib.suppress(CommandError, OSError):
        claims.publish(access)
    # The claims have a task that a full disk has not taken.
    held = claims.read_own(access.host)
    own = (*tasks.read_own(access.host), *_as_tasks(held))
    noted = (work for work in unfinished.read_notes(access.host) if guest in ("", work.guest))
    return TaskList(tasks=_select(own, guest, limit), unfinished=unfinished.list_left(noted, held))


def gather(access: NodeAccess, guest: str, limit: int) -> TaskList:
    """Return all running tasks and the last ``limit`` others, of one guest or of all."""
    others = _list_other_nodes(access)
    answers = run_parallel(*(partial(_query, access, node, guest, limit) for node in others))
    answers.insert(0, list_own(access, guest, limit))
    found = [task for answer in answers for task in answer.tasks]
    unreached = {node: why for answer in answers for node, why in answer.unreached.items()}
    left = [work for answer in answers for work in answer.unfinished]
    held: list[Claim] = []
    with contextlib.suppress(CommandError, UserError):
        if others:
            held = claims.query(access)
            left += unfinished.find(LiveCluster(access.host).document, [guest] if guest else None)
    found += _as_tasks(claim for claim in held if claim.node in unreached)
    return TaskList(
        tasks=_select(found, guest, limit), unreached=unreached, unfinished=unfinished.list_left(left, held)
    )


def _list_other_nodes(access: NodeAccess) -> list[str]:
    """Return none for a machine without a cluster, which may have the corosync.conf of a package."""
    try:
        nodes = read_node_names(access.host)
    except UserError:
        return []
    return [node for node in nodes if node != access.here and access.here in nodes]


def _query(access: NodeAccess, node: str, guest: str, limit: int) -> TaskList:
    try:
        answer = LIST_TASKS.call(access, node, TaskFilter(guest=guest, limit=limit), timeout=LOGIN_TIMEOUT_S)
    except CommandError as error:
        return TaskList(tasks=(), unreached={node: str(error)})
    return answer.replace(unfinished=tuple(_name_node(work, node) for work in answer.unfinished))


def _name_node(work: UnfinishedWork, node: str) -> UnfinishedWork:
    """Return work that another node has noted, and that only goes on there."""
    remedy = join("; ", (advise(remedy.words, remedy.reason, node=node) for remedy in work.remedies))
    return work.replace(remedy=remedy or f"on {node}: " + work.remedy)


def _as_tasks(held: Iterable[Claim]) -> Iterator[Task]:
    for claim in held:
        yield Task(
            id=claim.task,
            verb=claim.verb,
            guests=claim.guests,
            details="",
            user=claim.user,
            node=claim.node,
            pid=claim.pid,
            started_at=claim.since,
        )


def _select(found: Iterable[Task], guest: str, limit: int) -> tuple[Task, ...]:
    """Return tasks in their order; of two with one id the first."""
    by_id: dict[str, Task] = {}
    for task in found:
        if not guest or guest in task.guests:
            by_id.setdefault(task.id, task)
    newest = sorted(by_id.values(), key=lambda task: (task.started_at, task.id), reverse=True)
    ended = [task for task in newest if task.result != tasks.RUNNING]
    return (*(task for task in newest if task.result == tasks.RUNNING), *ended[:limit])
