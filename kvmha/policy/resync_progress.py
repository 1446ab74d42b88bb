"""Progress of a DRBD resynchronisation: how far it is, its speed, and the time left."""

from __future__ import annotations

from kvmha.record import Record

WINDOW_S = 10.0
"""Seconds over which a speed is measured; DRBD's controller changes it within a few."""


class ResyncSample(Record):
    """What remained at one moment."""

    at: float
    """Seconds on a clock that does not step."""
    remaining_kib: float


class ResyncProgress(Record):
    """The progress of a resynchronisation."""

    remaining_kib: float
    done_percent: float | None = None
    speed_kib: float | None = None
    """KiB/s of late; None before two looks, or while nothing moves."""
    seconds_left: float | None = None


def measure_resync(samples: tuple[ResyncSample, ...], *, total_kib: float | None) -> ResyncProgress:
    """Return the progress of a resynchronisation from some samples, the last of which is the present."""
    last = samples[-1]
    first = next(sample for sample in samples if last.at - sample.at <= WINDOW_S)
    moved = first.remaining_kib - last.remaining_kib
    took = last.at - first.at
    speed = moved / took if moved > 0 and took > 0 else None
    return ResyncProgress(
        remaining_kib=last.remaining_kib,
        done_percent=100 * (1 - last.remaining_kib / total_kib) if total_kib else None,
        speed_kib=speed,
        seconds_left=last.remaining_kib / speed if speed else None,
    )


def keep_recent(samples: tuple[ResyncSample, ...], new: ResyncSample) -> tuple[ResyncSample, ...]:
    """Return the samples that still count, with a new one at the end."""
    return (*(sample for sample in samples if new.at - sample.at <= WINDOW_S), new)
