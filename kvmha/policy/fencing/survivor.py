"""Which node of a pair should survive a split, and the delay of a fence device that ensures it.

Both halves of a pair have quorum and fence each other. The one whose fencing waits longer survives. Invariant: the node
with the only current data is chosen whatever else is under way, for to leave a delay as it is chooses a survivor too.
For lesser reasons a delay changes only while the pair is whole and idle. What people have configured is left as it is
wherever it does, ours is laid over it where it does not, and on one node of the two only.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Final, Literal

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import (
    FENCING,
    GUEST,
    ClusterSnapshot,
    Node,
    NodeFenceDevice,
    Resource,
)
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.fencing.fencing_levels import predict_usual_course
from kvmha.policy.placement import NPlusOne
from kvmha.policy.recovery.failover import (
    RACE_MARGIN_S,
    count_only_copies,
    find_data_holder,
    find_favoured_node,
    node_priority,
    priority_delay,
    quorum_settings,
    seconds_until_fenced,
    why_not_fence,
)
from kvmha.problem import CAUTION_KEYS, REDUCED, Problem
from kvmha.record import Record

SurvivorAct = Literal["change", "keep", "refuse"]
CHANGE: Final = "change"
KEEP: Final = "keep"
REFUSE: Final = "refuse"

TIMER = "kvmha-survivor.timer"

TOO_LONG_S = 5.0
"""By how much the delay set for a survivor may be longer than is needed before it is shortened. What is needed
follows from what the last monitor of a device took, which is never twice the same; and each change is a new version of
the configuration on both nodes."""

HEADROOM = 1.5
"""How many times as long as usual its own fencing may take and still be over in time: both nodes have more to do in a
split than when a fence device was asked last. A delay is laid over with so much room, and stays while it is enough
without it."""

WITHOUT_DATA_S = 40.0
"""The least delay for a rival that has no current disk at all, and so can take over no guest on DRBD.

It is idle, while the survivor may have to elect itself beside all guests and their handlers. Pacemaker gives a
fencing a minute, so the rest of the head start comes from ``alert.fence_race``.
"""

AS_NOW = "it would survive a split today as well"

CRITERIA = (
    "disks that only it has up to date",
    "faults on it",
    "guests without a place if the other one is lost",
    "the priority of its guests",
    AS_NOW,
    "the number of its guests",
)
"""What is compared, in this turn. Where data, faults, room and priorities are alike, the one that would survive anyhow
stays the one, so that nothing is written for each move of a guest."""


class SurvivorChoice(Record):
    """Which node of a pair should survive a split, and by which delay that is had."""

    node: str
    rival: str
    reasons: tuple[str, ...]
    delay_s: float
    """How long the rival's shot is to wait so that its own is through before, with room; whole seconds."""
    device: str = ""
    """The fence device that has to wait, the first that is tried for the node; empty where there is none."""


class SurvivorDecision(Record):
    """The chosen survivor of a pair, and what to change for it."""

    act: SurvivorAct
    """change, keep, or refuse: something is not as it should be, and the delay must not be changed now."""
    choice: SurvivorChoice | None
    """None where no pair alone decides."""
    head_start_s: float | None = None
    """How long after the rival is off its own shot would begin, with what is configured; negative: the two cross."""
    delays: Mapping[str, str] = {}
    """By fence device, what is to be laid over its pcmk_delay_base; over every other one nothing is."""
    now: Mapping[str, str] = {}
    """The same as it is now."""
    cautions: tuple[Problem, ...] = ()
    """Why it is refused, or what to know."""
    said: str = ""

    _problem_keys = CAUTION_KEYS


