"""What each guest does, and how long it would be away if its node died now."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.policy import placement, timing
from kvmha.policy.cluster import action_times, stopped_resources
from kvmha.policy.cluster.action_queue import ActionQueue, find_action_limit
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.policy.cluster.stopped_resources import StoppedResource
from kvmha.policy.guests import run_state
from kvmha.policy.guests.run_state import ClusterGuest, RunState
from kvmha.policy.protection.records import (
    NOT_BACK,
    NOT_PROTECTED,
    GuestProtection,
)
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailureEvent


def judge_guests(
    snapshot: ClusterSnapshot, down: Sequence[StoppedResource], states: Mapping[str, tuple[RunState, str]]
) -> tuple[GuestProtection, ...]:
    """Return the protection of each guest; ``states`` has its run state and the remark on that."""
    failovers = {
        node.name: failover.predict_failover(snapshot, FailureEvent(dead=(node.name,))) for node in snapshot.members
    }
    reasons = {**stopped_resources.find_kept_stopped(snapshot), **{resource.name: resource.said for resource in down}}
    limit = find_action_limit(snapshot)
    queues = {node.name: ActionQueue(limit * _count_survivors(snapshot, node.name)) for node in snapshot.members}
    # As Pacemaker starts them: the constraint guests-without-locks-first, and then their priority.
    in_turn = sorted(snapshot.guests, key=lambda guest: (guest.lock_s > 0, -guest.priority))
    judged = {
        each.name: _judge_guest(snapshot, each, failovers, queues, reasons.get(each.name, "")) for each in in_turn
    }
    guests = tuple(judged[guest.name] for guest in snapshot.guests)
    if any(any(guest.missing.values()) for guest in snapshot.guests):
        cluster = placement.cluster_from_snapshot(snapshot)
        guests = tuple(_with_missing_files(cluster, guest) for guest in guests)
    blocked = {guest.name for guest in snapshot.guests if guest.is_blocked}
    return tuple(_with_run_state(guest, *states[guest.name], is_blocked=guest.name in blocked) for guest in guests)


def _count_survivors(snapshot: ClusterSnapshot, lost: str) -> int:
    return sum(node.is_usable and node.name != lost for node in snapshot.members)


def _expect_start_s(snapshot: ClusterSnapshot, guest: Resource) -> float | None:
    """Return what a guest's start takes beside those of the other guests of its node."""
    (lost,) = guest.nodes
    starts = sum(lost in other.nodes for other in snapshot.guests) / max(_count_survivors(snapshot, lost), 1)
    return action_times.expected_start_s(action_times.with_other_starts(snapshot, guest, starts))


def as_watched(snapshot: ClusterSnapshot, answers: run_state.LibvirtAnswers) -> ClusterSnapshot:
    """Return the cluster without the blocks that cost no protection: those of guests that run on after a migration.

    Pacemaker forgets such a block with a lost node, and kvmha cluster watch runs the guest's monitors.
    """
    failed_stops = {failure.resource for failure in snapshot.failures if failure.operation == "stop"}

    def unblock(guest: Resource) -> Resource:
        copies = answers.copies.get(guest.name, {})
        is_own = guest.agent.startswith("ocf:kvmha:")
        is_watched = is_own and guest.is_blocked and guest.has_failed_migration and guest.name not in failed_stops
        runs_once = [copy.state for copy in copies.values()] == ["running"] and {*guest.nodes} <= {*answers.answered}
        if not is_watched or not runs_once:
            return guest
        return guest.replace(nodes=tuple(copies), is_blocked=False, is_failed=False, is_managed=True)

    return snapshot.replace(resources=tuple(map(unblock, snapshot.resources)))


def list_cluster_guests(snapshot: ClusterSnapshot) -> tuple[ClusterGuest, ...]:
    """Return what the cluster knows of each guest's run state."""
    remarks: dict[str, list[tuple[str, str]]] = {}
    for failure in (each for each in snapshot.failures if each.rc in DEGRADED):
        remarks.setdefault(failure.resource, []).append((failure.node, failure.reason))
    return tuple(
        ClusterGuest(
            name=guest.name,
            nodes=guest.nodes,
            pending=guest.pending,
            is_lost=_is_lost(snapshot, guest),
            is_failed=guest.is_failed,
            is_blocked=guest.is_blocked,
            has_failed_migration=guest.has_failed_migration,
            remark=run_state.find_remark(remarks.get(guest.name, ()), guest.nodes),
        )
        for guest in snapshot.guests
    )


def _is_lost(snapshot: ClusterSnapshot, guest: Resource) -> bool:
    return bool(guest.nodes) and not any(stopped_resources.is_running_on(snapshot, name) for name in guest.nodes)


