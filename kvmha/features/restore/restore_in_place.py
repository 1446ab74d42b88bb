"""Restore a backup onto the disks of the guest itself, which the cluster keeps stopped."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.backup_store import repository, restore_checks, stored_disks
from kvmha.actions.backup_store.stored_pieces import PieceReader, refuse_unreadable
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_data import overwritten_disks
from kvmha.actions.guest_data.live_cluster import read_definition
from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.remedy import about, join
from kvmha.tools.pacemaker import cib

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from kvmha.actions.command_frame.progress import Say
    from kvmha.actions.guest_data.overwritten_disks import GuestDisk
    from kvmha.host import Host
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic


class InPlaceOrder(Record):
    """What such a restore is told."""

    disks: tuple[str, ...] = ()
    """The targets of those to restore; none for all."""
    verify: bool = False
    override: bool = False
    command: str = ""
    """The command that restores the same backup again, without secrets."""


class RestoredDisks(Record):
    """The disks that were overwritten; in a dry run, that would be."""

    disks: tuple[GuestDisk, ...]
    objections: tuple[str, ...]
    """Those that were overridden."""
    notes: tuple[str, ...] = ()
    """What to know of the guest's firmware."""


def restore_in_place(
    host: Host,
    restic: Restic,
    backup: Backup,
    order: InPlaceOrder,
    confirm: Callable[[RestoredDisks], None],
    say: Say,
    *,
    is_dry_run: bool,
) -> RestoredDisks:
    """Overwrite a guest's disks, once ``confirm`` has returned. Raises UserError, CommandError.

    With all disks of the backup go its UEFI variables and its TPM, which may hold the keys of those disks.
    """
    guest = backup.guest
    targets = stored_disks.choose_targets(backup, order.disks)
    remedy = f"its disks may be half written, and the cluster keeps it stopped until they are restored: {order.command}"
    with operate(host, "backup restore", guest, details=backup.id, remedy=remedy, is_dry_run=is_dry_run) as operation:
        overwritten_disks.claim_disks(host, operation, guest)
        objections = tuple(f"{guest}: {text}" for text in _find_objections(host, restic, backup, targets))
        disks = _find_disks(host, backup, targets, order)
        is_whole = len(targets) == len(backup.disks)
        if objections and not order.override:
            choices = "give --as FOLDER to write the disks to files, or --override to restore in place anyway"
            raise UserError(join("\n", (*objections, choices)))
        firmware = stored_disks.read_firmware(host, restic, backup) if is_whole else None
        plan = RestoredDisks(disks=disks, objections=objections)
        secret = [each.target for each in disks if each.disk.image.encryption]
        refuse_unreadable(host, restic, backup, targets, secret)
        confirm(plan)
        if order.verify:
            for target in targets:
                reader = PieceReader(host, restic, backup, target, is_secret=target in secret, say=say)
                reader.read(lambda _data, _offset: None, "verifying")
        # The question may have stood there for an hour, and virsh and older nodes know of no claim.
        if _find_disks(host, backup, targets, order) != disks:
            raise UserError(
                about(guest, "not restored: its disks have changed in the meantime (run the command again)")
            )
        # While old backups are removed, this is refused before anything is written.
        restic.can_lock()
        if not operation.proceed(by_transaction=True):
            return plan
        notes: list[str] = []

        def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
            stored_disks.restore_disk(host, restic, backup, disk.target, disk.disk, watch=watch, say=say)
            if disk == disks[-1]:
                notes.extend(stored_disks.restore_firmware(host, guest, firmware))

        overwritten_disks.write_disks(host, operation, guest, disks, write)
        if is_whole:
            operation.remedy = f"its disks are restored; if its next backup is refused, run {order.command}"
            repository.record_restore(host, restic, guest)
        return plan.replace(notes=tuple(notes))


def _find_disks(host: Host, backup: Backup, targets: Sequence[str], order: InPlaceOrder) -> tuple[GuestDisk, ...]:
    disks = overwritten_disks.find_guest_disks(host, backup.guest, {target: backup.disks[target] for target in targets})
    for disk in disks:
        if disk.disk.is_shareable and disk.target not in order.disks:
            remedy = "stop those guests, then give --disk for each disk to restore"
            raise UserError(about(backup.guest, f"other guests may write to {disk.target} too ({remedy})"))
    return disks


def _find_objections(host: Host, restic: Restic, backup: Backup, targets: Sequence[str]) -> list[str]:
    """Return how the guest, or these disks of it, are not those of a backup. Raises UserError, CommandError."""
    try:
        definition = read_definition(host, cib.query_document(host), backup.guest)
    except UserError as error:
        remedy = "--as FOLDER writes its disks and its definition to files, for kvmha guest add"
        raise UserError(str(error) + f"; --add adds it from the backup, if it runs nowhere else; {remedy}") from None
    return restore_checks.find_objections(host, restic, backup, targets, definition)
