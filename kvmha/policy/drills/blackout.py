"""The verdict on the drill blackout.

Invariant: what was not observed is a problem, and never a pass.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvmha.record import Record

ORDER_TOLERANCE_S = 1.0
"""Seconds by which the drill's client may see an answer later than the cluster does."""


class GuestTimes(Record):
    """A guest in a blackout; times are in seconds since the epoch."""

    after: tuple[str, ...] = ()
    last_answer_at: float = 0.0
    booted_at: float | None = None
    """When its kernel began to run again."""
    first_answer_at: float | None = None
    is_start_logged: bool = False
    records: int = 0
    """How many it has acknowledged."""
    lost_records: int = 0
    read_error: str = ""


class Blackout(Record):
    """What was observed in one run."""

    guests: Mapping[str, GuestTimes]
    still_on: tuple[str, ...] = ()
    """The nodes whose power had to be cut."""
    fenced: tuple[str, ...] = ()
    migrated: tuple[str, ...] = ()
    resynced_kib: int | None = 0
    """None if DRBD runs and has logged nothing."""
    ran_twice: tuple[str, ...] = ()
    shutdown_s: float = 0.0
    predicted_shutdown_s: float = 0.0
    start_s: float | None = None
    """From the start of Pacemaker until the last guest answered."""
    predicted_start_s: float = 0.0


def find_problems(seen: Blackout) -> tuple[str, ...]:
    """Return all that a blackout must not do and did; empty if the drill has passed."""
    problems = [f"{node}: did not power off" for node in seen.still_on]
    problems += [f"{node}: was fenced" for node in seen.fenced]
    problems += [f"{name}: was migrated" for name in seen.migrated]
    problems += [f"{name}: ran twice" for name in seen.ran_twice]
    if seen.resynced_kib is None:
        problems.append("DRBD: nothing in the kernels' logs, so a resynchronisation would not be seen")
    elif seen.resynced_kib:
        problems.append(f"DRBD: resynchronised {seen.resynced_kib} KiB")
    for name in sorted(seen.guests):
        problems += [f"{name}: {problem}" for problem in _guest_problems(seen.guests[name], seen.guests)]
    return tuple(problems)


def _guest_problems(guest: GuestTimes, guests: Mapping[str, GuestTimes]) -> Iterator[str]:
    if guest.first_answer_at is None or guest.booted_at is None:
        yield "did not come back"
        return
    if not guest.is_start_logged:
        yield "its start is in no journal, so a fencing or a migration would not be seen"
    if guest.read_error or guest.lost_records:
        yield guest.read_error or f"lost {guest.lost_records} of {guest.records} acknowledged records"
    for name, other in ((name, guests[name]) for name in guest.after if name in guests):
        if guest.last_answer_at > other.last_answer_at + ORDER_TOLERANCE_S:
            yield f"still answered {guest.last_answer_at - other.last_answer_at:.1f} s after {name} had stopped"
        if other.first_answer_at is not None and guest.booted_at < other.first_answer_at - ORDER_TOLERANCE_S:
            yield f"booted {other.first_answer_at - guest.booted_at:.1f} s before {name} answered"
