"""Recovery times of guests, predicted and measured, against what was promised.

Invariant: a guest of which neither is known is never said to keep its promise.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal

from kvmha.policy.guests.guest_needs import GuestNeeds
from kvmha.policy.protection import GuestProtection
from kvmha.policy.recovery.outage_end import ANSWERS, NOT_YET, START, UNSEEN, UNTIL_IT_RUNS, OutageEnd, format_length
from kvmha.policy.values.median import median
from kvmha.record import Record

RecoveryVerdict = Literal["keeps", "breaks", "unknown", "nothing promised"]
KEEPS: Final = "keeps"
BREAKS: Final = "breaks"
UNKNOWN: Final = "unknown"
NOT_PROMISED: Final = "nothing promised"

CONTRADICTION_RATIO = 1.5
"""Ratio from which on a measurement contradicts the prediction."""


LONG_BOOT_S = 5.0
"""Seconds from which on a boot has something to save: a boot loader's wait alone is as long in many distributions."""

WORSE_RATIO = 1.1
"""Ratio from which on a prediction that broke a promise before is reported again."""


class MeasuredRecovery(Record):
    """One recovery that was measured."""

    guest: str
    seconds: float
    at: float
    """Seconds since the epoch."""
    drill: str
    ended_by: OutageEnd = START
    lost_node: str = ""
    """Of a real failure."""


class RecoveryObjective(Record):
    """The recovery time of a guest: promised, predicted and measured."""

    guest: str
    foretold_s: float | None
    """Until it runs, or until it answers where a description says how long it boots."""
    limit_s: float | None
    last_s: float | None = None
    median_s: float | None = None
    """Of the outages that an answer has ended; without any, of those until it runs."""
    count: int = 0
    age_s: float | None = None
    """Of the last measurement."""
    verdict: RecoveryVerdict = UNKNOWN
    said: str = ""
    boot_s: float | None = None
    """How long its own boot took in the last drill: from its process to its first answer."""
    boot_savings: tuple[str, ...] = ()
    """What can be saved of its own boot."""
    wait: str = ""
    """How much of the predicted time it waits for which guests."""
    ended_by: OutageEnd | None = None
    """What has ended the last outage."""

    @property
    def last(self) -> str:
        """The length of the last outage in words."""
        return "-" if self.last_s is None else format_length(self.last_s, self.ended_by or START)


def find_boot_savings(needs: GuestNeeds | None, boot_s: float | None) -> tuple[str, ...]:
    """Return what can be saved of a guest's own boot, as far as its definition and its last boot show it."""
    savings = []
    if needs is not None and needs.tries_network_first:
        savings.append("its firmware tries to boot from the network before its disk (put the disk first)")
    if needs is not None and needs.boot_menu_s:
        savings.append(f"its firmware shows a menu for {needs.boot_menu_s:g} s (remove <bootmenu>)")
    if boot_s is not None and boot_s >= LONG_BOOT_S:
        savings.append(
            f"its own boot took {boot_s:.0f} s (look in the guest for a boot loader that waits, GRUB_TIMEOUT, for a "
            "file system check, and at systemd-analyze blame)"
        )
    return tuple(savings)


def compare_recoveries(
    guests: Iterable[GuestProtection], measured: Iterable[MeasuredRecovery], *, now: float
) -> tuple[RecoveryObjective, ...]:
    """Return the recovery time of each guest."""
    by_guest: dict[str, list[MeasuredRecovery]] = {}
    for recovery in sorted(measured, key=lambda recovery: recovery.at):
        by_guest.setdefault(recovery.guest, []).append(recovery)
    return tuple(_compare_recovery(guest, by_guest.get(guest.name, []), now) for guest in guests)


def _compare_recovery(guest: GuestProtection, measured: list[MeasuredRecovery], now: float) -> RecoveryObjective:
    last = measured[-1] if measured else None
    answered = [recovery.seconds for recovery in measured if recovery.ended_by in ANSWERS]
    lengths = answered or [recovery.seconds for recovery in measured if recovery.ended_by == START]
    entry = RecoveryObjective(
        guest=guest.name,
        foretold_s=guest.usual_s,
        limit_s=guest.limit_s,
        wait=guest.wait,
        last_s=last.seconds if last is not None else None,
        median_s=round(median(lengths), 2) if lengths else None,
        ended_by=last.ended_by if last is not None else None,
        count=len(measured),
        age_s=now - last.at if last is not None else None,
    )
    verdict, message = _judge_recovery(entry, guest)
    return entry.replace(verdict=verdict, said=message)


def _judge_recovery(entry: RecoveryObjective, guest: GuestProtection) -> tuple[RecoveryVerdict, str]:
    why = guest.said
    if entry.limit_s is None:
        return NOT_PROMISED, why if entry.foretold_s is None else ""
    if entry.foretold_s is not None and entry.foretold_s > entry.limit_s:
        return BREAKS, f"it would take {entry.foretold_s:.1f} s with the present configuration"
    is_late = entry.last_s is not None and entry.last_s > entry.limit_s
    if entry.ended_by == NOT_YET:
        return BREAKS if is_late else UNKNOWN, f"its service has not answered for {entry.last_s:.1f} s"
    if is_late:
        return BREAKS, f"the last time it took {entry.last}"
    if entry.foretold_s is None:
        return (BREAKS, why) if guest.is_within is False else (UNKNOWN, why or "nothing is predicted")
    if entry.last_s is None:
        return KEEPS, "as predicted; never measured"
    if entry.ended_by == UNSEEN:
        return UNKNOWN, "the last time it was stopped or moved before its service answered"
    if entry.last_s > CONTRADICTION_RATIO * entry.foretold_s:
        return KEEPS, f"measured {entry.last_s / entry.foretold_s:.1f} times the prediction"
    if entry.ended_by == START:
        return KEEPS, f"measured only {UNTIL_IT_RUNS}; a service.probe or a guest agent would time its boot too"
    return KEEPS, "as predicted and as measured"


class LastVerdict(Record):
    """What was predicted for a guest at the last check."""

    foretold_s: float | None
    verdict: RecoveryVerdict
    at: float


def find_newly_broken(
    entries: Iterable[RecoveryObjective], known: Mapping[str, LastVerdict]
) -> tuple[tuple[RecoveryObjective, LastVerdict | None], ...]:
    """Return the entries whose promise would not be kept and that nobody was told of, each with what was known before:
    those that break it for the first time, or by clearly more than the last time.
    """
    broken = []
    for entry in entries:
        before = known.get(entry.guest)
        if entry.verdict != BREAKS:
            continue
        is_worse = (
            before is None
            or before.verdict != BREAKS
            or (
                entry.foretold_s is not None
                and before.foretold_s is not None
                and entry.foretold_s > before.foretold_s * WORSE_RATIO
            )
        )
        if is_worse:
            broken.append((entry, before))
    return tuple(broken)
