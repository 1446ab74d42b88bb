"""Performance of a guest on a node, measured from outside, and whether a migration made it worse.

Two looks at its counters make a sample: what it used of its processors, how long they had to wait for a processor of
the host, and how long its disks took for a request. Samples of a few seconds are told apart by large differences only:
what is small may be the guest's own doing.
"""

from __future__ import annotations

from kvmha.policy.values.formats import format_list
from kvmha.record import Record

DELAY_WORSE_PERCENT = 20.0
"""Percent of its time that a guest's processor may wait for one of the host more than before."""

# A request takes that many times as long as before, and at least so many milliseconds more.
LATENCY_WORSE_FACTOR = 3.0
LATENCY_FLOOR_MS = 5.0

LEAST_REQUESTS = 10
"""Requests in a sample without which nothing is said of their latency."""


class PerformanceCounters(Record):
    """libvirt's counters of a guest; they begin at zero after every migration."""

    at_s: float
    """When it was asked, on a clock that only goes forward."""
    cpus: int
    cpu_s: float
    """Time that its process spent on processors."""
    delay_s: float | None
    """Time that its processors were ready and had to wait; None where the kernel does not count it."""
    requests: int
    request_s: float
    """Time that its disks took for them, flushes included."""


class PerformanceSample(Record):
    """What a guest did for some seconds."""

    seconds: float
    cpu_percent: float
    """Of one processor; more than 100 with several."""
    delay_percent: float | None
    """Of the time of all its processors."""
    requests_s: float
    latency_ms: float | None
    """None where there were too few requests."""


class PerformanceComparison(Record):
    """A guest before and after its move."""

    is_worse: bool
    said: str


def measure_performance(
    first: PerformanceCounters | None, second: PerformanceCounters | None
) -> PerformanceSample | None:
    """Return what lies between two looks; None where that cannot be told."""
    if first is None or second is None:
        return None
    seconds = second.at_s - first.at_s
    requests = second.requests - first.requests
    cpu = second.cpu_s - first.cpu_s
    took = second.request_s - first.request_s
    if seconds <= 0 or requests < 0 or cpu < 0:
        # The guest was restarted in between.
        return None
    delay = None
    if first.delay_s is not None and second.delay_s is not None:
        delay = max(second.delay_s - first.delay_s, 0.0) / (seconds * max(second.cpus, 1)) * 100
    return PerformanceSample(
        seconds=seconds,
        cpu_percent=cpu / seconds * 100,
        delay_percent=delay,
        requests_s=requests / seconds,
        latency_ms=took / requests * 1000 if requests >= LEAST_REQUESTS else None,
    )


def compare_performance(
    before: PerformanceSample | None, after: PerformanceSample | None
) -> PerformanceComparison | None:
    """Return what the move changed, in words; None where one of the two is not known."""
    if before is None or after is None:
        return None
    parts = [f"processors {before.cpu_percent:.0f} % used before, {after.cpu_percent:.0f} % after"]
    worse = []
    if before.delay_percent is not None and after.delay_percent is not None:
        parts.append(f"waiting for a processor {before.delay_percent:.0f} %, {after.delay_percent:.0f} %")
        if after.delay_percent - before.delay_percent >= DELAY_WORSE_PERCENT:
            worse.append("it waits for the host's processors")
    if before.latency_ms is not None and after.latency_ms is not None:
        parts.append(f"a disk request {before.latency_ms:.1f} ms, {after.latency_ms:.1f} ms")
        is_slower = after.latency_ms >= before.latency_ms * LATENCY_WORSE_FACTOR
        if is_slower and after.latency_ms - before.latency_ms >= LATENCY_FLOOR_MS:
            worse.append("its disks are slower")
    verdict = f"performs worse, as {format_list(worse)}" if worse else "performs as before"
    return PerformanceComparison(is_worse=bool(worse), said=f"it {verdict}: {', '.join(parts)}")
