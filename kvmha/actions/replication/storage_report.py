"""The report about data that were copied or replicated: verification, checksums, and the speed of both sides."""

from __future__ import annotations

import datetime
import os
from typing import TYPE_CHECKING

from kvmha.cluster.html import html_page
from kvmha.errors import UserError, cannot_write
from kvmha.host import CommandError
from kvmha.record import Record
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from kvmha.host import Host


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
    at = datetime.datetime.fromtimestamp(host.wall_clock(), datetime.timezone.utc)
    badge = '<span class="badge good">passed</span>' if has_passed else '<span class="badge bad">failed</span>'
    body = (
        f'<p class="dim">{at:%Y-%m-%d %H:%M:%S} UTC, on {escape(host.name())}</p>\n<h1>{escape(title)} {badge}</h1>\n'
    )
    for subject in dict.fromkeys(check.subject for check in checks):
        rows = [(check.check, check.result) for check in checks if check.subject == subject]
        body += f"<h2>{escape(subject)}</h2>\n{html_page.make_table(('check', 'result'), rows, 0)}\n"
    try:
        host.write(path, html_page.make_page(title, body))
    except OSError as error:
        raise cannot_write(path, error) from error
