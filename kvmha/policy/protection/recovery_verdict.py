"""What Pacemaker's scheduler does after the loss of each node, put into the status.

Invariant: a guest keeps its predicted time only if the scheduler would start it, and the cluster is well only if every
guest that runs has one. So a setting that no point knows of cannot hide.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.protection import NOT_BACK, ROOM, GuestProtection, ProtectionStatus
from kvmha.problem import BAD, UNKNOWN, WELL, Problem
from kvmha.remedy import advise, join, with_remedy

RECOVERY = "recovery"

MOST_NAMED = 3


def with_losses(status: ProtectionStatus, left_down: Mapping[str, Mapping[str, str]]) -> ProtectionStatus:
    """Return a status with the scheduler's answers: by node, the guests that its loss leaves down, and why."""
    promised = {guest.name for guest in status.guests if guest.usual_s is not None}
    surprises = {node: [name for name in down if name in promised] for node, down in left_down.items()}
    status = status.replace(guests=tuple(_with_loss(guest, left_down) for guest in status.guests))
    problems = [
        with_remedy(
            f"after the loss of {node}, Pacemaker would not start {', '.join(names)} although there is capacity",
            advise(f"kvmha whatif kill {node}"),
        )
        for node, names in surprises.items()
        if names
    ]
    if problems and _has_room(status):
        guests = tuple(name for names in surprises.values() for name in names)
        return status.with_point(Problem(code=ROOM, level=BAD, said=join("; ", problems), guests=guests))
    # One that is on its way has no node yet whose loss could be asked about.
    exposed = [guest for guest in status.guests if guest.state == "running" and guest.usual_s is None and guest.said]
    if not exposed or any(point.level == BAD for point in status.points):
        return status
    message = "; ".join(f"{guest.name}: {guest.said}" for guest in exposed[:MOST_NAMED])
    point = Problem(
        code=RECOVERY,
        level=BAD if any(guest.said.startswith(NOT_BACK) for guest in exposed) else UNKNOWN,
        said=message + (" ..." if len(exposed) > MOST_NAMED else ""),
        remedy=advise(f"kvmha whatif kill {exposed[0].nodes[0]}", "shows what would happen"),
        guests=tuple(guest.name for guest in exposed),
    )
    return status.replace(points=(*status.points, point))


def without_scheduler(status: ProtectionStatus, reason: str) -> ProtectionStatus:
    """Return a status for which the scheduler could not be asked: no time is predicted then."""
    unknown = "not known whether it would come back: Pacemaker's scheduler does not answer"
    guests = (
        each if each.usual_s is None else each.replace(usual_s=None, is_within=None, said=unknown)
        for each in status.guests
    )
    message = f"enough by the guests' sizes, but Pacemaker's scheduler does not answer: {reason}"
    point = Problem(code=ROOM, level=UNKNOWN, said=message) if _has_room(status) else None
    return status.replace(guests=tuple(guests)).with_point(point)


def _has_room(status: ProtectionStatus) -> bool:
    return any(point.code == ROOM and point.level == WELL for point in status.points)


def _with_loss(guest: GuestProtection, left_down: Mapping[str, Mapping[str, str]]) -> GuestProtection:
    reason = left_down.get(guest.nodes[0], {}).get(guest.name) if guest.usual_s is not None else None
    if reason is None:
        return guest
    return guest.replace(usual_s=None, is_within=None if guest.limit_s is None else False, said=f"{NOT_BACK}: {reason}")
