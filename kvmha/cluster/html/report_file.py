"""A report in the file that a person has named."""

from __future__ import annotations

from kvmha.errors import cannot_write
from kvmha.host import Host


def write_report(host: Host, path: str, text: str, *, mode: int = 0o644) -> None:
    """Write a report. Raises UserError."""
    try:
        host.write(path, text, mode=mode)
    except OSError as error:
        raise cannot_write(path, error) from error
