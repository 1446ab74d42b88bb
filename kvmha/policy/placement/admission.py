"""Whether a change is admitted: a guest added or moved, a node drained, a configuration applied.

Invariant: an act is refused if it takes away the place of a guest that had one in the plan for the loss of a host, or
if it puts a guest where it may not run. Where the plan for a loss is lost already, nothing is refused on its account,
for that would block repair; and where a size is not known no plan holds, so nothing is refused for that either. An act
that leaves fewer guests without a place than before is repair and is admitted. The losses of server rooms are judged
in the same way, and apart: one that no plan covers takes nothing from the protection against the loss of a host.
"""

from __future__ import annotations

from typing import Final, Literal

from kvmha.policy.drbd.replica import UP_TO_DATE
from kvmha.policy.placement.host_fit import location_score, reasons_against
from kvmha.policy.placement.hosts_and_guests import MEMORY_UNKNOWN, NPlusOne, PlacementCluster, StrandedGuest
from kvmha.policy.placement.loss_plans import PlacementIndex, has_plan, plan_losses, plan_server_room_losses
from kvmha.policy.values.formats import format_list, format_mib
from kvmha.problem import PLACEMENT_KEYS, Problem
from kvmha.record import Record
from kvmha.remedy import about

AdmissionAct = Literal["admit", "refuse"]

ADMIT: Final = "admit"
REFUSE: Final = "refuse"

N_PLUS_ONE = "n-plus-one"
"""The code of the reason that a plan which held is destroyed."""

SEARCH_STEPS = 4000


class Admission(Record):
    """The answer. ``reasons`` are those against it, also where it is admitted in spite of them."""

    act: AdmissionAct
    """admit or refuse."""
    reasons: tuple[Problem, ...] = ()
    repairs: tuple[tuple[str, ...], ...] = ()
    """The losses for which there was no plan before, and is one after."""

    _problem_keys = PLACEMENT_KEYS

    @property
    def is_admitted(self) -> bool:
        """Whether it may be done."""
        return self.act == ADMIT

    @property
    def said(self) -> str:
        """All reasons in one sentence; empty for none."""
        return "; ".join(reason.said for reason in self.reasons)


def judge_admission(before: PlacementCluster, after: PlacementCluster) -> Admission:
    """Judge an act by the cluster as it is and as it would be.

    Hosts that the act itself takes away or out of use (a drain) are compared by what is left: that they are no longer
    there to take guests over counts, that they could be lost themselves does not.
    """
    losses_before = plan_losses(before)
    losses_after = plan_losses(after)
    placed = misplaced_reasons(before, after)
    held_plans = {plan.lost for plan in losses_before.plans if plan.holds}
    lacked = {plan.lost for plan in losses_before.plans} - held_plans
    repaired = [plan.lost for plan in losses_after.plans if plan.holds and plan.lost in lacked]
    destroyed = _newly_stranded(before, after, losses_before, losses_after)
    reasons = [_stranded_reason(before, lost, stranded) for lost, stranded in destroyed]
    is_better = count_stranded(losses_after) < count_stranded(losses_before)
    # What nobody knows is said, and forbids nothing: no plan that holds can rest on it.
    is_refused = any(reason.code != MEMORY_UNKNOWN for reason in placed) or (bool(destroyed) and not is_better)
    if not is_refused and not is_better:
        of_rooms = _server_room_reasons(before, after)
        reasons = [*reasons, *of_rooms]
        is_refused = bool(of_rooms)
    return Admission(act=REFUSE if is_refused else ADMIT, reasons=(*placed, *reasons), repairs=tuple(sorted(repaired)))


def _server_room_reasons(before: PlacementCluster, after: PlacementCluster) -> list[Problem]:
    """Return the reasons against an act by the losses of server rooms; to describe the rooms takes no place away."""
    was = plan_server_room_losses(before.replace(server_rooms=after.server_rooms))
    becomes = plan_server_room_losses(after)
    if len(was.plans) != len(becomes.plans) or count_stranded(becomes) < count_stranded(was):
        return []
    rooms = {hosts: room for room, hosts in after.server_rooms.items()}
    destroyed = _newly_stranded(before, after, was, becomes)
    return [_stranded_reason(before, lost, stranded, rooms[lost]) for lost, stranded in destroyed]


def count_stranded(loss_plans: NPlusOne) -> int:
    return sum(len(plan.stranded) for plan in loss_plans.plans)


