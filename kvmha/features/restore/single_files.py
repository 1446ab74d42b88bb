"""Single files out of a backup.

Invariant: a guest decides what is in its file systems, and nothing of it is written outside of the folder that is
named, or becomes a device or a program with somebody's rights. No other user can read a copy.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from typing import IO

from kvmha.actions.backup_store.catalog import NOT_WHOLE, is_whole
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.actions.command_frame.frame import operate
from kvmha.errors import UserError, cannot_write, no_such
from kvmha.features.restore.restore_folder import refuse_unwritable_folder
from kvmha.host import Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.guest_images import guestfs
from kvmha.tools.guest_images.guestfs import Entry, GuestFiles
from kvmha.tools.restic import Restic

PERMISSIONS = 0o777
"""The bits of a mode that are kept."""


class Copied(Record):
    """What was copied out."""

    path: str
    files: int
    size: int
    left_out: int = 0
    """Devices, sockets, and what has a name that leads elsewhere."""


def parse_path(text: str) -> str:
    """Return a path of the guest, also one of Windows's drive C, with slashes. Raises UserError."""
    path = text[2:].replace("\\", "/") if text[:3].lower() in ("c:\\", "c:/") else text
    if not path.startswith("/"):
        raise UserError(f"not an absolute path: {text or 'nothing'} (expected one such as /etc/nginx or 'C:\\Users')")
    return "/" + os.path.normpath(path).lstrip("/")


@contextlib.contextmanager
def opened_backup(
    host: Host, restic: Restic, backup: Backup, device: str, read_key: Callable[[str], str]
) -> Iterator[tuple[GuestFiles, str]]:
    """Give a backup's files as its guest saw them, or those of one device; and what they are. Raises UserError."""
    with launched_backup(host, restic, backup) as files:
        files.unlock(read_key)
        yield files, (not device and files.mount_system()) or _mount_one(files, backup.guest, device)


@contextlib.contextmanager
def launched_backup(host: Host, restic: Restic, backup: Backup) -> Iterator[GuestFiles]:
    """Give a backup's disks in an appliance, with nothing mounted. Raises UserError, CommandError."""
    guestfs.import_binding()
    stored = restic.list_files(backup.id)
    if not is_whole(backup, stored):
        raise UserError(about(backup.guest, f"backup {backup.id} {NOT_WHOLE} (choose another one)"))
    with tempfile.TemporaryDirectory(prefix="kvmha-files-", dir="/run") as folder:
        sockets = {target: f"{folder}/{target}" for target in sorted(backup.disks)}
        with served_disks(host, restic, backup, stored, sockets), guestfs.opened(list(sockets.values())) as files:
            yield files


def _mount_one(files: GuestFiles, guest: str, device: str) -> str:
    kinds = files.list_file_systems()
    if device and device not in kinds:
        raise no_such("file system", device, sorted(kinds), option="--from")
    if not device and len(kinds) != 1:
        found = ", ".join(f"{name} ({kind})" for name, kind in sorted(kinds.items()))
        raise UserError(
            about(
                guest,
                f"found no operating system in the backup, or several (choose a file system with --from: "
                f"{found or 'no file system'})",
            )
        )
    device = device or next(iter(kinds))
    files.mount(device)
    return f"{kinds[device]} on {device}"


def choose_destination(folder: str, guest: str, path: str) -> str:
    """Return where in a folder a path of a guest is copied to. Raises UserError if that exists."""
    destination = os.path.join(folder, os.path.basename(path) or guest)
    if os.path.lexists(destination):
        raise UserError(about(destination, "exists already (name another folder with --to)"))
    return destination


def copy_files(host: Host, guest: str, files: GuestFiles, path: str, destination: str, *, is_dry_run: bool) -> Copied:
    """Be the command that does ``copy_out``; a dry run copies no file. Raises UserError, CommandError."""
    with operate(host, "backup files", remedy="run it again", is_dry_run=is_dry_run) as operation:
        operation.name_guests(guest)
        parent = os.path.dirname(os.path.abspath(destination))
        while not os.path.lexists(parent):
            parent = os.path.dirname(parent)
        refuse_unwritable_folder(parent, destination)
        if not files.is_folder(path):
            describe_file(files, path)
        if not operation.proceed(by_transaction=True):
            return Copied(path=destination, files=0, size=0)
        return copy_out(files, path, destination)


def describe_file(files: GuestFiles, path: str) -> Entry:
    """Return a regular file. Raises UserError for anything else."""
    entry = files.describe(path)
    if not entry.mode.startswith("-"):
        raise UserError(about(path, "neither a file nor a folder"))
    return entry


def copy_out(files: GuestFiles, path: str, destination: str) -> Copied:
    """Copy a file or folder of the guest to a path that is not there; it is there only once it is whole."""
    parent = os.path.dirname(destination) or "."
    try:
        os.makedirs(parent, mode=0o700, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".kvmha-", dir=parent) as folder:
            if files.is_folder(path):
                with files.open_folder(path) as archive:
                    copied = extract(archive, f"{folder}/copy")
            else:
                entry = describe_file(files, path)
                mode = int("".join("0" if letter in "-ST" else "1" for letter in entry.mode[1:]), 2)
                with files.open_file(path) as content:
                    # In the guest its folder may have kept others from it.
                    _write(content, f"{folder}/copy", mode & stat.S_IRWXU, entry.changed_at)
                copied = Copied(path="", files=1, size=entry.size)
            os.rename(f"{folder}/copy", destination)
    except OSError as error:
        raise cannot_write(destination, error) from None
    except tarfile.TarError as error:
        raise guestfs.GuestFilesError(f"cannot read {path}: {error}") from None
    return copied.replace(path=destination)


def extract(archive: IO[bytes], folder: str) -> Copied:
    """Write the files, folders and links of an archive to a new folder that only its owner can enter."""
    os.mkdir(folder, 0o700)
    links: dict[str, str] = {}
    count = size = left_out = 0
    with tarfile.open(fileobj=archive, mode="r|") as members:
        for member in members:
            path = _place(folder, member.name)
            source = _place(folder, member.linkname)
            if path == folder:
                continue
            if not path or not (member.isdir() or member.isfile() or member.issym() or (member.islnk() and source)):
                left_out += 1
                continue
            os.makedirs(path if member.isdir() else os.path.dirname(path), exist_ok=True)
            if member.isdir():
                os.chmod(path, member.mode & PERMISSIONS | 0o700)
            elif member.issym() or (member.islnk() and source in links):
                # Last of all, so that nothing is written through one.
                links[path] = member.linkname if member.issym() else links[source]
            elif member.islnk() and not os.path.isfile(source):
                left_out += 1
            elif member.islnk():
                os.link(source, path)
                count += 1
            else:
                content = members.extractfile(member)
                assert content is not None
                _write(content, path, member.mode, member.mtime)
                count += 1
                size += member.size
    # Their folders are all there, so a link cannot take the place of one.
    for path, target in links.items():
        os.symlink(target, path)
    return Copied(path=folder, files=count + len(links), size=size, left_out=left_out)


def _place(folder: str, name: str) -> str:
    """Return where a name of an archive belongs; empty for one that leads out of the folder."""
    parts = [part for part in name.split("/") if part not in ("", ".")]
    return "" if ".." in parts or name.startswith("/") else "/".join((folder, *parts))


def _write(content: IO[bytes], path: str, mode: int, changed_at: float) -> None:
    with open(path, "xb") as file:
        shutil.copyfileobj(content, file, 1 << 20)
    os.chmod(path, mode & PERMISSIONS)
    os.utime(path, (changed_at, changed_at))
