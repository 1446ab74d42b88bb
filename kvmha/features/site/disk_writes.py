"""Read the stamp of a disk. Two stamps tell whether the disk was written between them, without reading its data."""

from __future__ import annotations

import contextlib
import hashlib
import os
import stat
from collections.abc import Iterable

from kvmha.actions.guest_data.disk_identity import identify_stopped
from kvmha.actions.pools import held_disks
from kvmha.host import CommandError, Host
from kvmha.policy.drbd.replica import UP_TO_DATE
from kvmha.policy.sites.site_switch import DiskStamp
from kvmha.storage import layers
from kvmha.tools.domain.disks import Disk
from kvmha.tools.drbd import statistics

BOOT_ID = "/proc/sys/kernel/random/boot_id"

PEER_TIMEOUT_S = 10.0


def read_stamp(host: Host, disk: Disk) -> DiskStamp:
    """Return a disk's stamp as this node sees it. The disk is not opened for writing, and not promoted."""
    try:
        disk = layers.locate(host, disk)
        place = _digest([(each.label, each.image_format, each.slice, each.servers) for each in disk.images])
        try:
            status = os.stat(disk.path) if disk.path else None
        except PermissionError:
            # Below root_squash.
            status = None
    except (OSError, CommandError):
        return DiskStamp()
    if status is not None and stat.S_ISREG(status.st_mode):
        writes = _digest((status.st_size, status.st_mtime_ns))
        return DiskStamp(place=place, identity=identify_stopped(host, disk), writes=writes)
    with contextlib.suppress(OSError, CommandError):
        if status is not None:
            return _count_writes(host, disk.path).replace(place=place)
    return DiskStamp(place=place)


def read_peer_stamp(host: Host, peer: Host, disk: Disk) -> DiskStamp:
    """Return the stamp that another node has of a DRBD disk; an empty one unless each write reaches that node."""
    with contextlib.suppress(OSError, CommandError):
        replica = held_disks.find_replicas(host, [disk.path]).get(disk.path)
        if replica is None:
            return DiskStamp()
        files = (BOOT_ID, f"{_find_folder(host, disk.path)}/diskseq")
        counter = _digest(tuple(peer.run("cat", file, timeout=PEER_TIMEOUT_S).out for file in files))
        volumes, others = statistics.query(peer)
        if any(each.disk == UP_TO_DATE for each in others if each.resource == replica.resource):
            writes = _count_drbd_writes(volumes, replica.resource)
            return DiskStamp(place=read_stamp(host, disk).place, counter=counter, writes=writes)
    return DiskStamp()


def _find_folder(host: Host, path: str) -> str:
    return "/sys/dev/block/{}:{}".format(*host.device_number(path))


def _count_writes(host: Host, path: str) -> DiskStamp:
    """Return what this kernel has written to a device. ``diskseq`` (Linux 5.15) differs for each new device."""
    folder = _find_folder(host, path)
    counter = _digest((host.read(BOOT_ID), host.read(f"{folder}/diskseq")))
    replica = held_disks.find_replicas(host, [path]).get(path)
    if replica is not None:
        return DiskStamp(counter=counter, writes=_count_drbd_writes(statistics.query(host)[0], replica.resource))
    # Sectors written, and discarded (the kernel's Documentation/block/stat.rst).
    return DiskStamp(counter=counter, writes=_digest(host.read(f"{folder}/stat").split()[6:14:7]))


def _count_drbd_writes(volumes: Iterable[statistics.VolumeStatistics], resource: str) -> str:
    """Return DRBD's own count, which has the peer's writes too."""
    return _digest([each.counters.get("written") for each in volumes if each.resource == resource])


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode(errors="backslashreplace")).hexdigest()[:12]
