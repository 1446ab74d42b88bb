"""Restore a backup onto the disks of the guest itself, which the cluster keeps stopped.

Invariant: nothing is written before the present state is in a snapshot, or the whole backup has been read once.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from kvmha.actions.backup_store import repository, restore_checks, stored_disks
from kvmha.actions.backup_store.stored_pieces import PieceReader, refuse_unreadable
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_config import generation_id
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data import overwritten_disks
from kvmha.actions.guest_data.live_cluster import read_definition
from kvmha.actions.guest_data.overwritten_disks import GuestDisk
from kvmha.actions.pools import held_disks
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.snapshots.reversible_restore import taken_back_on_failure
from kvmha.features.snapshots.undo_snapshot import KeptState, NoRoomError, Replaced, UndoSnapshot
from kvmha.host import CommandError, Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record
from kvmha.remedy import about, join, without_subject
from kvmha.storage import layers, thin_blocks
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.pacemaker.cib.kept_stopped import Undo
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Restic


class InPlaceRequest(Record):
    """The arguments of a restore over a guest's own disks."""

    disks: tuple[str, ...] = ()
    """The targets of those to restore; none for all."""
    verify: bool = False
    command: str = ""
    """The command that restores the same backup again, without secrets."""


class RestoredDisks(Record):
    """The disks that were overwritten; in a dry run, that would be."""

    disks: tuple[GuestDisk, ...]
    objections: tuple[str, ...]
    """Those that were overridden."""
    notes: tuple[str, ...] = ()
    """What to know of the guest's firmware."""
    obstacle: str = ""
    """Why the present state cannot be kept; empty if it can."""
    kept: KeptState | None = None


def restore_in_place(
    host: Host,
    restic: Restic,
    backup: Backup,
    request: InPlaceRequest,
    confirm: Callable[[RestoredDisks], None],
    options: ChangeOptions,
) -> RestoredDisks:
    """Overwrite a guest's disks, once ``confirm`` has returned. Raises UserError, CommandError.

    With all disks of the backup go its UEFI variables and its TPM, which may hold the keys of those disks.
    """
    guest = backup.guest
    say = options.warn
    is_dry_run = options.is_dry_run
    targets = stored_disks.choose_targets(backup, request.disks)
    command = request.command
    remedy = f"its disks may be half written, and the cluster keeps it stopped until they are restored: {command}"
    with operate(host, "backup restore", guest, details=backup.id, remedy=remedy, is_dry_run=is_dry_run) as operation:
        operation.check_unfinished(LiveCluster(host).document)
        objections = tuple(f"{guest}: {text}" for text in _find_objections(host, restic, backup, targets))
        disks = _find_disks(host, backup, targets, request)
        is_whole = len(targets) == len(backup.disks)
        if objections and not options.is_overridden:
            choices = "give --as FOLDER to write the disks to files, or --override to restore in place anyway"
            raise UserError(join("\n", (*objections, choices)))
        firmware = stored_disks.read_firmware(host, restic, backup) if is_whole else None
        secret = [each.target for each in disks if each.disk.image.encryption]
        refuse_unreadable(host, restic, backup, targets, secret)
        undo = UndoSnapshot(host, guest, f"backup {backup.id}", Replaced(firmware=firmware is not None), options)
        way_back = kept_stopped.find_way_back(LiveCluster(host).root, guest)
        is_untouched = way_back == kept_stopped.Undo()
        data = {target: backup.data.get(target, backup.disks[target]) for target in targets}
        obstacle = _find_obstacle(undo, data, is_exact=False) if is_untouched else None
        plan = RestoredDisks(disks=disks, objections=objections, obstacle=_describe(guest, obstacle, way_back))
        confirm(plan)
        if isinstance(obstacle, NoRoomError) and not is_dry_run:
            _refuse_changed_disks(host, backup, request, disks)
            # That was the most which it can write. Mostly few blocks differ.
            written = {disk.target: _count_changes(host, restic, backup, disk, say) for disk in disks}
            obstacle = _find_obstacle(undo, written, is_exact=True)
        elif request.verify or (not is_dry_run and (obstacle or not is_untouched)):
            _verify(host, restic, backup, disks, say)
        _refuse_changed_disks(host, backup, request, disks)
        # While old backups are removed, this is refused before anything is written.
        restic.can_lock()
        if not operation.proceed(by_transaction=True):
            return plan
        notes: list[str] = []

        def keep(earlier: Undo) -> Undo | None:
            kept = None if obstacle else undo.keep(earlier)
            if kept is None and not obstacle and not request.verify:
                _verify(host, restic, backup, disks, say)
            return kept

        def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
            stored_disks.restore_disk(host, restic, backup, disk.target, disk.disk, watch=watch, say=say)
            if disk == disks[-1]:
                notes.extend(stored_disks.restore_firmware(host, guest, firmware))
                generation_id.renew(host, guest, options)

        with taken_back_on_failure(host, operation, guest, options):
            overwritten_disks.write_disks(host, operation, guest, disks, write, keep=keep)
        if is_whole:
            operation.remedy = f"its disks are restored; if its next backup is refused, run {command}"
            repository.record_restore(host, restic, guest)
        return plan.replace(notes=tuple(notes), kept=undo.kept)


