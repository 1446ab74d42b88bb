"""Who runs a command that changes definitions of guests."""

from __future__ import annotations

import getpass
import os

from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.record import Record


class Author(Record):
    """Who changes a definition, when, and on which node."""

    name: str
    node: str
    at: float


def find_author(host: Host) -> Author:
    """Return who runs this command, also behind sudo."""
    return Author(name=os.environ.get("SUDO_USER") or getpass.getuser(), node=own_name(host), at=host.wall_clock())


def list_author_variables() -> list[str]:
    """Return the words for env by which a command on another node has the same author."""
    return [f"SUDO_USER={name}"] if (name := os.environ.get("SUDO_USER")) else []
