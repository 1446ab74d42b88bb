"""Who runs a command that changes definitions of guests."""

from __future__ import annotations

import getpass
import os

from kvmha.guests.change import Author
from kvmha.nodes import own_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def find_author(host: Host) -> Author:
    """Return who runs this command, also behind sudo."""
    return Author(name=os.environ.get("SUDO_USER") or getpass.getuser(), node=own_name(host), at=host.wall_clock())
