"""How fast the file systems with guests' disks write: measured with a file of its own, which is removed."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable

from kvmha.host import CommandError, Host
from kvmha.policy.hosts.host_facts import GuestDisk, WriteLatency
from kvmha.tools.block import fio
from kvmha.tools.linux import mountinfo

REMOVE_LIMIT = 5.0


def measure_write_latency(host: Host, disks: Iterable[GuestDisk]) -> tuple[WriteLatency, ...]:
    """Return the times of one folder on each file system that has guests' disks. Raises CommandError, ValueError."""
    mounts = mountinfo.parse(host.read(mountinfo.PATH))
    folders: dict[str, str] = {}
    for disk in disks:
        if disk.source.startswith("/") and not disk.source.startswith("/dev/") and not disk.why_unknown:
            folder = disk.source.rpartition("/")[0] or "/"
            mount = mountinfo.mount_of(mounts, folder)
            folders.setdefault(mount.point if mount is not None else "", folder)
    if not folders:
        raise ValueError("no guest has its disk in a file system")
    return tuple(_measure_folder(host, folder) for folder in folders.values())


def _measure_folder(host: Host, folder: str) -> WriteLatency:
    path = f"{folder}/.kvmha-host-check-{os.getpid()}"
    try:
        return WriteLatency(folder=folder, sync_ms=fio.measure_sync_ms(host, path))
    except CommandError:
        # fio removes its file, unless it was ended.
        with contextlib.suppress(CommandError, OSError):
            host.call_with_timeout(lambda: host.remove(path), what=folder, timeout=REMOVE_LIMIT)
        raise
