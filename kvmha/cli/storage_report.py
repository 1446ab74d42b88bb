"""Print the checks of data that were copied or replicated."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvmha.actions.replication.storage_report import StorageCheck


def print_checks(checks: Sequence[StorageCheck]) -> None:
    """Print each line."""
    for check in checks:
        print(f"    {check.subject}: {check.check}: {check.result}")
