"""The metadata of DRBD 9 on their disks, only read: drbdmeta refuses a replica that is attached.

The layout is that of ``struct meta_data_on_disk_9`` in DRBD's drbd_meta_data.h.
"""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Iterable

from kvmha.host import Host

PLACES_ARGV = ("drbdadm", "--dry-run", "dump-md")
"""With a resource, prints the call of drbdmeta for each volume. It ends at the first that has no disk on this node."""

MAGIC = bytes.fromhex("8374026d")
MAGIC_AT = 60
MAX_PEERS_AT = 88

# Bytes of the superblock, and of each part of a device that holds the metadata of several volumes.
BLOCK = 4096
SLOT = 128 << 20


def query_max_peers(host: Host, resources: Iterable[str], *, timeout: float) -> dict[str, int]:
    """Return for how many peers each device's metadata have room, where they can be read. Raises CommandError."""
    text = "".join(host.run(*PLACES_ARGV, name, timeout=timeout, ok=None).out for name in resources)
    places = re.findall(r"(?m)^drbdmeta (\d+) v09 (\S+) (\S+) ", text)
    calls = [functools.partial(read_max_peers, host, path, index) for _minor, path, index in places]
    counts = host.call_in_parallel(calls, what="a disk", timeout=timeout)
    return {f"drbd{place[0]}": count for place, count in zip(places, counts) if isinstance(count, int)}


def read_max_peers(host: Host, path: str, index: str) -> int | None:
    """Return the number in one superblock; None if there is none. ``index`` is drbdmeta's word. Raises OSError."""
    fd = host.open_to_read(path)
    try:
        if index.endswith("internal"):
            offset = os.lseek(fd, 0, os.SEEK_END) // BLOCK * BLOCK - BLOCK
        else:
            offset = int(index) * SLOT if index.isdecimal() else 0
        block = os.pread(fd, BLOCK, offset)
    finally:
        host.close(fd)
    return int.from_bytes(block[MAX_PEERS_AT : MAX_PEERS_AT + 4], "big") if block.startswith(MAGIC, MAGIC_AT) else None