def choose_survivor(snapshot: ClusterSnapshot) -> SurvivorDecision:
    """Return which node should survive a split, and the delays that its fence devices need for that."""
    now = {device.name: device.steered for node in snapshot.members for device in node.fencing if device.steered}
    if not _is_pair(snapshot):
        message = "not a pair alone: three votes or a quorum device decide who goes on"
        if holder := find_favoured_node(snapshot):
            message = f"{holder} should survive a split ({CRITERIA[0]}); the quorum device is to vote for it"
        return SurvivorDecision(act=CHANGE if now else KEEP, choice=None, now=now, said=message)
    holder = find_data_holder(snapshot)
    if holder:
        snapshot = _with_moves_to_rival(snapshot, holder)
    choice = preferred_node(snapshot)
    brakes = (*_obstacles(snapshot), *(() if holder else _reasons_to_wait(snapshot, choice)))
    if choice is None or brakes:
        message = brakes[0].said if brakes else "one node of the pair is missing"
        return SurvivorDecision(act=REFUSE, choice=choice, delays=now, now=now, cautions=brakes, said=message)
    bare = without_survivor_delays(snapshot)
    ahead = head_start_seconds(bare, choice.node, choice.rival)
    # What is laid over a device stays until there is some margin without it: measured times are never the same.
    enough = RACE_MARGIN_S if holder or choice.device in now else 0.0
    course = predict_usual_course(snapshot, choice.rival)
    if len(course.devices) > 1:
        # A rival that comes halfway leaves the survivor on one cable, and nothing switches the other on again.
        enough += course.switching_s * (HEADROOM - 1)
    is_enough = ahead >= enough and not _has_all_data(snapshot, choice.node, choice.rival)
    delays = {} if is_enough else {choice.device: _delay_setting(snapshot, choice, now)}
    why = f"{choice.node} should survive a split ({choice.reasons[0]})"
    if not delays:
        how = f"it will as configured: {choice.rival} is off {ahead:.1f} s before it begins to fence"
    else:
        how = f"{choice.device} is delayed for that by pcmk_delay_base={delays[choice.device]}"
    return SurvivorDecision(
        act=KEEP if delays == now else CHANGE,
        choice=choice,
        head_start_s=round(ahead, 1) if math.isfinite(ahead) else None,
        delays=delays,
        now=now,
        said=f"{why}; {how}",
    )


def _is_pair(snapshot: ClusterSnapshot) -> bool:
    settings, _ = quorum_settings(snapshot)
    return len(settings.voters) == 2 and settings.device is None


def _has_all_data(snapshot: ClusterSnapshot, node: str, rival: str) -> bool:
    """Tell whether a node has current disks, and its rival is there and has none."""
    has_data = any(each.is_up_to_date for each in snapshot.replicas if each.node == rival)
    is_online = any(each.name == rival and each.is_online for each in snapshot.members)
    return is_online and find_data_holder(snapshot) == node and not has_data


def find_yielding_node(snapshot: ClusterSnapshot) -> str:
    """Return the node that has to leave the quorum device's vote to its peer, for its data; empty for none."""
    holder = find_favoured_node(snapshot)
    return next(node.name for node in snapshot.members if node.name != holder) if holder else ""


def _with_moves_to_rival(snapshot: ClusterSnapshot, node: str) -> ClusterSnapshot:
    """Return the cluster with the guests that are under way on the other node: their priority may count for that."""
    others = tuple(each.name for each in snapshot.members if each.name != node)
    return snapshot.replace(
        resources=tuple(
            each.replace(nodes=others) if each.kind == GUEST and _is_under_way(each) else each
            for each in snapshot.resources
        )
    )


def _is_under_way(resource: Resource) -> bool:
    return resource.pending not in ("", "Monitoring")


def _obstacles(snapshot: ClusterSnapshot) -> Iterator[Problem]:
    """Yield why no delay can decide a split: it has begun already, or nothing can be delayed."""
    if not snapshot.is_fencing_on:
        yield _obstacle("fencing-off", "cluster", "fencing is off: no fence race decides a split")
    if snapshot.is_quorate is False:
        yield _obstacle("no-quorum", "quorum", "no quorum: decide when quorum is back")
    for node in snapshot.members:
        if node.is_unclean:
            yield _not_whole(node, "unclean")
        elif not node.fencing:
            yield _obstacle("no-device", node.name, f"{node.name} has no fence device that could be delayed")
        elif (course := predict_usual_course(snapshot, node.name)).level is None:
            yield _obstacle("no-device", node.name, f"no fencing level of {node.name} succeeds while it runs")
        elif course.first_device not in node.fencing:
            yield _obstacle("no-device", node.name, f"{node.name} is fenced by its watchdog, which cannot be delayed")