def _find_obstacle(
    undo: UndoSnapshot, written: Mapping[str, int], *, is_exact: bool
) -> UserError | CommandError | None:
    try:
        undo.check(written, is_exact=is_exact)
    except (UserError, CommandError) as error:
        return error
    return None


def _describe(guest: str, obstacle: Exception | None, way_back: Undo | None) -> str:
    if way_back is None:
        return "an earlier restore has half written its disks"
    return without_subject(guest, obstacle) if obstacle else ""


def _verify(host: Host, restic: Restic, backup: Backup, disks: Sequence[GuestDisk], say: Say) -> None:
    for disk in disks:
        reader = PieceReader(host, restic, backup, disk.target, is_secret=bool(disk.disk.image.encryption), say=say)
        reader.read(lambda _data, _offset: None, "verifying")


def _count_changes(host: Host, restic: Restic, backup: Backup, disk: GuestDisk, say: Say) -> int:
    """Verify a disk of a backup, and return how many bytes its restore writes."""
    reader = PieceReader(host, restic, backup, disk.target, is_secret=bool(disk.disk.image.encryption), say=say)
    changed = []
    with (
        held_disks.hold_disks(host, [disk.disk]),
        layers.reach(host, disk.disk, write=True) as access,
        qemu_nbd.open_image(host, access) as image,
    ):
        reader.read(
            lambda data, offset: changed.append(len(data) if image.read(len(data), offset) != data else 0), "verifying"
        )
        empty = thin_blocks.find_zeros(host, disk.disk) or image.find_zeros()
        rest = stored_disks.list_rest(backup.disks[disk.target], reader.found, image.size, empty)
    return sum(changed) + sum(length for _start, length in rest)


def _find_disks(host: Host, backup: Backup, targets: Sequence[str], request: InPlaceRequest) -> tuple[GuestDisk, ...]:
    disks = overwritten_disks.find_guest_disks(host, backup.guest, {target: backup.disks[target] for target in targets})
    for disk in disks:
        if disk.disk.is_shareable and disk.target not in request.disks:
            remedy = "stop those guests, then give --disk for each disk to restore"
            raise UserError(about(backup.guest, f"other guests may write to {disk.target} too ({remedy})"))
    return disks


def _refuse_changed_disks(host: Host, backup: Backup, request: InPlaceRequest, disks: tuple[GuestDisk, ...]) -> None:
    """The question may have stood there for an hour, and virsh knows of no claim."""
    if _find_disks(host, backup, [disk.target for disk in disks], request) != disks:
        problem = "not restored: its disks have changed in the meantime (run the command again)"
        raise UserError(about(backup.guest, problem))


def _find_objections(host: Host, restic: Restic, backup: Backup, targets: Sequence[str]) -> list[str]:
    """Return how the guest, or these disks of it, are not those of a backup. Raises UserError, CommandError."""
    try:
        document = LiveCluster(host).document
        definition = read_definition(host, document, backup.guest)
    except UserError as error:
        remedy = "--as FOLDER writes its disks and its definition to files, for kvmha guest add"
        raise UserError(str(error) + f"; --add adds it from the backup, if it runs nowhere else; {remedy}") from None
    return restore_checks.find_objections(host, restic, backup, targets, definition, document.records)
