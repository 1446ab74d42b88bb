"""Room on a full /var, without which libvirt starts no guest: it keeps each guest's key and log there."""

from __future__ import annotations

import os

from kvmha.policy.values.units import MIB
from kvmha.store.files import RESERVE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host

LEAST_BYTES = MIB


def free_reserve(host: Host, log: Callable[[str], None]) -> None:
    """Remove the reserve if its file system is full, and log that or its failure."""
    if not RESERVE.exists(host):
        return
    try:
        space = os.statvfs(os.path.dirname(RESERVE.path))
        if space.f_bavail * space.f_frsize < LEAST_BYTES:
            RESERVE.remove(host)
            log(f"/var is full: removed {RESERVE.path}")
    except OSError as error:
        log(f"cannot free the reserve of /var: {error}")
