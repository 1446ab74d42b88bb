"""The parts of a disk that are zeros: its holes, and pieces that have nothing else."""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import stat
from collections.abc import Callable, Iterator, Sequence

from kvmha.host import CommandError
from kvmha.policy.backups.disk_pieces import piece_size
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu.qemu_nbd import OpenImage

# Bytes that are read at a time; most pieces with data show it in their first ones.
FIRST_STEP = 4 << 10
LARGEST_STEP = 4 << 20


def find_zero_parts(source: str, size: int) -> tuple[tuple[int, int], ...]:
    """Return start and length of the holes of a file or export; none where nobody tells, as on a block device.

    Raises OSError.
    """
    if source.startswith("nbd"):
        with contextlib.suppress(nbd_export.NbdError):
            return nbd_export.read_marked_parts(source, nbd_export.ALLOCATION, nbd_export.ZEROS)
        return ()
    fd = os.open(source, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return _find_holes(fd, size) if stat.S_ISREG(os.fstat(fd).st_mode) else ()
    finally:
        os.close(fd)


def _find_holes(fd: int, size: int) -> tuple[tuple[int, int], ...]:
    holes = []
    end = 0
    while end < size:
        try:
            start = os.lseek(fd, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            # No data from here to the end of the file; what a shorter file lacks is an error when it is read.
            start = min(size, os.fstat(fd).st_size)
            holes.append((end, start - end))
            break
        holes.append((end, start - end))
        end = os.lseek(fd, start, os.SEEK_HOLE)
    return tuple(hole for hole in holes if hole[1] > 0)


def find_empty_pieces(source: str, disk_size: int, indexes: Sequence[int]) -> Iterator[tuple[int, bool, int]]:
    """Yield of each of these pieces its number, whether it is all zeros, and how many bytes were read to tell.

    What cannot be read is not empty. Raises OSError, CommandError.
    """
    size = piece_size(disk_size)
    with open_reader(source) as read:
        for index in indexes:
            start = index * size
            end = min((index + 1) * size, disk_size)
            offset = start
            step = FIRST_STEP
            is_empty = True
            while is_empty and offset < end:
                length = min(step, end - offset)
                try:
                    is_empty = read(length, offset) == bytes(length)
                except (OSError, CommandError):
                    is_empty = False
                offset = offset + length
                step = min(step * 16, LARGEST_STEP)
            yield index, is_empty, offset - start


@contextlib.contextmanager
def open_reader(source: str) -> Iterator[Callable[[int, int], bytes]]:
    """Give a function that reads so many bytes at an offset of a file or export."""
    if source.startswith("nbd"):
        image = OpenImage(source)
        try:
            yield image.read
        finally:
            with contextlib.suppress(CommandError):
                image.disconnect()
        return
    with open(source, "rb", buffering=0) as file:
        yield functools.partial(os.pread, file.fileno())
