"""What has changed with a migration for a guest and its clients, by what the node that it left sees of it."""

from __future__ import annotations

from kvmha.policy.migration import guest_performance
from kvmha.policy.values.formats import format_list
from kvmha.problem import BAD, REDUCED, Problem
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from typing import Final, Literal

    from kvmha.policy.migration.guest_performance import PerformanceSample

    CheckResult = Literal["well", "changed", "unreachable"]

WELL: Final = "well"
CHANGED: Final = "changed"
UNREACHABLE: Final = "unreachable"
RESULTS: tuple[CheckResult, ...] = (WELL, CHANGED, UNREACHABLE)
"""The result of a check: all is as before; something is not; what answered before does not answer any more."""


CLOCK_STEP_S = 1.0
"""Seconds by which a guest's clock may be off after a migration: it stands still for less than that."""


class GuestView(Record):
    """What answers a node that asks a guest."""

    services: Mapping[str, str] = {}
    """For each probe why the service does not answer; empty if it does."""
    owners: Mapping[str, str] = {}
    """For each IP address the MAC address that answers for it; empty if none does."""


class NetworkView(Record):
    """What the bridges of the node that a guest has left have learnt of one of its network cards."""

    mac: str
    is_learnt: bool
    """Frames of it come in from outside."""
    stray_frames: int
    """Frames for it that still came to this node, when all switches should have learnt where it is."""


class GuestTraits(Record):
    """What a guest has, in words that are the same on every node."""

    devices: tuple[str, ...] = ()
    processor: tuple[str, ...] = ()
    """The model and the features that the guest sees."""
    labels: tuple[str, ...] = ()
    """The security labels of its process, each after the name of its model."""


class GuestCondition(Record):
    """What libvirt says of a guest that runs; None for what is not known."""

    traits: GuestTraits | None = None
    clock_offset_s: float | None = None
    """How far the clock of its system is ahead of the clock of the node that the guest leaves."""
    performance: PerformanceSample | None = None


def compare_views(
    before: GuestView, after: GuestView, cards: tuple[NetworkView, ...], *, source: str
) -> tuple[Problem, ...]:
    """Return what has changed with the migration: BAD if it answered before, and does not any more."""
    return (*_compare_answers(before, after), *_check_cards(cards, source))


def _compare_answers(before: GuestView, after: GuestView) -> Iterator[Problem]:
    for probe, error in before.services.items():
        error_after = after.services.get(probe, "")
        if not error and error_after:
            yield Problem(code="service", said=f"its service does not answer: {error_after}", level=BAD)
    for address, mac in before.owners.items():
        owner = after.owners.get(address, "")
        if mac and owner != mac:
            answer = f"{owner} answers for {address} (expected {mac})" if owner else f"no answer for {address}"
            yield Problem(code="address", said=answer, level=BAD)


def _check_cards(cards: tuple[NetworkView, ...], source: str) -> Iterator[Problem]:
    for card in cards:
        if not card.is_learnt:
            yield Problem(code="not-learnt", level=REDUCED, said=f"no frame from {card.mac} reaches {source}")
        if card.stray_frames:
            message = (
                f"a switch still sends frames for {card.mac} to {source} ({card.stray_frames} in the last seconds)"
            )
            yield Problem(code="old-port", level=REDUCED, said=message)


def compare_conditions(before: GuestCondition, after: GuestCondition) -> tuple[Problem, ...]:
    """Return what the guest has no more, or has now, and whether its clock and its performance are as before."""
    return (*_compare_traits(before.traits, after.traits), *_compare_measured(before, after))


def _compare_traits(before: GuestTraits | None, after: GuestTraits | None) -> Iterator[Problem]:
    if before is None or after is None:
        return
    for code, subject, old, new in (
        ("devices", "its devices are", before.devices, after.devices),
        ("processor", "its processor is", before.processor, after.processor),
        ("labels", "its security labels are", before.labels, after.labels),
    ):
        missing = sorted(set(old) - set(new))
        added = sorted(set(new) - set(old))
        parts = [f"without {', '.join(missing)}"] if missing else []
        parts += [f"with {', '.join(added)}"] if added else []
        if parts:
            yield Problem(code=code, level=REDUCED, said=f"{subject} now {format_list(parts)}")


def _compare_measured(before: GuestCondition, after: GuestCondition) -> Iterator[Problem]:
    if before.clock_offset_s is not None and after.clock_offset_s is not None:
        step = after.clock_offset_s - before.clock_offset_s
        if abs(step) >= CLOCK_STEP_S:
            message = f"its clock went {'forward' if step > 0 else 'back'} by {abs(step):.1f} s"
            yield Problem(code="clock", level=REDUCED, said=message)
    comparison = guest_performance.compare_performance(before.performance, after.performance)
    if comparison is not None and comparison.is_worse:
        yield Problem(code="performance", level=REDUCED, said=comparison.said)


def judge(findings: tuple[Problem, ...]) -> CheckResult:
    """Return the result of a check, one of RESULTS."""
    if any(finding.level == BAD for finding in findings):
        return UNREACHABLE
    return CHANGED if findings else WELL


def describe_answers(view: GuestView) -> str:
    """Return what answers, in words; empty if nothing does."""
    parts = ["its service answers"] if any(not error for error in view.services.values()) else []
    return ", ".join((*parts, *(f"{address} is at {mac}" for address, mac in view.owners.items() if mac)))
