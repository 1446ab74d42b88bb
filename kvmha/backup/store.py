"""Pictures of guests into the repository, and what is there.

Invariant: each backup is complete in itself; the one before only saves reading.
"""

from __future__ import annotations

import contextlib

from kvmha import system_log
from kvmha.backup.disk_pieces import mounted_pieces
from kvmha.backup.zero_parts import find_zero_parts
from kvmha.policy.disk_pieces import count_pieces, piece_path, stamp_pieces
from kvmha.record import Record
from kvmha.tools.restic import QUERY_LIMIT, RepositoryLockedError, ResticError, Snapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from kvmha.backup.picture import GuestPicture
    from kvmha.host import Host
    from kvmha.tools.restic import Restic, StoredFile

FORMAT = "kvmha-1"
"""The tag of our snapshots, with the version of how a guest is laid out in them."""

FROZEN = "frozen"
UUID, CHECKPOINT, DISK = "uuid=", "checkpoint=", "disk="
"""What other tags begin with. That of a disk has its target and its bytes: ``disk=vda=1073741824``."""


class Backup(Record):
    """One backup of a guest."""

    id: str
    guest: str
    uuid: str
    at: float
    """When it was begun, as seconds since the epoch."""
    is_frozen: bool
    """The guest agent held the file systems still; otherwise it is like a disk after a power cut."""
    checkpoint: str
    disks: dict[str, int]
    """Bytes by target."""


class BackupCost(Record):
    """What it took to make a backup."""

    bytes_read: int
    bytes_stored: int
    seconds: float


def find_backups(restic: Restic, guest: str = "", *, timeout: float = QUERY_LIMIT) -> tuple[Backup, ...]:
    """Return the backups of a guest, or of all, the oldest first. Raises ResticError."""
    return tuple(_parse_backup(snapshot) for snapshot in restic.snapshots(host=guest, tag=FORMAT, timeout=timeout))


def _parse_backup(snapshot: Snapshot) -> Backup:
    def value(prefix: str) -> str:
        return next((tag[len(prefix) :] for tag in snapshot.tags if tag.startswith(prefix)), "")

    disks = [tag[len(DISK) :].partition("=") for tag in snapshot.tags if tag.startswith(DISK)]
    return Backup(
        id=snapshot.id,
        guest=snapshot.host,
        uuid=value(UUID),
        at=snapshot.at,
        is_frozen=FROZEN in snapshot.tags,
        checkpoint=value(CHECKPOINT),
        disks={target: int(size) for target, _, size in disks},
    )


def _format_tags(picture: GuestPicture) -> tuple[str, ...]:
    return (
        FORMAT,
        *((FROZEN,) if picture.frozen else ()),
        UUID + picture.uuid,
        *((CHECKPOINT + picture.checkpoint,) if picture.checkpoint else ()),
        *(f"{DISK}{disk.target}={disk.size}" for disk in picture.disks),
    )


def store_picture(
    host: Host, restic: Restic, picture: GuestPicture, *, watch: Callable[[], object] = lambda: None
) -> tuple[Backup, BackupCost]:
    """Store a picture as a backup that is complete in itself; read only what may have changed since the one before.

    ``watch`` is called several times a second; what it raises ends the backup at once. Whatever fails, no part of a
    backup is left. Raises CommandError.
    """
    begun, at, tags = host.now(), host.wall_clock(), _format_tags(picture)
    _repair_index(restic, watch)
    base, files = _find_base(restic, picture)
    now = max([int(at), *(file.changed_at + 1 for file in files.values())])
    stamps = {}
    for disk in picture.disks:
        paths = ((index, files.get(f"/{piece_path(disk.target, index)}")) for index in range(count_pieces(disk.size)))
        stamps[disk.target] = stamp_pieces(
            disk.size,
            changed=disk.changed if base == picture.base else None,
            zeros=disk.zeros or find_zero_parts(disk.source, disk.size),
            before={index: (file.size, file.changed_at) for index, file in paths if file},
            now=now,
        )
    with mounted_pieces(host, picture, stamps, now) as pieces:

        def check() -> None:
            pieces.check()
            watch()

        try:
            result = restic.back_up(
                pieces.folder, host=picture.guest, tags=tags, parent=base, launcher=pieces.launcher, watch=check
            )
        except ResticError:
            # What restic could not read has its reason there.
            pieces.check()
            raise
    backup = _parse_backup(Snapshot(id=result.id, at=at, host=picture.guest, tags=tags))
    cost = BackupCost(bytes_read=pieces.bytes_read, bytes_stored=result.bytes_stored, seconds=host.now() - begun)
    return backup, cost


def _repair_index(restic: Restic, watch: Callable[[], object] = lambda: None) -> None:
    """Take out of the index what the server has lost. Raises ResticError.

    restic would go by its cache, and not store that data again: each later backup would succeed, and lack it.
    """
    if restic.can_lose_writes and restic.is_index_damaged(watch=watch):
        restic.rebuild_index(watch=watch)
        text = f"{restic.repository}: has lost files, as by a power cut; its index was rebuilt (run restic check)"
        system_log.write("kvmha", text, priority=system_log.WARNING, fields={"EVENT": "backup"})


def _find_base(restic: Restic, picture: GuestPicture) -> tuple[str, Mapping[str, StoredFile]]:
    """Return the id and the files of the backup before, or nothing for the first one.

    One that lacks a piece is removed, unless others work on the repository: a run died, and its restic went on.
    """
    for backup in reversed(find_backups(restic, picture.guest)):
        if picture.base not in (None, backup.id):
            continue
        try:
            files = restic.list_files(backup.id)
        except ResticError:
            # The server may have lost its list of files. A base only saves reading.
            break
        if is_whole(backup, files):
            return backup.id, files
        with contextlib.suppress(RepositoryLockedError):
            restic.forget(backup.id)
    return "", {}


def is_whole(backup: Backup, files: Mapping[str, StoredFile]) -> bool:
    """Tell whether a backup has all pieces of all its disks."""
    return all(
        sum(file.size for path, file in files.items() if path.startswith(f"/{target}/")) == size
        for target, size in backup.disks.items()
    )


def copy_offsite(restic: Restic, offsite: Restic) -> None:
    """Copy the backups that the second repository does not have yet. Raises ResticError."""
    for repository in (restic, offsite):
        _repair_index(repository)
    offsite.copy_from(restic, tag=FORMAT)


def forget_old(restic: Restic, guest: str, keep: Mapping[str, int]) -> tuple[str, ...]:
    """Remove the backups of a guest that are not to be kept, never the last one; return their ids."""
    return restic.forget_old(host=guest, tag=FORMAT, keep=keep)
