"""Space in /run, without which libvirt starts no guest: it keeps each guest's pid and status there."""

from __future__ import annotations

import os

from kvmha.policy.units import MIB

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

FOLDER = "/run"

LEAST_BYTES = MIB

ADDED_BYTES = 8 * MIB
"""Enough for dozens of guests, and so little that kvmha status still reports the folder as full."""


def enlarge_if_full(host: Host, *, timeout: float) -> bool:
    """Raise the limit of that tmpfs until the next boot; tell whether it was full. Raises CommandError, OSError."""
    space = os.statvfs(FOLDER)
    # One without a limit counts no blocks.
    if not space.f_blocks or space.f_bavail * space.f_frsize >= LEAST_BYTES:
        return False
    size = space.f_blocks * space.f_frsize + ADDED_BYTES
    host.run("mount", "-o", f"remount,size={size}", FOLDER, timeout=timeout)
    return True