def _reasons_to_wait(snapshot: ClusterSnapshot, choice: SurvivorChoice | None) -> Iterator[Problem]:
    """Yield why a choice that no data depend on is put off: it would soon be another one, or the cause is shared."""
    for node in snapshot.members:
        if not node.is_unclean and (node.is_pending or not node.is_online):
            yield _not_whole(node, "pending" if node.is_online else "offline")
    busy = next(filter(_is_under_way, snapshot.resources), None)
    if busy is not None:
        message = f"{busy.name} is {busy.pending.lower()}: nothing is changed until the cluster is idle"
        yield _obstacle("busy", busy.name, message)
    ill = {device.name for node in snapshot.members for device in node.fencing} & _failed_fence_devices(snapshot)
    for name in sorted(ill):
        yield _obstacle("fence-device-failed", name, f"the fence device {name} has failed (fix it first)")
    if choice is not None:
        reason = why_not_fence(snapshot, choice.rival, _nodes_with_shared_failures(snapshot))
        if reason:
            yield _obstacle("storm", choice.rival, f"{choice.rival} would be fenced: {reason}")


def _not_whole(node: Node, state: str) -> Problem:
    return _obstacle("not-whole", node.name, f"{node.name} is {state}: nothing is changed until all nodes are well")


def _obstacle(code: str, subject: str, message: str) -> Problem:
    return Problem(code=code, level=REDUCED, subject=subject, said=message)


def _failed_fence_devices(snapshot: ClusterSnapshot) -> set[str]:
    fencing = {resource.name for resource in snapshot.resources if resource.kind == FENCING}
    failed = {resource.name for resource in snapshot.resources if resource.is_failed}
    return fencing & (failed | {failure.resource for failure in snapshot.failures})


