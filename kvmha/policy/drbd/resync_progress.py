"""Progress of a DRBD resynchronisation: how far it is, its speed, and the time left."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.remedy import about, advise

WINDOW_S = 10.0
"""Seconds over which a speed is measured; DRBD's controller changes it within a few."""

STALL_S = 120.0
"""Seconds without progress after which a resynchronisation has stalled."""

LEAST_PROGRESS_KIB = 100 * STALL_S
"""Less than half of DRBD's default c-min-rate. A guest's own writes take a little off one that stands still."""

RECONNECT_S = 600.0
"""Seconds between two new connections for one that has stalled."""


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


def has_advanced(before_kib: int, after_kib: int) -> bool:
    """Tell whether what remains has shrunk enough within STALL_S: by LEAST_PROGRESS_KIB, or by one percent."""
    return before_kib - after_kib > min(LEAST_PROGRESS_KIB, before_kib / 100)


def describe_stall(resource: str, node: str, paused_by: str) -> tuple[str, str]:
    """Return the problem of a stalled resynchronisation to a node, and its remedy."""
    resume = ("drbdadm", "resume-sync", resource)
    if paused_by == "user":
        return about(resource, f"its resync to {node} is paused"), advise(resume, node=node)
    if paused_by:
        remedy = advise(resume, place="on the node with the current data")
        return about(resource, f"its resync to {node} is paused by the other side"), remedy
    remedy = advise(("journalctl", "--dmesg", "--grep", "drbd|thin|error"), "shows why", node=node)
    problem = f"its resync to {node} makes no progress; other disks pass it, and it is tried again"
    return about(resource, problem), remedy
