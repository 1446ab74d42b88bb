"""Make another site's last backup in this site's repository, from the backup before and the blocks that it has sent.

Invariant: no disk is written, and the backup counts only once the other site's does. A piece that was not sent is that
of the backup before, whatever the disk holds; one that was sent has the other site's digest.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable, Iterator, Mapping

from kvmha.actions.backup_store import catalog, differences
from kvmha.actions.backup_store.disk_pieces import mounted_pieces
from kvmha.actions.backup_store.stored_guest import MOST_BYTES
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.host import Host
from kvmha.policy.backups.disk_pieces import SECOND, piece_path
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites import sent_changes
from kvmha.policy.sites.sent_changes import SentBackup, SentLine, SentPiece, locate_piece, unpack, unpack_parts
from kvmha.record import Record
from kvmha.storage import layers
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Differences, Restic


class Received(Record):
    """A backup that was made from what the other site has sent."""

    backup: Backup
    files: Mapping[str, bytes]
    """What it has beside the disks."""
    differences: Differences
    """Of its disks, from the backup before."""
    pieces: tuple[SentPiece, ...]

    def list_blocks(self, target: str) -> Iterator[tuple[bytes, int]]:
        """Yield what gives a disk with the backup before the changed pieces, with the offsets."""
        for piece in self.pieces:
            yield from unpack_parts(piece) if piece.target == target else ()


class ChangesReceiver:
    """Takes the lines of one backup. Methods raise ValueError for what cannot be used; UserError, CommandError."""

    def __init__(
        self,
        host: Host,
        restic: Restic,
        base: Backup,
        disks: Mapping[str, Disk],
        check: Callable[[Backup, Mapping[str, bytes]], object] = lambda _backup, _files: None,
    ) -> None:
        """``disks`` should hold the base; ``check`` may refuse a backup with its files before anything is stored."""
        self._host = host
        self._restic = restic
        self._base = base
        self._disks = disks
        self._check = check
        self._files = restic.list_files(base.id)
        if base.version < 2 or not catalog.is_whole(base, self._files) or not base.disks.keys() <= disks.keys():
            raise ValueError(f"the previous backup {base.id} is incomplete, has an old format, or has other disks")
        if any(image.encryption for disk in disks.values() for image in disk.images):
            raise ValueError("the changes would be stored unencrypted in /var/tmp")
        self._pieces: list[SentPiece] = []
        self._letters = 0
        self._stored: Received | None = None

    def take(self, text: str) -> Received | None:
        """Take the next line; return the backup once it counts here."""
        self._letters += len(text)
        if self._letters > 2 * sent_changes.MOST_BYTES:
            raise ValueError("the changes are too large")
        line = sent_changes.parse_line(text)
        if line.piece is not None:
            self._pieces.append(line.piece)
        elif line.backup is not None:
            if self._stored is not None:
                raise ValueError("the changes contain two backups")
            self._stored = self._store(line.backup)
            self._pieces = []
        elif self._stored is not None:
            return self._confirm(self._stored, line)
        return None

    def _confirm(self, stored: Received, line: SentLine) -> Received:
        is_plausible = type(line.bytes_stored) is int and 0 <= line.bytes_stored < 1 << 50
        if line.confirmed_at != stored.backup.at or not is_plausible:
            raise ValueError("the other site has confirmed a different backup than the one it has sent")
        now = self._host.wall_clock()
        return stored.replace(
            backup=catalog.confirm_backup(self._restic, stored.backup, line.bytes_stored, pulled_at=now)
        )

    def _store(self, sent: SentBackup) -> Received:
        base = self._base
        pieces = self._pieces
        before = {target: catalog.find_pieces(self._files, target) for target in base.disks}
        after = sent_changes.plan_received(sent, pieces, base, before)
        told = sent.backup
        if not sent.files.keys() <= MOST_BYTES.keys():
            raise ValueError("the changes contain an unknown file")
        files = {name: unpack(text, MOST_BYTES[name]) for name, text in sent.files.items()}
        backup = Backup(
            id="",
            guest=base.guest,
            uuid=base.uuid,
            at=told.at,
            is_frozen=told.is_frozen,
            checkpoint=told.checkpoint,
            disks=base.disks,
            version=base.version,
            data={target: int(size) for target, size in told.data.items()},
            identities=told.identities,
            order=told.order,
            cluster=told.cluster,
            is_by_hand=told.is_by_hand,
        )
        self._check(backup, files)
        size = sum(locate_piece(piece.index, base.disks[piece.target])[1] for piece in pieces)
        differences.refuse_full_repository(self._restic, size)
        # restic reads what has another time stamp than in the base.
        now = max([int(backup.at), *(file.stamp // SECOND + 1 for file in self._files.values())])
        new = {(piece.target, piece.index) for piece in pieces}
        stamps = {
            target: {index: now * SECOND if (target, index) in new else before[target][index] for index in indexes}
            for target, indexes in after.items()
        }
        old = {
            (each, index)
            for each in before
            for index in before[each]
            if (each, index) in new or index not in after[each]
        }
        paths = [frozenset(f"/{piece_path(*piece)}" for piece in side) for side in (old, new)]
        return Received(
            backup=backup.replace(id=self._run_restic(backup, files, stamps, now)),
            files=files,
            pieces=tuple(pieces),
            differences=Differences(old=paths[0], new=paths[1], bytes_added=size),
        )

    def _run_restic(
        self, backup: Backup, files: dict[str, bytes], stamps: Mapping[str, Mapping[int, int]], now: int
    ) -> str:
        with contextlib.ExitStack() as stack:
            disks = tuple(self._overlay(stack, target, size) for target, size in sorted(backup.disks.items()))
            view = GuestView(guest=backup.guest, uuid=backup.uuid, disks=disks, files=files)
            pieces = stack.enter_context(mounted_pieces(self._host, view, stamps, now))
            result = self._restic.back_up(
                pieces.folder,
                host=backup.guest,
                at=backup.at,
                tags=catalog.format_tags(backup),
                parent=self._base.id,
                launcher=pieces.launcher,
                watch=pieces.check,
            )
            pieces.check()
        return result.id

    def _overlay(self, stack: contextlib.ExitStack, target: str, size: int) -> DiskView:
        """Return a disk with the sent blocks on top of it."""
        access = stack.enter_context(layers.reach(self._host, self._disks[target], write=False))
        image, uri = stack.enter_context(qemu_nbd.open_overlay(self._host, access))
        for piece in (piece for piece in self._pieces if piece.target == target):
            for data, offset in unpack_parts(piece):
                image.write_if_other(data, offset)
            first, length = locate_piece(piece.index, size)
            if hashlib.sha256(image.read(length, first)).hexdigest() != piece.digest:
                raise ValueError(f"{target} differs between the two sites near byte {first}")
        return DiskView(target=target, size=size, source=uri)
