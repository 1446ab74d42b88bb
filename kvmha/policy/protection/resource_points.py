"""Whether the resources run as they should: room, rules, failed actions, and what is down."""

from __future__ import annotations

from kvmha.policy import (
    own_constraints,
    placement,
    run_state,
    stopped_resources,
)
from kvmha.policy.cluster_snapshot import INFINITY, ClusterSnapshot
from kvmha.policy.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.protection.records import (
    BAD,
    REDUCED,
    ROOM,
    UNKNOWN,
    WELL,
    ProtectionPoint,
    format_first_three,
)
from kvmha.policy.run_state import ClusterGuest, LibvirtAnswers

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from kvmha.policy.stopped_resources import StoppedResource


ENDED_BY_RESUME = ("paused by an administrator", "paused after a revert to a snapshot", "suspended by the guest itself")


def judge_room(snapshot: ClusterSnapshot, losses: int) -> ProtectionPoint:
    """Say whether all guests have room after the loss of so many nodes."""
    short = placement.find_shortages(snapshot)
    if short:
        remedy = f"move a guest away: kvmha migrate {short[0].guests[0]} NODE"
        return ProtectionPoint(name=ROOM, level=BAD, said=short[0].said, remedy=remedy)
    plans = placement.n_plus_one(snapshot, losses)
    level = {True: WELL, False: BAD, None: UNKNOWN}[plans.holds]
    message = "; ".join(filter(None, (plans.said, placement.describe_unchecked(snapshot))))
    remedy = "set memory for nodes and guests in cluster.yaml (or hv_memory)" if level == UNKNOWN else ""
    return ProtectionPoint(name=ROOM, level=level, said=message, remedy=remedy)


def judge_apart(snapshot: ClusterSnapshot) -> Iterable[ProtectionPoint]:
    """Say which guests share a node although they are to be apart, and another node is free for one of them."""
    apart = {
        (pairing.resource, pairing.with_resource) for pairing in snapshot.pairings if -INFINITY < pairing.score < 0
    }
    problems = []
    for guest in (running for running in snapshot.guests if running.nodes):
        avoided = {other for pair in apart if guest.name in pair for other in pair if other != guest.name}
        beside = sorted(avoided & {resource.name for resource in snapshot.on(guest.nodes[0])})
        if not beside or (guest.name, beside[0]) not in apart:
            continue
        there = placement.cluster_from_snapshot(snapshot)
        free = [
            node.name for node in snapshot.members
            if not avoided & {resource.name for resource in snapshot.on(node.name)}
            and not placement.reasons_against(there, guest.name, node.name)
        ]  # fmt: skip
        if free:
            part = f"kvmha migrate {guest.name} {free[0]} separates them"
            problems.append(f"{guest.name} and {beside[0]} should run apart, and both run on {guest.nodes[0]} ({part})")
    if problems:
        yield ProtectionPoint(name="apart", level=REDUCED, said="; ".join(problems))


def judge_constraints(snapshot: ClusterSnapshot, now: float | None) -> Iterable[ProtectionPoint]:
    """Say what kvmha has set for a time, if anything; the hold of a shutdown has a point of its own."""
    own = [each for each in snapshot.own_constraints if each.kind != own_constraints.SHUTDOWN]
    own.sort(key=lambda each: each.is_over(now))
    if own:
        message = "; ".join(f"{each.resource or 'an unused disk'}: {each.describe(now)}" for each in own[:3])
        message += " ..." * (len(own) > 3)
        point = ProtectionPoint(name="constraints", level=WELL, said=message)
        yield point if own[0].is_over(now) else point.replace(level=REDUCED, remedy=own[0].remedy)


def judge_resources(snapshot: ClusterSnapshot, down: tuple[StoppedResource, ...]) -> Iterable[ProtectionPoint]:
    """Say what should run and does not, if anything; where all starts are delayed, the cause has the remedy."""
    if down:
        level = BAD if any(resource.code == stopped_resources.DOWN for resource in down) else REDUCED
        hold = stopped_resources.find_hold(snapshot, down[0].name)
        remedy = hold.remedy if hold else f"kvmha log --guest {down[0].name} shows its last actions"
        remedy = "" if stopped_resources.is_start_delayed(snapshot) else remedy
        yield ProtectionPoint(name="resources", level=level, said="; ".join(map(str, down)), remedy=remedy)


def _clear_command(snapshot: ClusterSnapshot, name: str) -> str:
    """Return what clears a failure. --cleanup would restart a running guest that has migrated (seen with 2.1.5)."""
    guest = next((guest for guest in snapshot.guests if guest.name == name), None)
    if guest is None:
        return f"crm_resource --cleanup --resource {name}"
    drained = [node.name for node in snapshot.nodes if node.is_standby and node.name in guest.nodes]
    if guest.is_blocked and guest.has_failed_migration and drained:
        return f"kvmha undrain {drained[0]} keeps it there, and kvmha migrate {name} --cold restarts it elsewhere"
    remarks = (each.reason for each in snapshot.failures if each.resource == name and each.rc in DEGRADED)
    if any(reason.endswith(ENDED_BY_RESUME) for reason in remarks):
        return f"kvmha guest resume {name}"
    return f"kvmha guest {'start' if guest.is_wanted else 'stop'} {name} (it only clears the failure)"


def judge_actions(snapshot: ClusterSnapshot, twice: Sequence[ClusterGuest], answers: LibvirtAnswers) -> ProtectionPoint:
    """Say what runs twice, is blocked, has failed or is under way."""
    pending = [f"{resource.name} {resource.pending.lower()}" for resource in snapshot.resources if resource.pending]
    failed = [
        f"{failure.resource} {failure.operation} on {failure.node}" + (f" ({failure.reason})" if failure.reason else "")
        for failure in snapshot.failures
    ]
    failed += [f"fencing of {node.name}" for node in snapshot.nodes if node.is_unclean and node.has_failed_fencing]
    stuck = [resource.name for resource in snapshot.resources if resource.is_blocked]
    problems = [
        f"{guest.name} runs on more than one node ({', '.join(run_state.find_copies(guest, answers))})"
        for guest in twice
    ]
    problems += [f"{len(stuck)} blocked: {format_first_three(stuck)}"] if stuck else []
    problems += [f"{len(failed)} failed: {format_first_three(failed)}"] if failed else []
    problems += [f"{len(pending)} under way: {format_first_three(pending)}"] if pending else []
    if not problems:
        return ProtectionPoint(name="actions", level=WELL, said="nothing failed, nothing is under way")
    level = BAD if twice or stuck else REDUCED
    broken = [*(guest.name for guest in twice), *stuck, *(failure.resource for failure in snapshot.failures)]
    remedy = f"kvmha log --guest {broken[0]} shows why" if broken else ""
    remedy += f"; then {_clear_command(snapshot, broken[0])}" if broken and not twice else ""
    for node in run_state.find_strays(twice[0], answers)[:1] if twice else ():
        remedy = f"at once, on {node}: virsh destroy {twice[0].name}; then check the guest's file systems"
    return ProtectionPoint(name="actions", level=level, said="; ".join(problems), remedy=remedy)
