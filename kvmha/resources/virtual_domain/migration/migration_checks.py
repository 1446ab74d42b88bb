"""How the checks after a guest's migrations away from this node ended, counted for the metrics."""

from __future__ import annotations

from kvmha.policy.migration.migrated_guest import RESULTS
from kvmha.store.files import MIGRATION_CHECKS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def read(host: Host, resource: str) -> dict[str, int]:
    """Return how many checks had each of RESULTS; zeros if there is no file, or none that can be parsed."""
    counts = MIGRATION_CHECKS.entry(resource).read(host, lambda saved: {key: int(saved[key]) for key in saved}) or {}
    return {result: counts.get(result, 0) for result in RESULTS}


def record(host: Host, resource: str, result: str) -> None:
    """Count a check. Raises OSError."""
    counts = read(host, resource)
    counts[result] += 1
    MIGRATION_CHECKS.entry(resource).write(host, counts)
