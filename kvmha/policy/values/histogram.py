"""Durations counted by their length, as Prometheus keeps them: how many were no longer than each of some bounds."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

PAUSE_BOUNDS_S = (0.05, 0.1, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 10.0)
MIGRATION_BOUNDS_S = (1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0)
OUTAGE_BOUNDS_S = (5.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0, 120.0, 300.0, 600.0)


class Histogram(Record):
    """Durations that were counted."""

    bounds: tuple[float, ...]
    counts: tuple[int, ...]
    """For each bound, how many were no longer than it."""
    count: int = 0
    sum: float = 0.0

    def add(self, seconds: float) -> Histogram:
        """Return the histogram with one more duration."""
        counts = tuple(count + (seconds <= bound) for bound, count in zip(self.bounds, self.counts))
        return self.replace(counts=counts, count=self.count + 1, sum=round(self.sum + seconds, 3))


def make_histogram(bounds: tuple[float, ...], durations: Iterable[float] = ()) -> Histogram:
    """Return the histogram of some durations."""
    histogram = Histogram(bounds=bounds, counts=(0,) * len(bounds))
    for seconds in durations:
        histogram = histogram.add(seconds)
    return histogram
