"""Break a transition that cannot end, so that the replica that is ill gives way.

A migration waits for all starts of the guest's replicas, these for all their stops, and those for the migration. So
Pacemaker does nothing for a guest that is to migrate while one replica stops and one starts. No other form of the
orders ends that and keeps migrations live (tests/contract/test_transition_loops.py).

| the replica that is to start | what is done |
| is below the guest, or on the only target of one that must leave | the guest is shut down, and started on its target |
| is on the only target of a guest in a standby | the guest is unmanaged until the replica is well, and migrates |
| is on any other node | a constraint defers its start; the guest migrates before or after that |

A shutdown waits for the replica's next monitor: if the last one has only timed out, its success ends the loop.
In a standby it would leave no replica that is known to be current. An unmanaged guest has no failover, but that one
has none to lose.

Every node does this, as the timers of one that shuts down have stopped. Invariant: a deferral stops only replicas that
have failed, and never a guest.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable

from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.retries import Retries
from kvmha.policy.cluster.holds import DEFERRED_START
from kvmha.policy.cluster.scheduler_plan import PlannedAction, list_stuck
from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.tools.pacemaker import consent, crm_simulate, node_clocks
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.cib import Element, deferred_moves, holds, move_constraint, node_status, target_role


class _Start(Record):
    """The planned start of a replica."""

    replica: str
    clone: str
    disk: str
    node: str


class _Loop(Record):
    """A migration that waits for itself."""

    guest: str
    source: str
    ill: tuple[_Start, ...]
    """The starts that it waits for, but for those of healthy replicas, which restart only with another one."""

    @property
    def is_elsewhere(self) -> bool:
        """Whether the replicas below the guest need no restart."""
        return bool(self.ill) and all(start.node != self.source for start in self.ill)


@on.change_of(*on.CLUSTER)
def break_loops(live: LiveCluster, retries: Retries, say: Callable[[str], None]) -> bool:
    """Break the loops, or end the deferred moves; tell whether there was neither. Raises CommandError, OSError."""
    if not any(each.agent == DRBD_AGENT for each in live.records.primitives()):
        return True
    stuck = _find_stuck(live)
    if stuck is None:
        return False
    loops = _find_loops(live, stuck)
    if loops:
        _break(live, loops, retries, say)
    # The sweep of holds ends the deferred starts, which come first.
    return not holds.read(live.root, DEFERRED_START) and _end_deferred_moves(live, say) and not loops


def _find_stuck(live: LiveCluster) -> tuple[PlannedAction, ...] | None:
    """Return the planned actions that cannot begin; None while a change would abort what may end a loop."""
    if node_status.has_pending_action(live.root):
        return None
    graph = crm_simulate.plan_graph(live.host, live.text)
    stuck = list_stuck(graph)
    return None if any(action.operation.startswith("migrate") and action not in stuck for action in graph) else stuck


def _break(live: LiveCluster, loops: list[_Loop], retries: Retries, say: Callable[[str], None]) -> None:
    elsewhere = [loop for loop in loops if loop.is_elsewhere]
    stopped = _predict_stopped(live, elsewhere)
    deferred = [loop for loop in elsewhere if loop.guest not in stopped]
    others = [loop for loop in loops if loop not in deferred]
    waiting = [loop for loop in others if loop.is_elsewhere and _is_in_standby(live, loop.guest)]
    restarted = [loop for loop in others if loop not in waiting and retries.is_due(f"move of {loop.guest}", "")]
    now = int(node_clocks.read_latest(live.host))

    def edit(root: Element) -> None:
        _defer(root, deferred)
        for loop in waiting:
            deferred_moves.add(root, loop.guest)
        for loop in restarted:
            move_constraint.lift_block(root, loop.guest, loop.source, now=now)

    if (deferred or waiting or restarted) and edit_if_unchanged(live, edit):
        for loop in deferred:
            starts = format_list([f"{start.disk} on {start.node}" for start in loop.ill])
            say(f"{loop.guest}: deferred the start of {starts}, as that and its migration wait for each other")
        for loop in waiting:
            say(f"{loop.guest}: stays on {loop.source} until {loop.ill[0].disk} is well on {loop.ill[0].node}")
        for loop in restarted:
            say(f"{loop.guest}: cannot migrate while its replica restarts: the cluster restarts it on another node")


def _find_loops(live: LiveCluster, stuck: tuple[PlannedAction, ...]) -> list[_Loop]:
    starts = _list_starts(live, stuck)
    healthy = {
        (each.name.partition(":")[0], node)
        for each in live.status.resources
        for node in each.nodes
        if not each.is_failed
    }
    loops = []
    for action in stuck:
        guest = live.records.resource(action.resource) if action.operation == "migrate_to" else None
        disks = primary_role.list_named(live.records.effective(guest)) if guest is not None else []
        own = [start for start in starts if start.disk in disks]
        names = (action.resource, *(start.replica for start in own))
        if own and all(consent.may_act(live.document, live.status, name) for name in names):
            ill = tuple(start for start in own if (start.replica, start.node) not in healthy)
            loops.append(_Loop(guest=action.resource, source=action.node, ill=ill))
    return loops


def _list_starts(live: LiveCluster, actions: Iterable[PlannedAction]) -> list[_Start]:
    replicas = {each.id: each for each in live.records.primitives() if each.agent == DRBD_AGENT}
    return [
        _Start(replica=replica.id, clone=replica.parent, disk=replica.params.get("drbd_resource", ""), node=action.node)
        for action in actions
        if action.operation == "start" and (replica := replicas.get(action.resource.partition(":")[0]))
    ]


def _defer(root: Element, loops: Iterable[_Loop]) -> None:
    for start in (start for loop in loops for start in loop.ill):
        holds.add(root, holds.CibHold(kind=DEFERRED_START, resource=start.clone, node=start.node))


def _predict_stopped(live: LiveCluster, loops: list[_Loop]) -> set[str]:
    """Return the resources that would be left without a node if the starts of these loops were deferred."""
    if not loops:
        return set()
    edited = live.document.edited(functools.partial(_defer, loops=loops))
    return _list_stopped(crm_simulate.plan_graph(live.host, edited.text))


def _list_stopped(graph: tuple[PlannedAction, ...]) -> set[str]:
    stopped = {action.resource for action in graph if action.operation == "stop"}
    return stopped - {action.resource for action in graph if action.operation in ("start", "migrate_to")}


def _is_in_standby(live: LiveCluster, guest: str) -> bool:
    """Tell whether a guest runs on a node in standby, and only that standby would end it."""
    seen = live.status.resource(guest)
    resource = live.records.resource(guest)
    if seen is None or resource is None or seen.is_failed or target_role.is_stopped(live.records, resource):
        return False
    nodes = [node for node in live.status.nodes if node.name in seen.nodes]
    return any(node.is_online and node.is_standby and not node.is_shutting_down for node in nodes)


def _end_deferred_moves(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Let the guests go that can migrate now, or have no reason to wait; tell whether none was waiting."""
    guests = deferred_moves.list_guests(live.root)
    if not guests:
        return True
    without = live.document.edited(functools.partial(deferred_moves.remove, guests=guests))
    graph = crm_simulate.plan_graph(live.host, without.text)
    held_up = _list_stopped(graph) | {action.resource for action in list_stuck(graph)}
    ended = {guest for guest in guests if guest not in held_up or not _is_in_standby(live, guest)}
    if ended and edit_if_unchanged(live, functools.partial(deferred_moves.remove, guests=ended)):
        say(f"{format_list(sorted(ended))}: the move is no longer deferred")
    return False


def list_free_to_start(live: LiveCluster) -> set[str]:
    """Return the clones with a deferred start without which no loop comes back."""
    deferred = holds.read(live.root, DEFERRED_START)
    if _find_stuck(live) is None:
        return set()
    without = live.document.edited(functools.partial(holds.remove, holds=deferred))
    stuck = list_stuck(crm_simulate.plan_graph(live.host, without.text))
    return {hold.resource for hold in deferred} - {start.clone for start in _list_starts(live, stuck)}


def edit_if_unchanged(live: LiveCluster, edit: Callable[[Element], None]) -> bool:
    """Make an edit, unless another node has been quicker or an action has begun; tell whether it was made."""

    def edit_same(root: Element) -> bool:
        is_made = live.has_same_epoch(root) and not node_status.has_pending_action(root)
        if is_made:
            edit(root)
        return is_made

    return live.edit(edit_same)
