"""The disks of a backup at sockets of NBD, read from the repository as they are needed; writes are thrown away.

nbdkit keeps writes in clear. For an encrypted guest it gets none: a qemu-nbd in front of it keeps them, encrypted.
"""

from __future__ import annotations

import contextlib
import functools
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping

from kvmha.actions.backup_store.catalog import find_pieces
from kvmha.actions.backup_store.stored_guest import LIVE_DEFINITION, MOST_BYTES
from kvmha.host import Host
from kvmha.policy.backups.disk_pieces import piece_path, piece_size
from kvmha.policy.backups.stored_backups import Backup
from kvmha.store.files import REPOSITORY_MOUNT
from kvmha.tools.nbd import nbdkit
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.qemu.qemu_block import BlockAccess
from kvmha.tools.restic import Restic, StoredFile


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
    is_secret = _may_be_encrypted(restic, backup, files)
    os.makedirs(REPOSITORY_MOUNT.path, mode=0o700, exist_ok=True)
    with contextlib.ExitStack() as stack:
        launcher = stack.enter_context(restic.mounted(REPOSITORY_MOUNT.path, host=made_as, has_lock=has_lock))
        for target, socket in sockets.items():
            paths = list(_list_parts(backup, files, target, os.path.dirname(socket)))
            folder = f"{REPOSITORY_MOUNT.path}/ids/{backup.id}"
            serve = functools.partial(nbdkit.serve_files, host, folder, paths, launcher=launcher)
            if is_secret:
                inner = stack.enter_context(tempfile.TemporaryDirectory(prefix="kvmha-nbd-")) + "/socket"
                stack.enter_context(serve(inner, owner=0))
                base = {"driver": "nbd", "server": {"type": "unix", "path": inner}}
                access = BlockAccess(options={"driver": "raw", "file": base}, is_secret=True)
                labels = (nbdkit.SOCKET_LABEL, nbdkit.FILE_LABEL) if has_labels else None
                stack.enter_context(qemu_nbd.serve_scratch(host, access, socket, owner=owner, labels=labels))
            else:
                stack.enter_context(serve(socket, owner=owner, has_labels=has_labels))

        def remount() -> None:
            stack.enter_context(restic.mounted(REPOSITORY_MOUNT.path, host=made_as, has_lock=has_lock, over=launcher))

        yield remount


def _may_be_encrypted(restic: Restic, backup: Backup, files: Mapping[str, StoredFile]) -> bool:
    """Tell whether libvirt may have encrypted a disk of the guest. The backup has it as the guest sees it."""
    definition = files.get(f"/{LIVE_DEFINITION}")
    if definition is None or definition.size > MOST_BYTES[LIVE_DEFINITION]:
        return True
    return b"<encryption" in restic.read_file(backup.id, f"/{LIVE_DEFINITION}")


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