def _newly_stranded(
    before: PlacementCluster, after: PlacementCluster, was: NPlusOne, becomes: NPlusOne
) -> list[tuple[tuple[str, ...], StrandedGuest]]:
    """Return, by loss, the first guest that would have no place, and has one now.

    A guest that does not run yet has one if the plan for that loss holds: then it is its coming that destroys it. The
    loss of all hosts that are there is no reason: its plan holds only while they are empty. Nor is the loss of the
    last host of a guest that is to start.
    """
    held_plans = {plan.lost for plan in was.plans if plan.holds}
    lacked = {stranded.guest for plan in was.plans for stranded in plan.stranded}
    running = {guest.name for guest in before.guests if guest.node}
    available = {host.name for host in before.hosts if host.is_available}
    newly_stranded = []
    for plan in (plan for plan in becomes.plans if not available <= set(plan.lost)):
        new = [
            stranded
            for stranded in plan.stranded
            if stranded.guest not in lacked
            and not stranded.is_unknown
            and (stranded.guest in running or plan.lost in held_plans)
            and (stranded.guest in running or not _is_last_host(after, stranded.guest, plan.lost))
        ]
        newly_stranded += [(plan.lost, new[0])] if new else []
    return newly_stranded


def _is_last_host(cluster: PlacementCluster, name: str, lost: tuple[str, ...]) -> bool:
    """Tell whether a guest is meant to have other hosts than these, and all of them are away or lack its data."""
    guest = next(guest for guest in cluster.guests if guest.name == name)
    others = [host for host in cluster.hosts if host.name not in lost]
    if guest.replicas is not None:
        # The ban of a replica that is behind looks like any other.
        return not any(host.is_available and guest.replicas.get(host.name) == UP_TO_DATE for host in others)
    allowed = [host for host in others if location_score(guest, host.name) >= 0]
    return bool(allowed) and not any(host.is_available for host in allowed)


def _stranded_reason(
    before: PlacementCluster, lost: tuple[str, ...], stranded: StrandedGuest, server_room: str = ""
) -> Problem:
    what = f"server room {server_room}" if server_room else format_list(lost)
    guest = stranded.guest
    short = stranded.short_mib
    lacks = "" if short is None else f" (short of {format_mib(short)})"
    if any(member.name == guest and member.node for member in before.guests):
        said = f"would no longer fit after a loss of {what}{lacks}; without this change the guest fits"
    else:
        said = f"would not fit after a loss of {what}{lacks}; the guests that run now do fit"
    return Problem(
        code=N_PLUS_ONE,
        subject=guest,
        node=lost[0],
        numbers={} if short is None else {"short": short},
        said=about(guest, said),
    )


def misplaced_reasons(before: PlacementCluster, after: PlacementCluster) -> tuple[Problem, ...]:
    """Return why guests that the act puts on a host may not run there; what ran there before is none of its doing."""
    where = {guest.name: guest.node for guest in before.guests}
    return tuple(
        reason
        for guest in after.guests
        if guest.node and where.get(guest.name) != guest.node
        for reason in reasons_against(after, guest.name, guest.node)
    )


def move_guest(cluster: PlacementCluster, guest: str, host: str) -> PlacementCluster:
    """Return the cluster with a guest on another host; guests that must run with it go along."""
    survey = PlacementIndex(cluster)
    going = survey.blocks.get(guest, (guest,))
    return cluster.replace(
        guests=tuple(member.replace(node=host) if member.name in going else member for member in cluster.guests)
    )


def why_not_drain(cluster: PlacementCluster, host: str) -> tuple[Problem, ...]:
    """Return why a host cannot be drained: the guests for which the others have no place; empty if it can.

    A drain is what the reserve is for, so that nothing is left of it afterwards does not speak against it.
    """
    plan = plan_losses(cluster).plan(host)
    if cluster.host(host) is None:
        return (Problem(code="unknown", subject="", node=host, said=f"no such node: {host}"),)
    if plan is None:
        # A host that takes no guests any more may still run some.
        survey = PlacementIndex(cluster)
        if has_plan(survey, (host,), steps=SEARCH_STEPS):
            return ()
        running = ", ".join(sorted(survey.bins.guests[host]))
        message = f"{host}: the other nodes have no capacity for all that runs there: {running}"
        return (Problem(code="memory", subject=running, node=host, said=message),)
    return tuple(reason for stranded in plan.stranded for reason in stranded.reasons)
