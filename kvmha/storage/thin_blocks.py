"""Where a disk on DRBD is zeros, without reading it: the thin volume below has no blocks there.

A thin volume reads as zeros where it has no block, also in a pool that does not zero new blocks. That is the disk's
content only while this node's replica is current, and only until the next write. Whatever is in doubt, the answer is
None, and the caller reads everything.
"""

from __future__ import annotations

from kvmha import DRBD_MAJOR
from kvmha.host import CommandError, Host
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.byte_ranges import Ranges
from kvmha.policy.drbd.replica import PRIMARY, Replica, Volume
from kvmha.record import Record
from kvmha.tools import drbd
from kvmha.tools.block import block_device, lvm
from kvmha.tools.domain.disks import Disk
from kvmha.tools.drbd import commands

TIMEOUT_S = 30.0
FLUSH_TIMEOUT_S = 600.0


class ThinBlocks(Record):
    """What a thin pool says of a device at one moment."""

    size: int
    chunk_size: int
    unmapped: Ranges

    def find_zeros(self, written: Ranges) -> Ranges:
        """Return what is still zeros after some writes. Without zeroing, a new chunk brings old data beside them."""
        return byte_ranges.subtract(self.unmapped, byte_ranges.widen(written, self.chunk_size))


def find_zeros(host: Host, disk: Disk) -> Ranges:
    """Return the parts that are known to be zeros, of a disk that nobody writes to."""
    blocks = query_disk(host, disk)
    return blocks.unmapped if blocks is not None else ()


def query_disk(host: Host, disk: Disk) -> ThinBlocks | None:
    """Return the blocks of a disk on DRBD; they include each write that has ended before this call."""
    return query_replica(host, disk.path) if disk.path and disk.image.is_plain else None


def query_replica(host: Host, path: str) -> ThinBlocks | None:
    """Return the same for the path of a DRBD device, which may be Secondary."""
    try:
        major, minor = host.device_number(path)
        found = _find_current(host, minor) if major == DRBD_MAJOR else None
        if found is None:
            return None
        replica, volume = found
        lower = host.run(*commands.lower_device_argv(replica.resource, volume.number), timeout=TIMEOUT_S).out.strip()
        number = host.device_number(lower)
        # The configuration may name another volume than the one that is attached.
        if not host.exists(f"{block_device.BY_NUMBER}/{number[0]}:{number[1]}/holders/drbd{minor}"):
            return None
        if replica.is_promoted:
            # A guest's writes may still be in the host's cache.
            host.run("sync", path, timeout=FLUSH_TIMEOUT_S)
        blocks = query_volume(host, lower, (volume.size_kib or 0) * 1024)
        return blocks if _find_current(host, minor) is not None else None
    except (CommandError, OSError):
        return None


def query_volume(host: Host, path: str, size: int) -> ThinBlocks | None:
    """Return the blocks in the first bytes of a thin volume."""
    try:
        number = host.device_number(path)
        volumes = lvm.query_thin_volumes(host)
    except (CommandError, OSError):
        return None
    volume = next((each for each in volumes if each.device_number == number), None)
    if volume is None or not size or lvm.has_external_origin(volume, volumes):
        return None
    delta = lvm.query_delta(host, volume, volume, size)
    return ThinBlocks(size=size, chunk_size=delta.chunk_size, unmapped=delta.unmapped) if delta is not None else None


def _find_current(host: Host, minor: int) -> tuple[Replica, Volume] | None:
    """Return a device of DRBD if its data are current, and no other node writes to it. Raises CommandError."""
    for replica in drbd.parse_events(host.run(*drbd.events_argv(statistics=True), timeout=TIMEOUT_S).out):
        for volume in replica.volumes:
            if volume.minor == minor:
                has_other_writer = any(peer.role == PRIMARY for peer in replica.peers)
                return (replica, volume) if replica.is_up_to_date and not has_other_writer else None
    return None
