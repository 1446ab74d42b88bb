"""Counts of a guest's migrations away from this node, for the metrics: the history of them keeps only the last ones."""

from __future__ import annotations

from kvmha.policy.values.histogram import MIGRATION_BOUNDS_S, PAUSE_BOUNDS_S, Histogram, make_histogram
from kvmha.policy.values.units import MIB
from kvmha.record import Record
from kvmha.store.files import MIGRATION_TOTALS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host
    from kvmha.policy.migration_prediction import PastMigration


class MigrationTotals(Record):
    """What is counted of the migrations of one guest."""

    results: Mapping[str, int] = {}
    """How many ended with each of migration_prediction.RESULTS."""
    sent_bytes: int = 0
    seconds: Histogram = make_histogram(MIGRATION_BOUNDS_S)
    pause_seconds: Histogram = make_histogram(PAUSE_BOUNDS_S)
    throttled_s: float = 0.0
    sent_segments: int = 0
    resent_segments: int = 0


def add_migration(totals: MigrationTotals, migration: PastMigration) -> MigrationTotals:
    """Return the totals with one more migration."""
    pause = totals.pause_seconds
    return totals.replace(
        results={**totals.results, migration.result: totals.results.get(migration.result, 0) + 1},
        sent_bytes=totals.sent_bytes + int(migration.sent_mib * MIB),
        seconds=totals.seconds.add(migration.seconds),
        pause_seconds=pause if migration.downtime_ms is None else pause.add(migration.downtime_ms / 1000),
        throttled_s=totals.throttled_s + migration.throttled_s,
        sent_segments=totals.sent_segments + (migration.sent_segments or 0),
        resent_segments=totals.resent_segments + (migration.resent_segments or 0),
    )


def read(host: Host, resource: str) -> MigrationTotals:
    """Return the totals of a resource; zeros if there is no file, or none that can be parsed."""
    totals = MIGRATION_TOTALS.entry(resource).read(host, MigrationTotals) or MigrationTotals()
    # Counts by other bounds cannot go on.
    pairs = ((totals.seconds, MIGRATION_BOUNDS_S), (totals.pause_seconds, PAUSE_BOUNDS_S))
    fits = all(histogram.bounds == bounds and len(histogram.counts) == len(bounds) for histogram, bounds in pairs)
    return totals if fits else MigrationTotals()


def record(host: Host, resource: str, migration: PastMigration) -> None:
    """Count a migration. Raises OSError."""
    MIGRATION_TOTALS.entry(resource).write(host, add_migration(read(host, resource), migration))


def read_all(host: Host) -> dict[str, MigrationTotals]:
    """Return the totals of all resources that were ever migrated away from this node."""
    return {name: read(host, name) for name in MIGRATION_TOTALS.list_entries(host)}
