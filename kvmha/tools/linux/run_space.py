"""A /run that can be written, without which libvirt starts no guest: it keeps each guest's pid and status there."""

from __future__ import annotations

import os

from kvmha.host import CommandError, Host
from kvmha.policy.values.units import MIB

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable


FOLDER = "/run"

LEAST_BYTES = MIB

ADDED_BYTES = 8 * MIB
"""Enough for dozens of guests, and so little that kvmha status still reports the folder as full."""

LEAST_INODES = 100

ADDED_INODES = 1000


def make_writable(host: Host, *, timeout: float) -> str:
    """Remount that tmpfs if it is full or read-only; return the new options, if any. Raises CommandError, OSError."""
    space = os.statvfs(FOLDER)
    options = []
    if space.f_flag & os.ST_RDONLY:
        options.append("rw")
    # One without a limit counts nothing.
    if space.f_blocks and space.f_bavail * space.f_frsize < LEAST_BYTES:
        options.append(f"size={space.f_blocks * space.f_frsize + ADDED_BYTES}")
    if space.f_files and space.f_favail < LEAST_INODES:
        options.append(f"nr_inodes={space.f_files + ADDED_INODES}")
    if options:
        host.run("mount", "-o", ",".join(("remount", *options)), FOLDER, timeout=timeout)
    return ",".join(options)


def try_to_make_writable(host: Host, log: Callable[[str], None], *, timeout: float) -> None:
    """Do that, and log a remount or its failure."""
    try:
        if options := make_writable(host, timeout=timeout):
            log(f"/run cannot be written: remounted it with {options}")
    except (CommandError, OSError) as error:
        log(f"cannot remount /run: {error}")
