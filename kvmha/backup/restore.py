"""Backups back from the repository: a disk, or the files that define the guest."""

from __future__ import annotations

import json
import tarfile

from kvmha.backup.store import is_whole
from kvmha.errors import UserError
from kvmha.policy.disk_pieces import piece_path, piece_sizes
from kvmha.storage import layers
from kvmha.tools import qemu_nbd
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.restic import ResticError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from kvmha.backup.store import Backup
    from kvmha.host import Host
    from kvmha.tools.domain.disks import Disk
    from kvmha.tools.restic import Restic

LUKS_MAGIC = b"LUKS\xba\xbe"

AS_GUEST_SEES = 2
"""The version of facts.json from which on every disk is stored as its guest sees it."""

STEP = 256 << 10
"""Bytes that are compared, and written if they differ."""


def choose_backup(backups: Sequence[Backup], guest: str, at: float | None = None) -> Backup:
    """Return the last backup of a guest, or the last that had been begun at a time. Raises UserError."""
    own = [backup for backup in backups if backup.guest == guest]
    if not own:
        raise UserError(f"{guest}: no backup in the repository")
    chosen = [backup for backup in own if at is None or backup.at <= at]
    if not chosen:
        raise UserError(f"{guest}: no backup is as old as that (the first is {own[0].id})")
    return max(chosen, key=lambda backup: backup.at)


def read_files(restic: Restic, backup: Backup) -> dict[str, bytes]:
    """Return what is kept beside the disks, by name, such as domain.xml. Raises ResticError."""
    names = [path for path in restic.list_files(backup.id) if path.count("/") == 1]
    return {name.lstrip("/"): b"".join(restic.read_archive(backup.id, name)) for name in names}


def restore_disk(
    host: Host, restic: Restic, backup: Backup, target: str, into: Disk | str, *,
    watch: Callable[[], object] = lambda: None,
) -> None:  # fmt: skip
    """Write a disk of a backup into a guest's disk, or a raw file or device, that is there and is large enough.

    What is the same already is not written, so that holes stay holes, and a DRBD peer gets only the differences.
    Raises UserError before anything is written; ResticError and ImageError leave the disk half restored.
    """
    if target not in backup.disks:
        raise UserError(f"{backup.guest}: no disk {target} in this backup (disks: {', '.join(backup.disks)})")
    if not is_whole(backup, restic.list_files(backup.id)):
        raise UserError(f"{backup.guest}: backup {backup.id} lacks a part of its disks (choose another one)")
    size = backup.disks[target]
    disk = layers.plain_disk(host, into) if isinstance(into, str) else into
    with layers.reach(host, disk, write=True) as access, qemu_nbd.open_image(host, access) as image:
        if image.size < size:
            raise UserError(f"{disk.image.label}: too small: {image.size} bytes ({target} has {size})")
        offset = 0
        for data in _read_disk(restic, backup, target, watch):
            image.write_if_other(data, offset)
            offset += len(data)


def refuse_encrypted_bytes(restic: Restic, backup: Backup, targets: Sequence[str]) -> None:
    """Raise UserError for a disk of which an older kvmha has stored the encrypted bytes, and not what the guest sees.

    It did so for a raw LUKS image of a stopped guest, or on DRBD. Written through the key they would be of no use.
    """
    files = read_files(restic, backup)
    if json.loads(files.get("facts.json", b"{}")).get("version", 0) >= AS_GUEST_SEES:
        return
    for target, disk in parse_hard_disks(files.get("domain.xml", b"<domain/>").decode()).items():
        if target in targets and disk.image.encryption:
            head = b"".join(restic.read_archive(backup.id, f"/{piece_path(target, 0)}"))
            if head.startswith(LUKS_MAGIC):
                raise UserError(
                    f"{backup.guest}: backup {backup.id} has the encrypted bytes of {target}, and may lack their end "
                    "(choose one of the running guest; --as FOLDER writes them to a file); nothing was changed"
                )


def _read_disk(restic: Restic, backup: Backup, target: str, watch: Callable[[], object]) -> Iterator[bytes]:
    """Yield a disk from its first to its last byte. Raises ResticError if a piece is missing."""
    archive = _ArchiveFile(restic.read_archive(backup.id, f"/{target}", watch=watch))
    sizes = enumerate(piece_sizes(backup.disks[target]))
    try:
        with tarfile.open(fileobj=archive, mode="r|") as members:  # type: ignore[call-overload]
            for member in members:
                if not member.isfile():
                    continue
                index, size = next(sizes, (-1, 0))
                file = members.extractfile(member)
                if file is None or (member.name.lstrip("/"), member.size) != (piece_path(target, index), size):
                    raise ResticError(f"backup {backup.id}: unexpected piece {member.name}")
                while data := file.read(STEP):
                    yield data
    except tarfile.TarError as error:
        raise ResticError(f"backup {backup.id}: {target} cannot be read: {error}") from None
    missing = len(list(sizes))
    if missing:
        raise ResticError(f"backup {backup.id}: {missing} pieces of {target} are missing")


class _ArchiveFile:
    """Chunks of an archive as a file that tarfile can read."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks, self._rest = chunks, b""

    def read(self, size: int) -> bytes:
        """Return the next bytes, at most that many; none at the end."""
        data = self._rest or next(self._chunks, b"")
        self._rest = data[size:]
        return data[:size]