def _nodes_with_shared_failures(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the nodes on which the same resource has failed, if several: then no single node is the cause.

    A remark is no failure: both monitors of a DRBD resource tell of one side's trouble.
    """
    where: dict[str, set[str]] = {}
    for failure in snapshot.failures:
        if failure.rc not in DEGRADED:
            where.setdefault(failure.resource, set()).add(failure.node)
    return tuple(sorted({node for nodes in where.values() if len(nodes) > 1 for node in nodes}))


# ----------------------------------------------------------- the node to keep


def preferred_node(snapshot: ClusterSnapshot) -> SurvivorChoice | None:
    """Return the node of a pair that should survive a split; None where no pair alone decides.

    While a node is away only data decide, so that the delay is right when it joins.

    Data comes first: a replica that nobody else has up to date. Then faults, then the guests that would have no place
    after the other one's loss, then priorities; what counts last is in ``CRITERIA``, and then the name.
    """
    nodes = [node for node in snapshot.members if node.is_online or find_data_holder(snapshot)]
    if not _is_pair(snapshot) or len(nodes) != 2:
        return None
    room = placement.plan_losses(placement.cluster_from_snapshot(snapshot))
    ranks = {one.name: _rank_node(snapshot, one, other, room) for one, other in (nodes, reversed(nodes))}
    best = min(ranks, key=lambda name: (tuple(-value for value in ranks[name]), name))
    rival = next(name for name in ranks if name != best)
    reasons = tuple(
        criterion if criterion == AS_NOW else f"{criterion}: {abs(mine)} against {abs(theirs)}"
        for criterion, mine, theirs in zip(CRITERIA, ranks[best], ranks[rival])
        if mine != theirs
    )
    first = predict_usual_course(snapshot, best).first_device
    return SurvivorChoice(
        node=best,
        rival=rival,
        reasons=reasons or ("the nodes differ only in their names",),
        delay_s=math.ceil(_needed_delay(without_survivor_delays(snapshot), best, rival)),
        device=first.name if first in _fence_devices(snapshot, best) and first is not None else "",
    )


def _rank_node(snapshot: ClusterSnapshot, node: Node, other: Node, room: NPlusOne) -> tuple[int, ...]:
    fresh = count_only_copies(snapshot, node.name)
    faults = int(not node.is_usable) + sum(each.node == node.name and not each.is_pause for each in snapshot.failures)
    # A guest of a size that nobody knows tells nothing for either.
    lacking = [
        guest for plan in room.plans if plan.lost == (other.name,) for guest in plan.stranded if not guest.is_unknown
    ]
    guests = [resource for resource in snapshot.on(node.name) if resource.kind == GUEST]
    wins = seconds_until_fenced(snapshot, (other.name,), (node.name,)) - seconds_until_fenced(
        snapshot, (node.name,), (other.name,)
    )
    return fresh, -faults, -len(lacking), node_priority(snapshot, node.name), int(wins >= RACE_MARGIN_S), len(guests)


# ------------------------------------------------------------ its fence delay


def without_survivor_delays(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the cluster with the configured delays of its fence devices, without those set for a survivor."""
    return snapshot.replace(
        nodes=tuple(
            node.replace(fencing=tuple(_without_survivor_delay(device) for device in node.fencing))
            for node in snapshot.nodes
        )
    )


def _without_survivor_delay(device: NodeFenceDevice) -> NodeFenceDevice:
    if device.unsteered is None:
        return device
    delay, most = device.unsteered
    return device.replace(delay_s=delay, delay_most_s=most, steered="", unsteered=None)


def head_start_seconds(snapshot: ClusterSnapshot, node: str, rival: str) -> float:
    """Return how long after a node has fenced its rival the rival would have begun to fence it; negative: before."""
    course = predict_usual_course(snapshot, node)
    waits = course.begins_s if course.level is not None else math.inf
    return waits + priority_delay(snapshot, (rival,), (node,)) - _latest_fencing_end(snapshot, node, rival)


def _latest_fencing_end(snapshot: ClusterSnapshot, node: str, rival: str) -> float:
    """Return when a node has fenced its rival at the latest, as far as delays go."""
    return seconds_until_fenced(snapshot, (node,), (rival,)) + predict_usual_course(snapshot, rival).chance_s


def _least_delay(snapshot: ClusterSnapshot, node: str, rival: str) -> float:
    """Return the least delay of the rival's fencing with which the node's own is over before."""
    lands = _latest_fencing_end(snapshot, node, rival)
    course = predict_usual_course(snapshot, node)
    # A rival that nothing can fence is a brake of its own, and no number.
    if not math.isfinite(lands) or course.first_device is None:
        return 0.0
    other_waits_s = course.begins_s - course.first_device.delay_s
    least = lands - priority_delay(snapshot, (rival,), (node,)) - other_waits_s
    return max(least, WITHOUT_DATA_S) if _has_all_data(snapshot, node, rival) else least


def _needed_delay(snapshot: ClusterSnapshot, node: str, rival: str) -> float:
    usual = predict_usual_course(snapshot, rival).switching_s
    return max(_least_delay(snapshot, node, rival) + usual * (HEADROOM - 1) + RACE_MARGIN_S, RACE_MARGIN_S)


def _delay_setting(snapshot: ClusterSnapshot, choice: SurvivorChoice, now: Mapping[str, str]) -> str:
    """Return pcmk_delay_base for the device that has to wait: what it has, where that will do."""
    own = next((device for device in _fence_devices(snapshot, choice.node) if device.name == choice.device), None)
    kept = own.delay_s if own is not None and own.steered else None
    least = _least_delay(without_survivor_delays(snapshot), choice.node, choice.rival)
    if kept is not None and least <= kept <= choice.delay_s + TOO_LONG_S:
        return now[choice.device]
    delays: dict[str, float] = {choice.node: choice.delay_s}
    if kept is not None and f"{choice.node}:{choice.delay_s:g}s" in now[choice.device].split(";"):
        # It is written, but pcmk_delay_max cuts it, as the block lacks its own. Another value renews the block.
        delays[choice.node] += 1
    for device in _fence_devices(without_survivor_delays(snapshot), choice.rival):
        if device.name == choice.device:
            # One device for both: the rival's fencing keeps what was configured for it.
            delays[choice.rival] = device.delay_s
    # Pacemaker 2.1.2 to 3.0.1 log an error for a delay without a name, and take the first one that a node's name begins
    # with (fenced_commands.c).
    return ";".join(f"{name}:{delays[name]:g}s" for name in sorted(delays, key=lambda name: (-len(name), name)))


def _fence_devices(snapshot: ClusterSnapshot, name: str) -> tuple[NodeFenceDevice, ...]:
    node = snapshot.node(name)
    return node.fencing if node is not None else ()
