"""Predict the recovery after the loss of each node, and compare it with the guests' recovery limits."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, RING, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_levels import list_levels
from kvmha.policy import timing
from kvmha.policy.cluster.cluster_snapshot import NodeFenceDevice
from kvmha.policy.fencing import fencing_levels
from kvmha.policy.fencing.power_agents import SBD_AGENTS
from kvmha.policy.timing import TimeRange
from kvmha.problem import Problem


def predict_recovery(facts: Facts, node: str, *, with_later_levels: bool = True) -> timing.Recovery | None:
    """Return the predicted recovery after the loss of a node; None if corosync.conf or the CIB is not known.

    Without the later levels, the worst case is that of a fencing whose devices all work.
    """
    if facts.ring is None or facts.cib is None:
        return None
    device = facts.ring.quorum.device
    lost, chain = timing.detect_loss(
        facts.ring.totem, device.times if device and device.algorithm == "ffsplit" else None
    )
    fencing = _fencing_time(facts, node, with_later_levels=with_later_levels)
    if fencing is None:
        return timing.Recovery(lost=lost, fenced=None, guests=(), chain=f"{chain}; nothing fences {node}")
    least, most, how = fencing
    decision = timing.decision_time(facts.seconds("transition-delay", 0.0))
    fenced = lost.plus(decision).plus(TimeRange(least_s=least, usual_s=least, most_s=most))
    guests = tuple(
        timing.predict_guest_back(
            guest.id,
            fenced,
            boot_s=guest.boot_s,
            start_timeout_s=facts.timeout_s(guest.resource, "start")[0],
            limit_s=guest.recovery_limit_s,
            lock_s=guest.lock_s,
        )
        for guest in facts.guests
    )
    decided = f"decided in {decision.least_s:g} to {decision.most_s:g} s"
    return timing.Recovery(lost=lost, fenced=fenced, guests=guests, chain=f"{chain}; {decided}; {how}")


def _fencing_time(facts: Facts, node: str, *, with_later_levels: bool) -> tuple[float, float, str] | None:
    """Return the shortest and longest time of a node's fencing, delays included, and the calculation.

    The longest is that of the last level, after all others have timed out.
    """
    levels = list_levels(facts, node)
    course = fencing_levels.predict_course(levels)
    if course.level is None:
        return None
    parts = [f"{device.name}: waits {fencing_levels.failure_s(device):g} s for a crash" for device in course.failed]
    parts += map(_describe_time, course.devices)
    most = max(fencing_levels.worst_case_s(fencing_levels.without_reserve(levels)), course.least_s)
    if with_later_levels and fencing_levels.worst_case_s(levels) > most:
        most = fencing_levels.worst_case_s(levels)
        parts.append(f"up to {most:g} s by a later level")
    # In a pair the survivor may be the node with the lower priority, which waits longer.
    is_delayed = facts.is_pair and fencing_levels.takes_priority_delay(levels)
    priority = facts.seconds("priority-fencing-delay", 0.0) if is_delayed else 0.0
    if priority:
        parts.append(f"priority-fencing-delay 0 to {priority:g} s")
    return course.least_s, most + priority, ", ".join(parts)


def _describe_time(device: NodeFenceDevice) -> str:
    if device.name == fencing_levels.WATCHDOG:
        return f"watchdog {device.usual_s:g} s"
    if device.agent in SBD_AGENTS:
        return f"{device.name}: msgwait {device.usual_s:g} s"
    waits = f"delay {device.delay_s:g} to {device.delay_most_s:g} + " if device.delay_most_s else ""
    return f"{device.name}: {waits}{round(device.usual_s, 1):g} to {round(device.most_s, 1):g} s"


def _check_recovery_limit(facts: Facts) -> Iterator[Problem]:
    for node in facts.node_names:
        recovery = predict_recovery(facts, node)
        if recovery:
            for guest in recovery.guests:
                end = guest.back
                if guest.limit_s is None or end.least_s <= guest.limit_s:
                    continue
                verb = "answers" if guest.answers else "is started"
                yield Problem(
                    subject=guest.guest,
                    said=f"after the loss of {node} the guest {verb} after {end.least_s:.1f} s at best "
                    "(recovery_limit: "
                    f"{guest.limit_s:g} s)",
                    chain=f"{recovery.chain}; started {guest.started}"
                    + (f"; answers {guest.answers}" if guest.answers else ""),
                    yaml="timing: a shorter token; or guests: a longer recovery_limit",
                )


RULES = in_area(
    "recovery",
    Rule(
        id="recovery-limit",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_recovery_limit,
        looks_at="The predicted time until a guest is back against its recovery_limit.",
        why="A limit that the best case exceeds is missed at every failover.",
    ),
)
