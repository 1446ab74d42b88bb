"""A backup as files in a new folder: an image for each disk, and the guest's definition."""

from __future__ import annotations

import errno
import functools
import os
import shutil
from collections.abc import Mapping, Sequence
from typing import BinaryIO

from kvmha.actions.backup_store.stored_guest import LIVE_DEFINITION, list_encrypted
from kvmha.actions.backup_store.stored_pieces import PieceReader, read_files, refuse_unreadable
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.pools import encryption
from kvmha.errors import UserError, cannot_write
from kvmha.host import CommandError, Host
from kvmha.host.interruption import Undisturbed
from kvmha.policy.backups.stored_backups import Backup
from kvmha.remedy import about
from kvmha.tools.restic import Restic

UNFINISHED = ".unfinished"
"""What the name of an image ends in until it is whole: after a power cut nobody takes it for the disk."""

HOLE = bytes(256 << 10)

RESERVE = 1 << 30
"""Bytes that stay free, or a twentieth of a small file system: it may be the one that the node runs from."""


def restore_to_folder(
    host: Host,
    restic: Restic,
    backup: Backup,
    targets: Sequence[str],
    folder: str,
    say: Say,
    *,
    allows_plain: bool,
    is_dry_run: bool,
) -> tuple[str, ...]:
    """Write disks of a backup, and its files, to a folder that is made for them; return the paths of the images.

    Whatever ends it before, the folder is removed. Raises UserError, CommandError.
    """
    images = tuple(f"{folder}/{target}.img" for target in targets)
    parent = os.path.dirname(folder) or "."
    details = f"{backup.id} to a folder"
    remedy = "remove its folder, and run it again"
    with operate(host, "backup restore", details=details, remedy=remedy, is_dry_run=is_dry_run) as operation:
        operation.name_guests(backup.guest)
        if os.path.lexists(folder):
            raise _exists_error(folder)
        refuse_unwritable_folder(parent, folder)
        files = read_files(restic, backup)
        if not allows_plain:
            _refuse_unencrypted(host, backup.guest, files, targets, parent)
        if is_dry_run:
            # A real run checks the pieces as they come, and then leaves nothing.
            refuse_unreadable(host, restic, backup, targets)
        _check_room(backup.guest, parent, folder)
        # A failure leaves nothing, so the frame need not know of the folder.
        if operation.proceed(by_transaction=True):
            _write_folder(host, restic, backup, dict(zip(targets, images)), files, folder, say)
    return images


def _refuse_unencrypted(
    host: Host, guest: str, files: Mapping[str, bytes], targets: Sequence[str], parent: str
) -> None:
    definition = files.get(LIVE_DEFINITION, b"").decode(errors="replace")
    # Whatever else a definition holds, this is the last way to the disks.
    encrypted = list_encrypted(definition, targets) if "<encryption" in definition else ()
    if encrypted and (place := encryption.find_unencrypted_here(host, [parent])):
        raise UserError(about(guest, encryption.format_refusal(encrypted, place, "--unencrypted")))


def _write_folder(
    host: Host,
    restic: Restic,
    backup: Backup,
    images: Mapping[str, str],
    files: Mapping[str, bytes],
    folder: str,
    say: Say,
) -> None:
    try:
        os.mkdir(folder)
    except FileExistsError:
        raise _exists_error(folder) from None
    except OSError as error:
        raise cannot_write(folder, error) from None
    written: list[str] = []
    try:
        check = functools.partial(_check_room, backup.guest, folder, folder)
        for target, path in images.items():
            reader = PieceReader(host, restic, backup, target, watch=check, say=say)
            with _create(path + UNFINISHED, written) as file:
                file.truncate(backup.disks[target])
                reader.read(functools.partial(_write_sparse, file))
                file.flush()
                os.fsync(file.fileno())
            os.rename(path + UNFINISHED, path)
            written.append(path)
        for name, content in files.items():
            with _create(f"{folder}/{name}", written) as file:
                file.write(content)
    except BaseException as error:
        with Undisturbed():
            for path in written:
                host.remove(path)
            os.rmdir(folder)
        if isinstance(error, OSError):
            raise cannot_write(folder, error) from None
        raise


def refuse_unwritable_folder(folder: str, subject: str) -> None:
    """Raise UserError about ``subject`` if nothing can be made in a folder."""
    try:
        is_read_only = os.statvfs(f"{folder}/.").f_flag & os.ST_RDONLY
    except OSError as error:
        raise cannot_write(subject, error) from None
    if not os.access(folder, os.W_OK | os.X_OK):
        number = errno.EROFS if is_read_only else errno.EACCES
        raise cannot_write(subject, OSError(number, os.strerror(number)))


def _exists_error(folder: str) -> UserError:
    return UserError(about(folder, "exists already (name a new folder)"))


def _write_sparse(file: BinaryIO, data: bytes, offset: int) -> None:
    """Write to a new file; zeros stay holes."""
    for at in range(0, len(data), len(HOLE)):
        if not data.startswith(HOLE[: len(data) - at], at):
            file.seek(offset + at)
            file.write(memoryview(data)[at : at + len(HOLE)])
    # That has the kernel write it out while the rest comes.
    os.posix_fadvise(file.fileno(), offset, len(data), os.POSIX_FADV_DONTNEED)


def _check_room(guest: str, place: str, folder: str) -> None:
    """Raise CommandError before the file system of a folder, which ``place`` is in, is full."""
    usage = shutil.disk_usage(place)
    if usage.free < min(RESERVE, usage.total // 20):
        raise CommandError((f"{guest}:",), f"not restored: only {usage.free >> 20} MiB are free in {folder}")


def _create(path: str, written: list[str]) -> BinaryIO:
    """Return a new file that only its owner can read: it has what the guest has."""
    file = open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600))  # noqa: SIM115
    written.append(path)
    return file