def _with_run_state(guest: GuestProtection, state: RunState, remark: str, *, is_blocked: bool) -> GuestProtection:
    guest = guest.replace(run_state=state, remark=remark)
    if state not in (run_state.TWICE, run_state.GONE) and not (state == run_state.BLOCKED and is_blocked):
        return guest
    message = f"{NOT_PROTECTED}: {remark or 'a failure has blocked it'}"
    return guest.replace(usual_s=None, is_within=False if guest.limit_s is not None else None, said=message)


def _judge_guest(
    snapshot: ClusterSnapshot,
    guest: Resource,
    looks: Mapping[str, failover.FailoverOutlook],
    queues: Mapping[str, ActionQueue],
    reason: str,
) -> GuestProtection:
    is_lost = _is_lost(snapshot, guest)
    standing = "lost" if is_lost else "failed" if guest.is_failed else "running" if guest.nodes else "stopped"
    state = (guest.pending.lower() or standing) + ("" if guest.is_managed else ", unmanaged")
    status = GuestProtection(
        name=guest.name, nodes=guest.nodes, state=state, is_managed=guest.is_managed, limit_s=guest.limit_s
    )
    if is_lost or not guest.nodes:
        return status.replace(said=reason)
    if len(guest.nodes) != 1:
        return status
    obstacle = stopped_resources.find_recovery_obstacle(snapshot, guest)
    if obstacle:
        return status.replace(is_within=False if guest.limit_s is not None else None, said=f"{NOT_BACK}: {obstacle}")
    outlook = looks.get(guest.nodes[0])
    fencing = (
        next((planned for planned in outlook.fencings if planned.node == guest.nodes[0]), None)
        if outlook is not None
        else None
    )
    if not snapshot.is_fencing_on and outlook is not None and outlook.acting:
        message = "it would start elsewhere, and may then run twice: fencing is off"
        return status.replace(is_within=False if guest.limit_s is not None else None, said=message)
    if fencing is None or fencing.fails:
        why = "without quorum" if outlook is not None and not outlook.acting else "its node cannot be fenced"
        return status.replace(is_within=False if guest.limit_s is not None else None, said=f"{NOT_BACK}: {why}")
    if _has_only_dead_levels(snapshot, guest.nodes[0]):
        return status.replace(said="not known whether it would come back: the fence device of its node has failed")
    decided = action_times.time_of_decision(snapshot, action_times.time_to_detect_loss(snapshot))
    fenced = decided.plus(timing.TimeRange(least_s=fencing.least_s, usual_s=fencing.usual_s, most_s=fencing.most_s))
    queue = queues[guest.nodes[0]]
    recovery = timing.predict_guest_back(
        guest.name,
        queue.take(fenced),
        boot_s=guest.boot_s,
        start_timeout_s=guest.start_timeout_s,
        start_s=_expect_start_s(snapshot, guest),
        lock_s=guest.lock_s,
    )
    queue.hold(recovery.started)
    usual = round(recovery.back.usual_s, 1)
    within = None if guest.limit_s is None else usual <= guest.limit_s
    until = "until it answers" if guest.boot_s else "until it runs"
    locks = f"; its storage stays locked for {guest.lock_s:g} s" if guest.lock_s else ""
    return status.replace(usual_s=usual, is_within=within, said=until + locks)


def _has_only_dead_levels(snapshot: ClusterSnapshot, name: str) -> bool:
    """Tell whether each way to fence a node needs a device that has failed, and that no node has started again."""
    (node,) = (each for each in snapshot.members if each.name == name)
    failed = {failure.resource for failure in snapshot.failures}
    working = {each.name for each in snapshot.resources if each.nodes and not each.pending and not each.is_failed}
    levels = {device.level for device in node.fencing}
    dead_levels = {device.level for device in node.fencing if device.name in failed - working}
    return bool(levels) and levels == dead_levels and not node.has_watchdog_fencing


def _with_missing_files(cluster: placement.PlacementCluster, guest: GuestProtection) -> GuestProtection:
    """Return the guest without a predicted time if no other node is known to have the files that its start needs."""
    if guest.usual_s is None:
        return guest
    obstacles = placement.find_missing_files(cluster, guest.name, without=guest.nodes[0])
    if not obstacles:
        return guest
    is_known = all(reason.numbers for reason in obstacles)
    message = NOT_BACK if is_known else "not known whether it would come back"
    return guest.replace(
        usual_s=None,
        is_within=False if is_known and guest.limit_s is not None else None,
        said=f"{message}: {'; '.join(reason.said for reason in obstacles)}",
    )
