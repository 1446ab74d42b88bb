"""The disks of a backup at sockets of NBD, read from the repository as they are needed; writes are thrown away."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from kvmha.actions.backup_store.catalog import find_pieces
from kvmha.policy.disk_pieces import piece_path, piece_size
from kvmha.tools.nbd import nbdkit

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from kvmha.host import Host
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic, StoredFile

MOUNT_FOLDER = "/run/kvmha/repository"
"""Where the repository is mounted; whoever is not in its namespace sees an empty folder."""


@contextlib.contextmanager
def served_disks(
    host: Host,
    restic: Restic,
    backup: Backup,
    files: Mapping[str, StoredFile],
    sockets: Mapping[str, str],
    *,
    owner: int = 0,
    has_labels: bool = False,
    has_lock: bool = True,
) -> Iterator[Callable[[], None]]:
    """Serve disks at these sockets, by target, to a user; the caller removes their folder. Raises CommandError.

    Without a lock, a removal of old backups may move the data. The call that is given makes them readable again.
    """
    made_as = backup.made_as or backup.guest
    os.makedirs(MOUNT_FOLDER, mode=0o700, exist_ok=True)
    with contextlib.ExitStack() as stack:
        launcher = stack.enter_context(restic.mounted(MOUNT_FOLDER, host=made_as, has_lock=has_lock))
        for target, socket in sockets.items():
            paths = list(_list_parts(backup, files, target, os.path.dirname(socket)))
            folder = f"{MOUNT_FOLDER}/ids/{backup.id}"
            stack.enter_context(
                nbdkit.serve_files(host, folder, paths, socket, launcher=launcher, owner=owner, has_labels=has_labels)
            )

        def remount() -> None:
            stack.enter_context(restic.mounted(MOUNT_FOLDER, host=made_as, has_lock=has_lock, over=launcher))

        yield remount


def _list_parts(backup: Backup, files: Mapping[str, StoredFile], target: str, folder: str) -> Iterator[str]:
    """Yield the files that are a disk, one after the other: its pieces, and one empty file for each gap."""
    size = piece_size(backup.disks[target])
    end = 0
    for index in (*sorted(find_pieces(files, target)), None):
        start = backup.disks[target] if index is None else index * size
        if start > end:
            with open(f"{folder}/zeros-{start - end}", "wb") as gap:
                gap.truncate(start - end)
            yield gap.name
        if index is not None:
            yield piece_path(target, index)
        end = start + size
