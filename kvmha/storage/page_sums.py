"""A checksum of each page in some parts of a device, read past the cache and at a pace that leaves it to the guests."""

from __future__ import annotations

import errno
import mmap
import os
import zlib
from collections.abc import Iterable

from kvmha.host import Host
from kvmha.policy.values.units import KIB, MIB

PAGE = 4 * KIB
STEP = MIB

DIGITS = 8
ZEROS = f"{zlib.crc32(bytes(PAGE)):08x}"

REST = 3
"""After each read the device is left alone for so many times as long. So a busy one is read more slowly."""


def read(host: Host, path: str, parts: Iterable[tuple[int, int]]) -> str:
    """Return the sums of parts that are whole pages, each of DIGITS letters. Raises OSError."""
    sums: list[str] = []
    # DRBD writes below the cache, and reads past that need memory which begins at a page.
    buffer = memoryview(mmap.mmap(-1, STEP))
    with open(path, "rb", buffering=0, opener=lambda name, flags: os.open(name, flags | os.O_DIRECT)) as device:
        for start, length in parts:
            for offset in range(start, start + length, STEP):
                size = min(STEP, start + length - offset)
                began_at = host.now()
                device.seek(offset)
                if device.readinto(buffer[:size]) != size:
                    raise OSError(errno.EIO, f"short read at byte {offset}", path)
                host.sleep(REST * (host.now() - began_at))
                sums += (f"{zlib.crc32(buffer[at : at + PAGE]):08x}" for at in range(0, size, PAGE))
    return "".join(sums)
