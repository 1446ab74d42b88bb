"""The disks of a view as files of a few MiB, which only restic sees.

They are mounted in a mount namespace of their own. It vanishes with its last process, so nothing stays mounted, and no
other program can hang on it.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import sys
from collections.abc import Iterator, Mapping

from kvmha.actions.guest_data.guest_view import GuestView
from kvmha.host import CommandError, Host, ending_with_us
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.disk_pieces import SECOND, piece_path, piece_sizes
from kvmha.store.files import DISK_PIECES
from kvmha.tools.nbd import nbd_export

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "piece_file_system.py")

MOUNT_LIMIT = 60.0


class PiecesError(CommandError):
    """The pieces cannot be shown, or the disk below them cannot be read."""

    def __init__(self, message: str) -> None:
        super().__init__(("cannot read the disks:",), message)


class MountedPieces:
    """The mounted pieces, and what their file system tells."""

    def __init__(self, host: Host, pid: int, fd: int) -> None:
        self._host = host
        self._pid = pid
        self._fd = fd
        self._rest = b""
        self._last = ""
        self.folder = DISK_PIECES.path
        self.launcher = ("nsenter", f"--mount=/proc/{pid}/ns/mnt", "--")
        """Starts a command that sees them."""
        self.bytes_read = 0
        """Bytes that were read of the disks so far."""

    def wait_for_mount(self) -> None:
        """Return once they are mounted. Raises PiecesError."""
        deadline = self._host.now() + MOUNT_LIMIT
        while "mounted" not in self._read_lines(0.25):
            if self._host.now() > deadline:
                raise PiecesError(f"the FUSE file system for the backup was not mounted within {MOUNT_LIMIT:g} s")

    def check(self) -> None:
        """Take note of what was read. Raises PiecesError if something cannot be."""
        self._read_lines(0.0)

    def end(self) -> None:
        """End the file system, and with it all that waits for it."""
        with contextlib.suppress(PiecesError):
            self.check()
        self._host.end(self._pid)

    def _read_lines(self, wait_s: float) -> list[str]:
        lines: list[str] = []
        poll = select.poll()
        poll.register(self._fd, select.POLLIN)
        while poll.poll(wait_s * 1000):
            chunk = os.read(self._fd, 1 << 16)
            *whole, self._rest = (self._rest + chunk).split(b"\n")
            for line in whole:
                text = line.decode("utf-8", "replace")
                lines.append(text)
                self._last = text
                word, _, value = text.partition(" ")
                if word == "read":
                    self.bytes_read = int(value)
                elif word == "error":
                    # First, or restic would stay in its last read, and nobody could end it.
                    self._host.end(self._pid)
                    raise PiecesError(value)
            if not chunk:
                raise PiecesError(
                    f"the file system of the backup's data has stopped{f' ({self._last})' if self._last else ''}"
                )
            wait_s = 0.0
        return lines


@contextlib.contextmanager
def mounted_pieces(
    host: Host, view: GuestView, stamps: Mapping[str, Mapping[int, int]], now: int
) -> Iterator[MountedPieces]:
    """Show the disks of a view as pieces, those that have time stamps, and its files beside them.

    Raises PiecesError, CommandError.
    """
    os.makedirs(DISK_PIECES.path, mode=0o700, exist_ok=True)
    argv = ("unshare", "--mount", "--propagation", "slave", "--", sys.executable, "-I", PROGRAM)
    order = _format_order(view, stamps, now)
    pid, fd = host.start_streaming(*ending_with_us(), *argv, given=order)
    pieces = MountedPieces(host, pid, fd)
    try:
        pieces.wait_for_mount()
        yield pieces
    finally:
        pieces.end()
        os.close(fd)


def _format_order(view: GuestView, stamps: Mapping[str, Mapping[int, int]], now: int) -> str:
    """Return what the file system is told: which file is which part of which disk."""
    pieces = []
    for number, disk in enumerate(view.disks):
        sizes = piece_sizes(disk.size)
        for index, stamp in sorted(stamps[disk.target].items()):
            pieces.append((piece_path(disk.target, index), sizes[index], stamp, number, index * sizes[0]))
    order = {
        "folder": DISK_PIECES.path,
        "sources": [disk.source for disk in view.disks],
        "zeros": [byte_ranges.merge(disk.zeros) for disk in view.disks],
        "nbd": os.path.dirname(nbd_export.import_binding().__file__),
        "pieces": pieces,
        "files": [(name, content.hex(), now * SECOND) for name, content in sorted(view.files.items())],
    }
    return json.dumps(order)
