"""The pieces of a disk out of the repository, in large batches: restic fetches each pack of a batch once.

A batch lies in a folder of this machine for a moment. While one is written to the disk, restic fetches the next.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from kvmha.actions.backup_store.catalog import NOT_WHOLE, find_pieces, is_whole
from kvmha.actions.command_frame.progress import Progress, Say, say_nothing
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.backups.disk_pieces import piece_index, piece_path, piece_size
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_count
from kvmha.remedy import about
from kvmha.tools.restic import Restic, ResticError, StoredFile

ON_DISK = "/var/tmp"
IN_MEMORY = "/dev/shm"

LARGEST = {ON_DISK: 4 << 30, IN_MEMORY: 128 << 20}
"""Bytes of a batch, unless one piece has more. Two of them take at most half of what is free."""

SCRATCH = "kvmha-restore-pieces-"

STEP = 4 << 20
"""Bytes that are handed on at a time."""


def read_files(restic: Restic, backup: Backup) -> dict[str, bytes]:
    """Return what is kept beside the disks, by name, such as domain.xml. Raises ResticError."""
    with tempfile.TemporaryDirectory(prefix="kvmha-restore-") as folder:
        restic.restore(backup.id, folder, without=[f"/{target}" for target in backup.disks])
        # A link would be read from this host.
        paths = (path for path in Path(folder).iterdir() if stat.S_ISREG(path.lstat().st_mode))
        return {path.name: path.read_bytes() for path in paths}


def refuse_unreadable(
    host: Host, restic: Restic, backup: Backup, targets: Collection[str], secret: Collection[str] = ()
) -> None:
    """Raise the UserError that a ``PieceReader`` of one of these disks would, without reading it; ResticError."""
    for target in targets:
        PieceReader(host, restic, backup, target, is_secret=target in secret).count_batch()
    _list_whole(restic, backup)


def _list_whole(restic: Restic, backup: Backup) -> dict[str, StoredFile]:
    """Return the files of a backup. Raises UserError if it lacks a piece."""
    files = restic.list_files(backup.id)
    if not is_whole(backup, files):
        raise UserError(about(backup.guest, f"backup {backup.id} {NOT_WHOLE} (choose another one)"))
    return files


class PieceReader:
    """Reads one disk of a backup."""

    def __init__(
        self,
        host: Host,
        restic: Restic,
        backup: Backup,
        target: str,
        *,
        is_secret: bool = False,
        only: Collection[int] | None = None,
        watch: Callable[[], object] = lambda: None,
        say: Say = say_nothing,
    ) -> None:
        """What ``is_secret`` is kept in memory, and not on a disk of this machine. ``only`` are the pieces to read."""
        if target not in backup.disks:
            raise UserError(about(backup.guest, f"no disk {target} in this backup (disks: {', '.join(backup.disks)})"))
        self._host = host
        self._restic = restic
        self._backup = backup
        self._target = target
        self._watch = watch
        self._say = say
        self._size = piece_size(backup.disks[target])
        self._place = IN_MEMORY if is_secret else os.environ.get("TMPDIR") or ON_DISK
        self._only = only
        self._least_free = 0
        self._waiting: list[Path] = []
        self.found: set[int] = set()
        """The pieces that were read; once all were, the others are zeros."""

    def read(self, write: Callable[[bytes, int], object], what: str = "restoring") -> None:
        """Call ``write`` with each part of the disk that the backup has, and its offset.

        Raises UserError before the first call, ResticError at any time.
        """
        batches, total = self._plan_batches()
        progress = Progress(self._host, self._say, f"{self._backup.guest}: {what} {self._target}", total)
        drain = functools.partial(self._drain, write, progress)
        with _scratch_folder(self._place) as folder:
            for batch in batches or (None,):
                self._waiting = self._fetch(batch, Path(folder), drain)
            drain()

    def count_batch(self) -> int:
        """Return the pieces that a batch has room for. Raises UserError if there is room for none."""
        free = shutil.disk_usage(self._place).free
        largest = max(LARGEST.get(self._place, LARGEST[ON_DISK]), self._size)
        count = min(largest, free // 4) // self._size
        if not count:
            raise UserError(
                about(self._place, f"{free >> 20} MiB are free (a restore needs {4 * self._size >> 20} MiB)")
            )
        return count

    def _plan_batches(self) -> tuple[list[list[int]], int]:
        """Return the pieces of each batch, and the bytes of all; no batches if one has room for the whole disk."""
        backup = self._backup
        free = shutil.disk_usage(self._place).free
        count = self.count_batch()
        if self._only is not None:
            # Such a backup may be another site's, with files of any size.
            pieces = sorted(self._only)
            self._least_free = min(free // 8, LARGEST[IN_MEMORY])
        elif self._target in backup.data and backup.data[self._target] <= count * self._size:
            return [], backup.data[self._target]
        else:
            pieces = sorted(find_pieces(_list_whole(self._restic, backup), self._target))
        return [pieces[at : at + count] for at in range(0, len(pieces) or 1, count)], len(pieces) * self._size

    def _fetch(self, batch: list[int] | None, folder: Path, drain: Callable[[], None]) -> list[Path]:
        """Return the files of a batch, or of the whole disk; those of the batch before are written meanwhile."""
        backup = self._backup
        target = self._target
        if batch is None:
            others = [f"/{other}" for other in backup.disks if other != target]
            self._restic.restore(backup.id, str(folder), without=others, watch=drain)
            paths = sorted(folder.glob(f"{target}/*/*"))
            if sum(path.stat().st_size for path in paths) != backup.data[target]:
                raise UserError(about(backup.guest, f"backup {backup.id} {NOT_WHOLE} (choose another one)"))
            return paths
        names = [piece_path(target, index) for index in batch]
        if names:
            self._restic.restore(backup.id, str(folder), only=[f"/{name}" for name in names], watch=drain)
        drain()
        missing = [name for name in names if not (folder / name).exists()]
        if missing:
            raise ResticError(
                f"backup {backup.id} is incomplete: {target} lacks {format_count(len(missing), 'part')} of its data"
            )
        return [folder / name for name in names]

    def _drain(self, write: Callable[[bytes, int], object], progress: Progress) -> None:
        self._watch()
        if shutil.disk_usage(self._place).free < self._least_free:
            raise ResticError(f"{self._place}: is full")
        waiting = self._waiting
        self._waiting = []
        for path in waiting:
            index = piece_index("/".join(path.parts[-3:]))
            status = path.lstat()
            size = min(self._size, self._backup.disks[self._target] - index * self._size)
            if not stat.S_ISREG(status.st_mode) or status.st_size != size:
                raise ResticError(
                    f"backup {self._backup.id} is damaged: part {index} of {self._target} is not a file of the "
                    "expected size"
                )
            for number, data in enumerate(_read_steps(path)):
                write(data, index * self._size + number * STEP)
                progress.add(len(data))
            path.unlink()
            self.found.add(index)
            self._watch()


@contextlib.contextmanager
def _scratch_folder(place: str) -> Iterator[str]:
    """Give a new folder, after removing those of runs that were killed: one that lives has a lock on its own."""
    for old in Path(place).glob(f"{SCRATCH}*"):
        with contextlib.suppress(OSError), _locked(str(old)):
            # An empty one may be about to be locked.
            if old.lstat().st_uid == os.geteuid() and any(old.iterdir()):
                shutil.rmtree(old)
    with tempfile.TemporaryDirectory(prefix=SCRATCH, dir=place) as folder, _locked(folder, wait=True):
        yield folder


@contextlib.contextmanager
def _locked(folder: str, *, wait: bool = False) -> Iterator[None]:
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        yield
    finally:
        os.close(fd)


def _read_steps(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(lambda: file.read(STEP), b"")
