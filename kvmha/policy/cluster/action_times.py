"""When each action of a scheduler's plan begins and ends, and which ones never do.

Invariant: nothing begins before all that it waits for has ended, and what waits for a fencing that fails never begins.
Three times go side by side: at the best, as usual, and the longest that the timeouts allow.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from kvmha.policy import timing
from kvmha.policy.cluster.action_queue import ActionQueue, find_action_limit, find_slowdown, read_limit
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, FENCING, GUEST, REPLICA, ClusterSnapshot, Resource
from kvmha.policy.cluster.scheduler_plan import FENCE, PlannedAction, PlannedTransition
from kvmha.policy.recovery.failover import FailoverOutlook, PredictedFencing
from kvmha.policy.timing import TimeRange, exact_time
from kvmha.policy.timing.recovery import START_USUAL_S
from kvmha.record import Record

STEP_S = 0.03
"""From one action's end to the next one's beginning: a message to the node and back, measured in the lab."""

BRIEF_S = 0.1
"""A monitor or a notification, of which the scheduler waits for the first only."""

USUAL_S = {
    (GUEST, "start"): START_USUAL_S,
    (GUEST, "stop"): 15.0,
    (ADDRESS, "start"): 0.4,
    (ADDRESS, "stop"): 0.2,
    (REPLICA, "start"): 3.0,
    (REPLICA, "stop"): 1.0,
    (FENCING, "start"): 1.0,
    (FENCING, "stop"): 0.1,
}
"""What an action takes where the cluster's history does not tell: about, on an idle node."""

PROMOTION_S = 1.0

OTHER_S = 1.0


class PlanMoment(Record):
    """Something that happens; ``begins`` and ``ends`` are None for what never does."""

    what: str
    subject: str
    node: str = ""
    begins: TimeRange | None = None
    ends: TimeRange | None = None
    said: str = ""


def time_to_detect_loss(snapshot: ClusterSnapshot) -> TimeRange:
    """Return when the others know that a node is gone: corosync's token and consensus, and the device's vote."""
    if snapshot.totem is None:
        return timing.detect_loss(timing.totem(len(snapshot.members) or 2))[0]
    device = snapshot.quorum.device if snapshot.quorum is not None else None
    times = timing.QuorumDeviceTimes() if device is not None and device.algorithm == "ffsplit" else None
    return timing.detect_loss(snapshot.totem, times)[0]


def time_of_decision(snapshot: ClusterSnapshot, after: TimeRange) -> TimeRange:
    """Return when the scheduler has decided on what became known then."""
    return after.plus(timing.decision_time(snapshot.seconds("transition-delay")))


def expected_start_s(resource: Resource) -> float | None:
    """Return what a start takes, with the promotion of the disks that a guest holds; None for the usual time."""
    if resource.start_s is None and resource.holds_disks:
        return USUAL_S[GUEST, "start"] + PROMOTION_S
    return resource.start_s


def with_other_starts(snapshot: ClusterSnapshot, guest: Resource, starts: float) -> Resource:
    """Return a guest with the time of its start if it is one of so many that a node is given together."""
    at_once = min(starts, find_action_limit(snapshot) or starts)
    factor = find_slowdown(snapshot, at_once) / find_slowdown(snapshot, guest.starts_at_once)
    if factor == 1.0:
        return guest
    return guest.replace(start_s=(expected_start_s(guest) or START_USUAL_S) * factor, starts_at_once=at_once)


def action_duration(resource: Resource | None, action: PlannedAction, bandwidth: float) -> TimeRange:
    """Return how long an action takes on a node with little else to do."""
    if not action.is_real:
        return exact_time(0.0)
    if action.operation in ("monitor", "notify") or resource is None:
        return TimeRange(least_s=BRIEF_S, usual_s=BRIEF_S, most_s=20.0)
    if action.operation == "migrate_to":
        return _migration_duration(resource, bandwidth)
    measured = {"start": expected_start_s(resource), "stop": resource.stop_s}.get(action.operation)
    usual = USUAL_S.get((resource.kind, action.operation), OTHER_S) if measured is None else measured
    most = {"start": resource.start_timeout_s, "stop": resource.stop_timeout_s}.get(action.operation, 60.0)
    least = usual / 2 if measured is None else usual * 0.8
    return TimeRange(least_s=least, usual_s=usual, most_s=max(most, usual))


def _migration_duration(resource: Resource, bandwidth: float) -> TimeRange:
    if resource.kind != GUEST:
        return TimeRange(least_s=0.5, usual_s=OTHER_S, most_s=100.0)
    estimate = timing.estimate_precopy(
        resource.memory_mib or 1024, bandwidth_mib_s=bandwidth, dirty_mib_s=resource.dirty_mib_s
    )
    return TimeRange(
        least_s=estimate.seconds / 2, usual_s=estimate.seconds + OTHER_S, most_s=2 * estimate.seconds + 15.0
    )


def schedule_actions(
    snapshot: ClusterSnapshot,
    outlook: FailoverOutlook,
    rounds: Iterable[PlannedTransition],
    begins: TimeRange,
    *,
    bandwidth: float,
) -> tuple[tuple[PlanMoment, ...], TimeRange]:
    """Return what happens, in order, from the first decision on, and when all of it is over.

    Guests wait for their turn to move or to start; the scheduler plans again after each round.
    """
    fencings = {fencing.node: fencing for fencing in outlook.fencings}
    resources = {resource.name: resource for resource in snapshot.resources}
    moments: list[PlanMoment] = []
    over = begins
    for place, transition in enumerate(rounds):
        start = over if place == 0 else time_of_decision(snapshot, over)
        ends = _ends(snapshot, transition.actions, resources, fencings, start, bandwidth)
        for action in transition.actions:
            moments += _action_moments(action, ends[action.id], resources, fencings)
        for begin_end in ends.values():
            if begin_end is not None:
                over = over.latest(begin_end[1])
    return tuple(sorted(moments, key=_moment_order)), over


