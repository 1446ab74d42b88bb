"""What a replica needs beside its disks to start, on each node of the standby: definition, fields, UEFI variables, TPM.

Each backup that a record names has an archive, which only root can read, like the copies of a guest's firmware.
Invariant: an archive is written after a record names its backup, and removed once none does.
"""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Collection, Mapping

from kvmha.actions.backup_store import catalog
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.stored_guest import read_guest_files
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.standby import Standby
from kvmha.firmware import copies
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.backups.stored_backups import Backup
from kvmha.store.files import SITE_REPLICAS

SUFFIX = ".tar.gz"

# The file of an archive that describes the backup; the others are the backup's own.
BACKUP = "kvmha-backup.json"

LIST = 'if [ -d "$0" ]; then ls -1 -- "$0"; fi'
WRITE = 'mkdir -p "${0%/*}" && umask 077 && mkdir -p "$0" && base64 --decode >"$1.new" && sync "$1.new" && '
WRITE += 'mv "$1.new" "$1" && sync "$0"'


def keep(standby: Standby, backup: Backup, files: Mapping[str, bytes], *, is_spread: bool = False) -> None:
    """Keep the files of a backup on this node, or on all that are online. What fails is left to ``synchronize``."""
    with contextlib.suppress(*FAILURES):
        nodes = _Nodes(standby)
        packed = _pack(backup, files)
        for node in nodes.online if is_spread else [nodes.here]:
            with contextlib.suppress(*FAILURES):
                nodes.write(node, backup.id, packed)


def read(standby: Standby, backup_id: str) -> tuple[Backup, dict[str, bytes]] | None:
    """Return a backup with its files, from this node or another; None if none has them whole."""
    with contextlib.suppress(OSError):
        if found := _unpack(_read_here(standby, backup_id), backup_id):
            return found
    nodes = _Nodes(standby)
    return _unpack(nodes.fetch(nodes.online[1:], backup_id), backup_id)


def synchronize(standby: Standby) -> dict[str, str]:
    """Give each node that is online the archives that the records need, and no others; return by guest what fails.

    Raises UserError, CommandError if the records cannot be read.
    """
    nodes = _Nodes(standby)
    present = dict[str, set[str]]()
    errors = {}
    for node in nodes.online:
        # Writing to it tells why.
        present[node] = set()
        with contextlib.suppress(*FAILURES):
            present[node] = nodes.list_names(node)
    replicas = standby.read_state().replicas.values()
    needed = {name: each.guest for each in replicas for name in (each.backup, each.next_backup) if name}
    for backup_id, guest in needed.items():
        holders = [node for node in nodes.online if backup_id + SUFFIX in present[node]]
        if holders[:1] == [nodes.here] and not nodes.fetch([nodes.here], backup_id):
            holders.remove(nodes.here)
        try:
            lacking = [node for node in nodes.online if node not in holders]
            packed = (nodes.fetch(holders, backup_id) or _pack_from_repository(standby, backup_id)) if lacking else b""
            if packed:
                for node in lacking:
                    nodes.write(node, backup_id, packed)
        except FAILURES as error:
            errors[guest] = f"its definition and firmware are not in {SITE_REPLICAS.path} on each node: {error}"
    for node, names in present.items():
        with contextlib.suppress(*FAILURES):
            nodes.remove(node, [name for name in names if name.partition(".")[0] not in needed])
    return errors


def _pack_from_repository(standby: Standby, backup_id: str) -> bytes:
    """Return an archive; nothing for a backup that was removed, which the next pull replaces."""
    own = open_repository(standby.host, standby.backup, is_read_only=True)
    backup = next((each for each in catalog.find_backups(own) if each.id == backup_id), None)
    return b"" if backup is None else _pack(backup, read_guest_files(own, backup))


def _pack(backup: Backup, files: Mapping[str, bytes]) -> bytes:
    return copies.pack({**files, BACKUP: SITE_REPLICAS.render(backup).encode()})


def _unpack(packed: bytes, backup_id: str) -> tuple[Backup, dict[str, bytes]] | None:
    files = copies.unpack(packed)
    backup = SITE_REPLICAS.load(files.pop(BACKUP, b""), Backup)
    return (backup, files) if backup is not None and backup.id == backup_id else None


def _find_path(backup_id: str) -> str:
    return f"{SITE_REPLICAS.path}/{backup_id}{SUFFIX}"


def _read_here(standby: Standby, backup_id: str) -> bytes:
    return standby.host.read_bytes(_find_path(backup_id), copies.MAX_BYTES)


class _Nodes:
    """The folder on each node. Methods raise OSError, CommandError."""

    def __init__(self, standby: Standby) -> None:
        self._standby = standby
        self._host = standby.host
        self.here, online = standby.list_nodes()
        self.online = [self.here, *(node for node in online if node != self.here)]
        self._access = NodeAccess(standby.host, self.here)

    def _run(self, node: str, *words: str, given: str = "") -> str:
        return self._access.run(node, *words, timeout=LOGIN_TIMEOUT_S, given=given).out

    def list_names(self, node: str) -> set[str]:
        if node == self.here:
            return set(self._host.list_names(SITE_REPLICAS.path))
        return set(self._run(node, "sh", "-c", LIST, SITE_REPLICAS.path).splitlines())

    def fetch(self, nodes: Collection[str], backup_id: str) -> bytes:
        """Return the first archive that is whole; nothing if these nodes have none."""
        for node in nodes:
            with contextlib.suppress(*FAILURES, ValueError):
                if node == self.here:
                    packed = _read_here(self._standby, backup_id)
                else:
                    packed = base64.b64decode(self._run(node, "base64", _find_path(backup_id)))
                if _unpack(packed, backup_id):
                    return packed
        return b""

    def write(self, node: str, backup_id: str, packed: bytes) -> None:
        if node == self.here:
            self._host.make_private_folder(SITE_REPLICAS.path)
            self._host.write(_find_path(backup_id), packed, mode=0o600)
        else:
            given = base64.b64encode(packed).decode()
            self._run(node, "sh", "-c", WRITE, SITE_REPLICAS.path, _find_path(backup_id), given=given)

    def remove(self, node: str, names: Collection[str]) -> None:
        paths = [f"{SITE_REPLICAS.path}/{name}" for name in sorted(names)]
        if node == self.here:
            for path in paths:
                self._host.remove(path)
        elif paths:
            self._run(node, "rm", "-f", "--", *paths)
