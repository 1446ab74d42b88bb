"""Whether the resources run as they should: room, rules, failed actions, and what is down."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kvmha.policy import placement
from kvmha.policy.cluster import holds, manual_bans, stopped_resources
from kvmha.policy.cluster.cluster_snapshot import FENCING, GUEST, INFINITY, ClusterSnapshot, FailedOperation
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.cluster.stopped_resources import StoppedResource
from kvmha.policy.guests import run_state
from kvmha.policy.guests.guest_state import HANGS, PAUSED_ON_PURPOSE, STUCK
from kvmha.policy.guests.run_state import ClusterGuest, LibvirtAnswers
from kvmha.policy.placement.node_attributes import has_unchecked_pages
from kvmha.policy.protection.guests import as_watched
from kvmha.policy.protection.records import ROOM, format_first_three
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL, Problem
from kvmha.remedy import advise, join, with_remedy

if TYPE_CHECKING:
    from kvmha.problem import Level


ENDED_BY_RESUME = (PAUSED_ON_PURPOSE, "paused after a revert to a snapshot", "suspended by the guest itself")


def judge_room(snapshot: ClusterSnapshot, losses: int) -> Problem:
    """Say whether all guests have room after the loss of so many nodes."""
    short = placement.find_shortages(snapshot)
    if short:
        guests = tuple(short[0].guests)
        return Problem(code=ROOM, level=BAD, said=short[0].said, remedy=_advise_move(snapshot, guests), guests=guests)
    plans = placement.n_plus_one(snapshot, losses)
    levels: dict[bool | None, Level] = {True: WELL, False: BAD, None: UNKNOWN}
    level = levels[plans.holds]
    remedy = "set memory for nodes and guests in cluster.yaml (or hv_memory)" if level == UNKNOWN else ""
    stranded = _select_guests(snapshot, (each.guest for plan in plans.plans for each in plan.stranded))
    remedy = manual_bans.find_remedy(snapshot, stranded) or remedy
    # Whether the nodes have the guests' networks, storage and processors is in their reports, and in the point check.
    if level == WELL and has_unchecked_pages(snapshot):
        message = f"{plans.said}; huge pages are not counted without hosts.hugepages in cluster.yaml"
        return Problem(code=ROOM, level=WELL, said=message, summary="enough, but huge pages are not counted")
    return Problem(code=ROOM, level=level, said=plans.said, remedy=remedy, guests=stranded)


def _advise_move(snapshot: ClusterSnapshot, names: Sequence[str]) -> str:
    """Return a migration of one of these guests to a node that can take it."""
    cluster = placement.cluster_from_snapshot(snapshot)
    for guest in (each for each in snapshot.guests if each.name in names and each.is_movable):
        for node in snapshot.members:
            if node.name not in guest.nodes and not placement.reasons_against(cluster, guest.name, node.name):
                condition = _find_condition(snapshot, guest.name)
                return "move a guest away: " + advise(f"kvmha migrate {guest.name} {node.name}", condition=condition)
    return "stop one of its guests, or make it smaller: none can migrate to another node"


def _select_guests(snapshot: ClusterSnapshot, resources: Iterable[str]) -> tuple[str, ...]:
    names = set(resources)
    return tuple(guest.name for guest in snapshot.guests if guest.name in names)


def judge_apart(snapshot: ClusterSnapshot) -> Iterable[Problem]:
    """Say which guests share a node although they are to be apart, and another node is free for one of them."""
    apart = {
        (pairing.resource, pairing.with_resource) for pairing in snapshot.pairings if -INFINITY < pairing.score < 0
    }
    problems = []
    names = []
    for guest in (running for running in snapshot.guests if running.nodes):
        avoided = {other for pair in apart if guest.name in pair for other in pair if other != guest.name}
        beside = sorted(avoided & {resource.name for resource in snapshot.on(guest.nodes[0])})
        if not beside or (guest.name, beside[0]) not in apart:
            continue
        there = placement.cluster_from_snapshot(snapshot)
        free = [
            node.name
            for node in snapshot.members
            if not avoided & {resource.name for resource in snapshot.on(node.name)}
            and not placement.reasons_against(there, guest.name, node.name)
        ]
        if free:
            problem = f"{guest.name} and {beside[0]} should run apart, and both run on {guest.nodes[0]}"
            condition = _find_condition(snapshot, guest.name)
            remedy = advise(f"kvmha migrate {guest.name} {free[0]}", "separates them", condition=condition)
            problems.append(with_remedy(problem, remedy))
            names += [guest.name, beside[0]]
    if problems:
        yield Problem(code="apart", level=REDUCED, said=join("; ", problems), guests=_select_guests(snapshot, names))


def judge_constraints(snapshot: ClusterSnapshot, now: float | None) -> Iterable[Problem]:
    """Say what kvmha has set for a time, if anything; the hold of a shutdown has a point of its own."""
    own = [each for each in snapshot.own_constraints if each.kind != holds.SHUTDOWN]
    own.sort(key=lambda each: each.is_over(now))
    if own:
        message = "; ".join(f"{each.resource or 'an unused disk'}: {each.describe(now)}" for each in own[:3])
        if len(own) > 3:
            message += " ..."
        guests = _select_guests(snapshot, (each.resource for each in own))
        point = Problem(code="constraints", level=WELL, said=message, guests=guests)
        yield (
            point.replace(summary=f"{len(own)} left over, with no effect")
            if own[0].is_over(now)
            else point.replace(level=REDUCED, remedy=own[0].remedy)
        )


def judge_resources(snapshot: ClusterSnapshot, down: tuple[StoppedResource, ...]) -> Iterable[Problem]:
    """Say what should run and does not, if anything; where all starts are delayed, the cause has the remedy."""
    if not down:
        return
    guests = _select_guests(snapshot, (resource.name for resource in down))
    point = Problem(code="resources", level=WELL, said="; ".join(map(str, down)), guests=guests)
    staying = [resource for resource in down if resource.code != stopped_resources.STARTING]
    if not staying:
        yield point.replace(summary=f"about to start: {format_first_three([resource.name for resource in down])}")
        return
    level: Level = BAD if any(resource.code == stopped_resources.DOWN for resource in down) else REDUCED
    hold = stopped_resources.find_hold(snapshot, staying[0].name)
    remedy = hold.remedy if hold else manual_bans.find_remedy(snapshot, [staying[0].name])
    remedy = remedy or advise(f"kvmha log --guest {staying[0].name}", "shows its last actions")
    yield point.replace(level=level, remedy="" if stopped_resources.is_start_delayed(snapshot) else remedy)


def advise_after_failure(snapshot: ClusterSnapshot, name: str) -> str:
    """Return where to read why a resource has failed, and what follows."""
    log = advise(f"kvmha log --guest {name}", "shows why")
    return join("; ", filter(None, (log, _advise_clearing(snapshot, name))))


def _advise_clearing(snapshot: ClusterSnapshot, name: str) -> str:
    """Return what clears a failure. --cleanup would restart a running guest that has migrated (seen with 2.1.5)."""
    resource = snapshot.resource(name)
    failures = [each for each in snapshot.failures if each.resource == name]
    is_blocked = resource is not None and resource.is_blocked
    if not is_blocked and all(each.rc in DEGRADED for each in failures):
        if any(HANGS in each.reason or STUCK in each.reason for each in failures):
            return advise(f"kvmha guest restart {name} --force", condition="if its console shows that it hangs:")
        is_paused = any(each.reason.endswith(ENDED_BY_RESUME) for each in failures)
        # Any other remark of a monitor ends with its cause.
        return _advise_next(f"kvmha guest resume {name}", "", _find_condition(snapshot, name)) if is_paused else ""
    if resource is None or resource.kind != GUEST:
        command = f"crm_resource --cleanup --resource {name}"
    else:
        command = f"kvmha guest {'start' if resource.is_wanted else 'stop'} {name}"
    is_device = resource is not None and resource.kind == FENCING
    is_watched = is_device or (resource is not None and ":kvmha:" in resource.agent)
    if resource is not None and is_blocked and resource.has_failed_migration:
        condition = "kvmha frees it within a minute; if not:" if is_watched else ""
        drained = [node.name for node in snapshot.nodes if node.is_standby and node.name in resource.nodes]
        if drained:
            keep = advise(f"kvmha undrain {drained[0]}", "keeps it there")
            return keep + ", " + advise(f"kvmha migrate {name} --cold", "restarts it elsewhere", condition="or")
        if not all(stopped_resources.may_run(snapshot, name, node) for node in resource.nodes):
            condition = "kvmha tries again when the cause is over; if it cannot wait:"
            return advise(f"kvmha migrate {name} --cold", "restarts it elsewhere", condition=condition)
    elif is_watched and not is_blocked and (is_device or any(each.operation == "start" for each in failures)):
        condition = "kvmha tries again when the cause is over; if not:"
    else:
        condition = _find_condition(snapshot, name)
    return _advise_next(command, "(it only clears the failure)", condition)


def _advise_next(command: str, reason: str, condition: str) -> str:
    remedy = advise(command, reason, condition=condition)
    return remedy if condition else "then " + remedy


def _find_condition(snapshot: ClusterSnapshot, name: str) -> str:
    """Return what a command on a resource has to wait for: the cluster or another command may be at work on it."""
    resource = snapshot.resource(name)
    pending = resource.pending if resource is not None else ""
    is_on_two_nodes = resource is not None and resource.kind == GUEST and len(resource.nodes) > 1
    moves = (each for each in snapshot.own_constraints if each.kind == holds.MOVE)
    is_moved = any(each.resource == name and not each.is_over(snapshot.at) for each in moves)
    if is_moved or pending == "Migrating" or (pending and is_on_two_nodes):
        return "when its migration has ended:"
    if pending in ("Starting", "Stopping"):
        return f"once {name} runs or is stopped:"
    return stopped_resources.AFTER_DELAY if stopped_resources.is_start_delayed(snapshot) else ""


def _describe_failure(failure: FailedOperation) -> str:
    reason = f" ({failure.reason})" if failure.reason else ""
    return f"{failure.resource} {failure.operation} on {failure.node}{reason}"


def _describe_double_run(guest: ClusterGuest, answers: LibvirtAnswers) -> str:
    nodes = run_state.find_copies(guest, answers)
    if len(nodes) < 2 and guest.name in answers.disk_writers:
        return f"{guest.name} runs twice: {answers.disk_writers[guest.name][0].said}"
    return f"{guest.name} runs on more than one node ({', '.join(nodes)})"


def _list_second_copies(guest: ClusterGuest, answers: LibvirtAnswers) -> list[tuple[str, str]]:
    """Return the domain and the node of each copy that the cluster has not started."""
    strays = [(guest.name, node) for node in run_state.find_strays(guest, answers)]
    return strays + [(writer.domain, writer.node) for writer in answers.disk_writers.get(guest.name, ())]


def judge_actions(snapshot: ClusterSnapshot, twice: Sequence[ClusterGuest], answers: LibvirtAnswers) -> Problem:
    """Say what runs twice, is blocked, has failed or is under way. A start, a stop and a pause are no faults."""
    failures = [failure for failure in snapshot.failures if not failure.is_pause]
    failures.sort(key=lambda failure: failure.rc in DEGRADED)
    failed = [_describe_failure(failure) for failure in failures if failure.rc not in DEGRADED]
    failed += [f"fencing of {node.name}" for node in snapshot.nodes if node.is_unclean and node.has_failed_fencing]
    stuck = [resource.name for resource in snapshot.resources if resource.is_blocked]
    busy = [resource for resource in snapshot.resources if resource.pending]
    kinds = {
        "blocked": stuck,
        "failed": failed,
        "degraded": [_describe_failure(failure) for failure in failures if failure.rc in DEGRADED],
        "under way": [f"{resource.name} {resource.pending.lower()}" for resource in busy],
    }
    parts = [_describe_double_run(guest, answers) for guest in twice]
    parts += [f"{len(items)} {kind}: {format_first_three(items)}" for kind, items in kinds.items() if items]
    broken = [*(guest.name for guest in twice), *stuck, *(failure.resource for failure in failures)]
    point = Problem(
        code="actions",
        level=WELL,
        said="; ".join(parts) or "nothing failed, nothing is under way",
        guests=_select_guests(snapshot, (*broken, *(resource.name for resource in busy))),
    )
    # A guest that migrates depends on two nodes.
    if not broken and not failed and all(resource.pending != "Migrating" for resource in busy):
        return point
    remedy = advise_after_failure(snapshot, broken[0]) if broken else ""
    if twice:
        remedy = advise(f"kvmha log --guest {broken[0]}", "shows why")
        for domain, node in _list_second_copies(twice[0], answers)[:1]:
            destroy = advise(("virsh", "destroy", domain), node=node)
            remedy = "at once, " + destroy + "; then check the guest's file systems"
    is_unwatched = any(resource.is_blocked for resource in as_watched(snapshot, answers).resources)
    return point.replace(level=BAD if twice or is_unwatched else REDUCED, remedy=remedy)
