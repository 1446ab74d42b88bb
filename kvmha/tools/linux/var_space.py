"""Room on a full /var, without which libvirt starts no guest: it keeps each guest's key and log there."""

from __future__ import annotations

import os

from kvmha.host import NOTE_LIMIT_S, CommandError
from kvmha.policy.values.units import MIB
from kvmha.store.files import RESERVE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host

LEAST_BYTES = MIB


def free_reserve(host: Host, log: Callable[[str], None]) -> None:
    """Remove the reserve if its file system is full, and log that or its failure."""
    try:
        if host.call_with_timeout(lambda: _remove_if_full(host), what=RESERVE.path, timeout=NOTE_LIMIT_S):
            log(f"/var is full: removed {RESERVE.path}")
    except (CommandError, OSError) as error:
        log(f"cannot free the reserve of /var: {error}")


def _remove_if_full(host: Host) -> bool:
    if not RESERVE.exists(host):
        return False
    space = os.statvfs(os.path.dirname(RESERVE.path))
    is_full = space.f_bavail * space.f_frsize < LEAST_BYTES
    if is_full:
        RESERVE.remove(host)
    return is_full
