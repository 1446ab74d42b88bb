"""The report about a migration that copies disks: checksums, and the speed of the folders on both nodes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial

from kvmha.actions.replication import storage_report
from kvmha.actions.replication.storage_report import StorageCheck
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.migrate import MigrationResult, PlannedMigration
from kvmha.host import Host
from kvmha.tools.block import fio


def measure_source(context: MigrationContext, plan: PlannedMigration) -> list[StorageCheck]:
    """Measure how fast the disks' folders write on this node, before the copy."""
    return _measure_folders(context.host, plan, f"write before, on {plan.preflight.source}")


def measure_target(context: MigrationContext, plan: PlannedMigration) -> list[StorageCheck]:
    """Measure how fast the disks' folders write on the target, after the copy."""
    return _measure_folders(context.access.host_of(plan.view.target), plan, f"write after, on {plan.view.target}")


def _measure_folders(node: Host, plan: PlannedMigration, check: str) -> list[StorageCheck]:
    """Measure on a node, with a file of its own, each folder that has a disk which the guest writes."""
    files = plan.disk_copy.files if plan.disk_copy is not None else ()
    folders = sorted({os.path.dirname(file.path) for file in files if not file.is_read_only})
    return [
        storage_report.measure_latency(folder, check, partial(fio.measure_sync_ms, node, f"{folder}/.kvmha-measure"))
        for folder in folders
    ]


def copy_checks(result: MigrationResult) -> Iterator[StorageCheck]:
    """Yield the lines about each copied disk."""
    if result.disk_copy is None:
        return
    for file, copied in result.disk_copy.copied_files():
        lines = {
            "verification": f"{copied.size} bytes read back from {result.move.target}, the same as the original",
            "SHA-256": copied.digest,
            f"original on {result.move.source}": result.disk_copy.renamed.get(file.path, file.path),
        }
        yield from (StorageCheck(subject=file.path, check=check, result=text) for check, text in lines.items())


def write_report(
    host: Host, path: str, plan: PlannedMigration, result: str, checks: list[StorageCheck], *, has_passed: bool
) -> None:
    """Write the report as a page of HTML; ``result`` is how the migration ended. Raises UserError."""
    guest = plan.preflight.guest
    title = f"Disks of {guest}, from {plan.preflight.source} to {plan.preflight.target}"
    migration = StorageCheck(subject=guest, check="migration", result=result)
    storage_report.write_report(host, path, title, [migration, *checks], has_passed=has_passed)
