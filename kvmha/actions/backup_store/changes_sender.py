"""Send what a last backup reads to the other site, before restic stores it here."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable, Collection, Mapping

from kvmha.actions.backup_store.zero_parts import open_reader
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data.guest_view import GuestView
from kvmha.host import CommandError
from kvmha.policy.backups.disk_pieces import PiecePlan
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.sent_changes import (
    MOST_BYTES,
    SentBackup,
    SentLine,
    SentPiece,
    count_room,
    format_line,
    locate_piece,
    pack,
    split_parts,
)


def send_changes(
    send: Say,
    view: GuestView,
    backup: Backup,
    plans: Mapping[str, PiecePlan],
    base: Backup,
    before: Mapping[str, Collection[int]],
    watch: Callable[[], object],
) -> None:
    """Send a view whose changes count from a backup with the pieces ``before``, unless they are too many.

    What cannot be read is left to the backup itself, which reads the same.
    """
    parts = {
        disk.target: split_parts(disk.changed or (), plan.read & plan.stamps.keys(), disk.size)
        for disk, plan in ((disk, plans[disk.target]) for disk in view.disks)
    }
    if sum(count_room(each) for by_piece in parts.values() for each in by_piece.values()) > MOST_BYTES:
        return
    with contextlib.suppress(CommandError, OSError):
        for disk in view.disks:
            with open_reader(disk.source) as read:
                for index, written in parts[disk.target].items():
                    watch()
                    first, size = locate_piece(index, disk.size)
                    content = read(size, first)
                    data = b"".join(content[start - first : start - first + length] for start, length in written)
                    piece = SentPiece(
                        target=disk.target,
                        index=index,
                        parts=tuple(written),
                        data=pack(data),
                        digest=hashlib.sha256(content).hexdigest(),
                    )
                    send(format_line(SentLine(piece=piece)))
        emptied = {target: tuple(sorted({*before[target]} - plan.stamps.keys())) for target, plan in plans.items()}
        files = {name: pack(content) for name, content in view.files.items()}
        send(format_line(SentLine(backup=SentBackup(backup=backup, base_at=base.at, emptied=emptied, files=files))))


def send_confirmation(send: Say, backup: Backup) -> None:
    """Tell the other site that a backup counts."""
    with contextlib.suppress(OSError):
        send(format_line(SentLine(confirmed_at=backup.at, bytes_stored=backup.bytes_stored or 0)))
