"""The metrics as a file for the textfile collector of node_exporter."""

from __future__ import annotations

import os

from kvmha.errors import UserError
from kvmha.host import Host


def resolve_path(host: Host, text: str) -> str:
    """Return the absolute path of --textfile. Raises UserError for a file that node_exporter would not read."""
    path = os.path.abspath(text)
    if not path.endswith(".prom"):
        raise UserError(f"--textfile: name does not end in .prom: {text} (node_exporter reads no others)")
    if not host.exists(os.path.dirname(path)):
        raise UserError(
            f"--textfile: no such folder: {os.path.dirname(path)} (give the textfile folder of node_exporter)"
        )
    return path


def write(host: Host, path: str, metrics: str) -> None:
    """Replace the file, readable for node_exporter, which runs as another user."""
    os.umask(0o022)
    host.write(path, metrics)
