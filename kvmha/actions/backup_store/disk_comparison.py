"""Compare a disk with a backup, or with zeros. The disk is only read, and only up to the first difference."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable, Iterator

from kvmha.actions.backup_store.catalog import NOT_WHOLE, find_pieces, is_whole
from kvmha.actions.backup_store.stored_disks import list_rest
from kvmha.actions.backup_store.stored_pieces import STEP, PieceReader
from kvmha.actions.command_frame.progress import Say, say_nothing
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.disk_pieces import count_pieces
from kvmha.policy.backups.stored_backups import Backup
from kvmha.remedy import about, advise
from kvmha.storage import layers, thin_blocks
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Restic


class _DifferenceError(Exception):
    """Ends the reading."""


def is_same_disk(
    host: Host,
    restic: Restic,
    backup: Backup,
    target: str,
    disk: Disk,
    *,
    pieces: Collection[int] | None = None,
    say: Say = say_nothing,
) -> bool:
    """Tell whether a disk has these pieces of a backup, or all, and no other data. Raises UserError, CommandError."""
    files = restic.list_files(backup.id)
    size = backup.disks[target]
    if not is_whole(backup, files):
        raise UserError(about(backup.guest, f"backup {backup.id} {NOT_WHOLE}"), "run " + advise("kvmha backup verify"))
    every = set(range(count_pieces(size)))
    stored = find_pieces(files, target).keys()
    chosen = every if pieces is None else set(pieces)
    with _open(host, disk) as image:

        def compare(data: bytes, offset: int) -> None:
            if image.read(len(data), offset) != data:
                raise _DifferenceError

        if image.size < size:
            return False
        zeros = thin_blocks.find_zeros(host, disk) or image.find_zeros()
        if not _has_zeros(image, list_rest(size, stored | (every - chosen), image.size, zeros)):
            return False
        is_secret = bool(disk.image.encryption)
        reader = PieceReader(host, restic, backup, target, is_secret=is_secret, only=chosen & stored, say=say)
        try:
            reader.read(compare, "comparing")
        except _DifferenceError:
            return False
        return True


def is_empty_disk(host: Host, disk: Disk) -> bool:
    """Tell whether a disk has only zeros. Raises CommandError."""
    with _open(host, disk) as image:
        zeros = thin_blocks.find_zeros(host, disk) or image.find_zeros()
        return _has_zeros(image, byte_ranges.invert(zeros, image.size))


def query_size(host: Host, disk: Disk) -> int:
    """Return the bytes that a guest would see. Raises CommandError."""
    with _open(host, disk) as image:
        return image.size


@contextlib.contextmanager
def _open(host: Host, disk: Disk) -> Iterator[qemu_nbd.OpenImage]:
    with layers.reach(host, disk, write=False) as access, qemu_nbd.serve_image(host, access) as (uri, _size):
        image = qemu_nbd.OpenImage(uri)
        yield image
        image.disconnect()


def _has_zeros(image: qemu_nbd.OpenImage, parts: Iterable[tuple[int, int]]) -> bool:
    steps = (
        (min(STEP, start + length - at), at) for start, length in parts for at in range(start, start + length, STEP)
    )
    return all(image.read(size, offset) == bytes(size) for size, offset in steps)