def _ends(
    snapshot: ClusterSnapshot,
    actions: tuple[PlannedAction, ...],
    resources: Mapping[str, Resource],
    fencings: Mapping[str, PredictedFencing],
    start: TimeRange,
    bandwidth: float,
) -> dict[int, tuple[TimeRange, TimeRange] | None]:
    """Return begin and end of each action by its id, None for one that never begins."""
    by_id = {action.id: action for action in actions}
    ends: dict[int, tuple[TimeRange, TimeRange] | None] = {}
    limit = read_limit(snapshot, "migration-limit")
    limits = {"migrate_to": limit, "start": find_action_limit(snapshot)}
    queues: dict[tuple[str, str], ActionQueue] = {}
    moving = {(action.resource, action.node) for action in actions if action.operation == "migrate_to"}
    guests = [node for name, node in moving if _is_guest(resources.get(name))]
    starts = Counter(
        each.node for each in actions if each.operation == "start" and _is_guest(resources.get(each.resource))
    )
    for action in _sort_by_dependency(by_id):
        # What waits for something outside the plan, or in a circle, never begins (Pacemaker: "terminated").
        before = [ends.get(name) for name in action.after]
        if any(previous is None for previous in before):
            ends[action.id] = None
            continue
        start_time = start
        for previous in before:
            if previous is not None:
                start_time = start_time.latest(previous[1])
        if action.operation == FENCE:
            ends[action.id] = _fencing_times(fencings.get(action.node), start_time)
            continue
        resource = resources.get(action.resource.partition(":")[0])
        if action.operation == "start" and resource is not None and resource.kind == GUEST:
            resource = with_other_starts(snapshot, resource, starts[action.node])
        if action.is_real:
            start_time = start_time.plus(exact_time(STEP_S))
        queue = ActionQueue(0)
        if action.operation in limits and _is_guest(resource):
            queue = queues.setdefault((action.node, action.operation), ActionQueue(limits[action.operation]))
        start_time = queue.take(start_time)
        at_once = min(guests.count(action.node), limit or len(guests))
        takes = action_duration(resource, action, bandwidth / max(at_once, 1))
        # What has moved away is stopped where it was in no time: there is nothing left to stop.
        is_gone = action.operation == "stop" and (action.resource, action.node) in moving
        end = start_time.plus(TimeRange(least_s=BRIEF_S, usual_s=BRIEF_S, most_s=takes.most_s) if is_gone else takes)
        if action.operation == "start" and resource is not None and fencings.keys() & set(resource.nodes):
            end = timing.wait_for_locks(start_time, takes, resource.lock_s)
        queue.hold(end)
        ends[action.id] = start_time, end
    return ends


def _is_guest(resource: Resource | None) -> bool:
    return resource is not None and resource.kind == GUEST


def _sort_by_dependency(by_id: Mapping[int, PlannedAction]) -> list[PlannedAction]:
    """Return the actions so that each comes behind those that it waits for; circles are left as they come."""
    waiting = {name: {one for one in action.after if one in by_id} for name, action in by_id.items()}
    followers: dict[int, list[int]] = {}
    for name, before in waiting.items():
        for one in before:
            followers.setdefault(one, []).append(name)
    ready = sorted(name for name, before in waiting.items() if not before)
    ordered: list[PlannedAction] = []
    while ready:
        name = ready.pop(0)
        ordered.append(by_id[name])
        for follower in followers.get(name, ()):
            waiting[follower].discard(name)
            if not waiting[follower]:
                ready.append(follower)
    done = {action.id for action in ordered}
    return ordered + [action for name, action in sorted(by_id.items()) if name not in done]


def _fencing_times(fencing: PredictedFencing | None, begin: TimeRange) -> tuple[TimeRange, TimeRange] | None:
    if fencing is None:
        return begin, begin.plus(TimeRange(least_s=1.0, usual_s=2.0, most_s=timing.STONITH_TIMEOUT_S))
    if fencing.fails:
        return None
    takes = TimeRange(least_s=fencing.least_s, usual_s=fencing.usual_s, most_s=max(fencing.most_s, fencing.usual_s))
    return begin, begin.plus(takes)


ACTION_NAMES = {
    "start": "start",
    "stop": "stop",
    "promote": "promote",
    "demote": "demote",
    "migrate_to": "move away",
    "migrate_from": "arrive",
}


def _action_moments(
    action: PlannedAction,
    ends: tuple[TimeRange, TimeRange] | None,
    resources: Mapping[str, Resource],
    fencings: Mapping[str, PredictedFencing],
) -> list[PlanMoment]:
    start, end = ends if ends is not None else (None, None)
    if action.operation == FENCE:
        fencing = fencings.get(action.node)
        message = fencing.said if fencing is not None else ""
        return [PlanMoment(what="fence", subject=action.node, begins=start, ends=end, said=message)]
    name = action.resource.partition(":")[0]
    resource = resources.get(name)
    is_told = action.is_real and action.operation in ACTION_NAMES and (resource is None or resource.kind != FENCING)
    if not is_told or action.interval_ms:
        return []
    return [PlanMoment(what=ACTION_NAMES[action.operation], subject=name, node=action.node, begins=start, ends=end)]


def _moment_order(moment: PlanMoment) -> tuple[bool, float, float, str]:
    start = moment.begins
    if start is None or moment.ends is None:
        return True, 0.0, 0.0, moment.subject
    return False, round(start.usual_s, 3), round(moment.ends.usual_s, 3), moment.subject
