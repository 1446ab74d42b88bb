"""Copy a disk that nobody writes to, by qemu-img.

Invariants: zeros are not written to an empty target, so holes stay holes. What is copied is on the storage when a
function returns or yields. A copy on this node ends with the command, and the agent of DRBD ends any to demote.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from kvmha.host import CommandFailed, Host, ending_with_us
from kvmha.policy.backups import byte_ranges
from kvmha.record import Record
from kvmha.tools.qemu import qemu_block, qemu_img
from kvmha.tools.qemu.qemu_block import BlockAccess

OnProgress = Callable[[int, int], object]
"""Gets the bytes that are done, and the bytes in all."""

TIMEOUT_S = 7 * 86_400.0
SLICE_TIMEOUT_S = 3600.0

SLICE = 1 << 30
"""Bytes that one run of qemu-img copies where a copy can be continued; it continues at the start of one."""

SHORTEST_GAP = 64 << 20
"""Bytes of zeros that are read about as fast as qemu-img is started again."""


class DiskImage(Record):
    """A disk as qemu-img opens it on a node: a file, a device, or a URI."""

    path: str
    image_format: str
    launcher: tuple[str, ...] = ()
    """What stands before the command, where a server refuses the disk to root."""


class Piece(Record):
    """A part of a disk that lies in one file."""

    start: int
    size: int
    options: Mapping[str, Any]


def _ignore_progress(_done: int, _total: int) -> None:
    pass


def copy_disk(
    host: Host,
    source: DiskImage | BlockAccess,
    target: DiskImage | BlockAccess,
    size: int,
    *,
    on_progress: OnProgress = _ignore_progress,
    bandwidth_mib_s: int = 0,
    is_empty: bool = True,
    is_shared: bool = False,
    remote: Callable[..., tuple[str, ...]] | None = None,
    timeout: float = TIMEOUT_S,
) -> None:
    """Copy a disk of ``size`` bytes into one that is as large or larger. Raises CommandError.

    A target that is not empty gets zeros where the source has nothing. A source that a guest has open is refused,
    unless it ``is_shared``: then a guest can also start meanwhile, and the caller has to notice that. ``remote`` turns
    a command into one for the other node on which both disks are.
    """
    # What another node has written may not be in this one's cache.
    is_cached = not source.launcher and not (isinstance(source, BlockAccess) and source.is_device)
    options = qemu_img.copy_options(bandwidth_mib_s, is_empty=is_empty, is_shared=is_shared, is_cached=is_cached)
    (*secrets, source_name) = _arguments(source)
    (*target_secrets, target_name) = _arguments(target)
    formats = ("-f", _format(source), "-O", _format(target))
    copy = (*qemu_img.COPY, *options, *formats, *secrets, *target_secrets, source_name, target_name)
    launcher = source.launcher or target.launcher
    argv = remote(*launcher, *copy) if remote else (*launcher, *ending_with_us(), *copy)

    def note_output(output: bytes) -> None:
        if part := qemu_img.parse_progress(output):
            on_progress(int(size * part), size)

    done = host.run(*argv, timeout=timeout, ok=None, on_output=note_output)
    if done.rc:
        raise CommandFailed(done.replace(argv=copy, out="", err=qemu_img.parse_error(done.err)))


def copy_parts(
    host: Host,
    source: BlockAccess,
    target: DiskImage,
    parts: Iterable[tuple[int, int]],
    *,
    on_progress: OnProgress,
    bandwidth_mib_s: int,
    remote: Callable[..., tuple[str, ...]] | None,
) -> None:
    """Copy these parts of a shared disk into an empty file or device, as ``copy_disk`` does. Raises CommandError."""
    slices = byte_ranges.merge(parts, gap=SHORTEST_GAP)
    total = byte_ranges.count_bytes(slices)
    into = {"driver": target.image_format, "file": {"filename": target.path}}
    done = 0
    for start, size in slices:

        def note_progress(copied: int, _size: int, done: int = done) -> None:
            on_progress(done + copied, total)

        copy_disk(
            host,
            source.replace(options=qemu_block.format_slice(source.options, start, size)),
            BlockAccess(options=qemu_block.format_slice(into, start, size), launcher=target.launcher),
            size,
            on_progress=note_progress,
            bandwidth_mib_s=bandwidth_mib_s,
            is_shared=True,
            remote=remote,
        )
        done += size


def copy_slices(
    host: Host,
    pieces: Sequence[Piece],
    target: BlockAccess,
    done: int,
    *,
    on_progress: OnProgress = _ignore_progress,
    bandwidth_mib_s: int = 0,
) -> Iterator[int]:
    """Copy a disk from byte ``done`` on, and yield each time from where it could be continued. Raises CommandError.

    Behind ``done`` the target has zeros, or the same data from an earlier run. What is in no piece is zeros.
    """
    total = max((piece.start + piece.size for piece in pieces), default=0)
    for piece in pieces:
        for offset in range(max(done - piece.start, 0), piece.size, SLICE):
            start = piece.start + offset
            size = min(SLICE, piece.size - offset)

            def note_progress(copied: int, _size: int, start: int = start) -> None:
                on_progress(start + copied, total)

            copy_disk(
                host,
                BlockAccess(options=qemu_block.format_slice(piece.options, offset, size)),
                target.replace(options=qemu_block.format_slice(target.options, start, size)),
                size,
                on_progress=note_progress,
                bandwidth_mib_s=bandwidth_mib_s,
                timeout=SLICE_TIMEOUT_S,
            )
            yield start + size


def _arguments(disk: DiskImage | BlockAccess) -> tuple[str, ...]:
    return disk.arguments() if isinstance(disk, BlockAccess) else (disk.path,)


def _format(disk: DiskImage | BlockAccess) -> str:
    return str(disk.options["driver"]) if isinstance(disk, BlockAccess) else disk.image_format
