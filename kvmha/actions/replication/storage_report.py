"""The report about data that were copied or replicated: verification, checksums, and the speed of both sides."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from kvmha.cluster.html import report_file
from kvmha.cluster.html.rendering import render
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.record import Record


class StorageCheck(Record):
    """One line of the report."""

    subject: str
    """A disk, a DRBD resource, or a folder."""
    check: str
    result: str


def check_report_path(path: str) -> None:
    """Raise UserError for a path that cannot be written: the work before the report may take hours."""
    folder = os.path.dirname(path) or "."
    if not path or os.path.isdir(path) or not os.path.isdir(folder) or not os.access(folder, os.W_OK):
        raise UserError(f"--report: cannot write {path or 'nothing'} (expected a file in a folder that exists)")


def measure_latency(subject: str, check: str, measure: Callable[[], float]) -> StorageCheck:
    """Return the line for a latency in milliseconds, or for the reason why it was not measured."""
    try:
        result = f"{measure():.2f} ms in 99 of 100 cases"
    except (CommandError, ValueError) as error:
        result = f"not measured: {error}"
    return StorageCheck(subject=subject, check=check, result=result)


def write_report(host: Host, path: str, title: str, checks: Sequence[StorageCheck], *, has_passed: bool) -> None:
    """Write the report as one page of HTML. Raises UserError."""
    rows: dict[str, list[tuple[str, str]]] = {}
    for check in checks:
        rows.setdefault(check.subject, []).append((check.check, check.result))
    page = render(
        "storage.html.j2", title=title, has_passed=has_passed, at=host.wall_clock(), node=host.name(), rows=rows
    )
    report_file.write_report(host, path, page)
