"""Point-in-time views of guests into the repository.

Invariant: each backup names all of its data; the one before only saves reading, and is distrusted.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

from kvmha.actions.backup_store import changes_sender
from kvmha.actions.backup_store.catalog import (
    FORMAT,
    FORMATS,
    Catalog,
    confirm_backup,
    find_pieces,
    format_tags,
    is_whole,
    protect_backup,
)
from kvmha.actions.backup_store.disk_pieces import mounted_pieces
from kvmha.actions.backup_store.zero_parts import find_empty_pieces, find_zero_parts
from kvmha.actions.command_frame.progress import Progress, Say, say_nothing
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.cluster.state.secret_files import keyed_digest
from kvmha.host import Host, system_log
from kvmha.policy.backups import byte_ranges, unusual_backups
from kvmha.policy.backups.disk_pieces import PiecePlan, piece_path, piece_size, piece_sizes, plan_pieces
from kvmha.policy.backups.renamed_backups import is_same_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.tools.restic import IncompleteBackupError, Restic, ResticError, StoredFile

MOMENT_S = 0.001
"""The least by which the times of two backups of a guest differ: a note finds its backup by that time."""


class BackupRequest(Record):
    """How a backup is to be made."""

    is_full: bool = False
    """All is read, whatever is known of changes."""
    is_by_hand: bool = False


USUAL = BackupRequest()
BY_HAND = BackupRequest(is_by_hand=True)


class Preparation(Record):
    """What ``prepare_backup`` has found in a repository whose index is whole."""

    last: Backup | None = None
    files: Mapping[str, StoredFile] | None = None
    """Those of the last backup."""
    catalog: Catalog | None = None
    send: Say | None = None
    """Gets the lines of ``sent_changes``, for the site that the guest goes to."""

    @property
    def was_frozen(self) -> bool:
        """Whether the backup after a shutdown counts as frozen: that also says that the guest has an agent."""
        return self.last is not None and self.last.is_frozen


class BackupCost(Record):
    """What it took to make a backup."""

    bytes_read: int
    bytes_stored: int
    seconds: float
    warning: str = ""
    """What looked wrong, and people have to hear of."""


class _Base(Record):
    backup: Backup
    files: Mapping[str, StoredFile]


def name_cluster(host: Host) -> str:
    """Return a word that the nodes of this cluster have, and no others; empty without a cluster."""
    return keyed_digest(host, b"backups")


def prepare_backup(host: Host, restic: Restic, guest: str) -> Preparation:
    """Do ahead what takes longer with larger disks, for a backup that a guest waits for. Raises ResticError."""
    repair_index(restic)
    catalog = Catalog(host, restic, guest)
    prepared = Preparation(last=next(reversed(catalog.of_guest(guest)), None), catalog=catalog)
    try:
        return prepared.replace(files=restic.list_files(prepared.last.id) if prepared.last is not None else None)
    except ResticError:
        return prepared


def store_view(
    host: Host,
    restic: Restic,
    view: GuestView,
    *,
    watch: Callable[[], object] = lambda: None,
    confirm: Callable[[], object] = lambda: None,
    request: BackupRequest = USUAL,
    say: Say = say_nothing,
    prepared: Preparation | None = None,
) -> tuple[Backup, BackupCost]:
    """Store a view as a backup; read what may have changed since the one before, and a part of the rest.

    ``watch`` is called several times a second; what it raises ends the backup at once. ``confirm`` is called when all
    is read, and raises unless the view has lasted until then. Whatever fails, no backup counts. Raises CommandError.
    """
    begun = host.now()
    if prepared is None:
        repair_index(restic, watch)
    catalog = (prepared and prepared.catalog) or Catalog(host, restic, view.guest)
    send = prepared.send if prepared is not None else None
    run = _Run(host, restic, view, catalog, request, watch, say, is_awaited=prepared is not None)
    warnings = []
    base = None if request.is_full else _find_base(restic, catalog, view, prepared or Preparation())
    try:
        backup = run.store(base, send)
    except IncompleteBackupError:
        if base is None:
            raise
        # The repository has lost data of the base.
        backup = run.store(None)
    if run.missed:
        warnings.append(
            f"{', '.join(run.missed)} had changed unnoticed, so earlier backups may be wrong; this backup has read "
            "all data again"
        )
        backup = run.store(None)
    confirm()
    before = catalog.newest(view.guest)
    earlier = [each for each in catalog.of_guest(view.guest) if is_same_guest(each.uuid, view.uuid)]
    usual = unusual_backups.find_usual(earlier, run.bytes_stored, sum(backup.data.values()))
    if usual is not None and before is not None:
        protect_backup(restic, before)
        amounts = f"stored {format_bytes(run.bytes_stored)}, usually {format_bytes(usual)}"
        warnings.append(
            f"{amounts}; ransomware may be encrypting the guest, so the earlier backup {before.id} is now protected"
        )
    backup = confirm_backup(restic, backup, run.bytes_stored)
    # What a warning has protected here, the other site learns from the repository.
    if send is not None and not warnings:
        changes_sender.send_confirmation(send, backup)
    return backup, BackupCost(
        bytes_read=run.bytes_read,
        bytes_stored=run.bytes_stored,
        seconds=host.now() - begun,
        warning="; ".join(warnings),
    )


def repair_index(restic: Restic, watch: Callable[[], object] = lambda: None) -> None:
    """Take out of the index what the server has lost. Raises ResticError.

    restic would go by its cache, and not store that data again: each later backup would succeed, and lack it.
    """
    if restic.can_lose_writes and restic.is_index_damaged(watch=watch):
        restic.rebuild_index(watch=watch)
        text = f"{restic.repository}: has lost files, as by a power cut; its index was rebuilt (run restic check)"
        system_log.write("kvmha", text, priority=system_log.WARNING, fields={"EVENT": "backup"})


def _find_base(restic: Restic, catalog: Catalog, view: GuestView, prepared: Preparation) -> _Base | None:
    """Return the backup that the view's changes count from, if that counts and is of the same guest."""
    backup = next((each for each in catalog.backups if each.id == view.base and each.uuid == view.uuid), None)
    try:
        if backup is None or not any(_is_same(backup, disk) for disk in view.disks) or catalog.objection(backup):
            return None
        is_listed = prepared.last is not None and prepared.last.id == backup.id
        files = (prepared.files if is_listed else None) or restic.list_files(backup.id)
    except ResticError:
        # The server may have lost its list of files.
        return None
    return _Base(backup=backup, files=files) if is_whole(backup, files) else None


def _is_same(backup: Backup, disk: DiskView) -> bool:
    """Tell whether a disk's changes are known, and count from the very disk that a backup has under its target."""
    stored = backup.identities.get(disk.target, ""), backup.disks.get(disk.target)
    return disk.changed is not None and stored == (disk.identity, disk.size)


def _count_to_read(disk: DiskView, plan: PiecePlan) -> int:
    size = piece_size(disk.size)
    pieces = ((index * size, size) for index in plan.read & plan.stamps.keys())
    return byte_ranges.count_bytes(byte_ranges.subtract(pieces, disk.zeros))


class _Run:
    """Makes snapshots of one view, none of which counts yet."""

    def __init__(
        self,
        host: Host,
        restic: Restic,
        view: GuestView,
        catalog: Catalog,
        request: BackupRequest,
        watch: Callable[[], object],
        say: Say,
        *,
        is_awaited: bool,
    ) -> None:
        self._host = host
        self._restic = restic
        self._view = view
        self._watch = watch
        self._say = say
        self._request = request
        self._earlier = list(catalog.backups)
        self._is_awaited = is_awaited
        self._at = math.floor((host.wall_clock() if view.at is None else view.at) / MOMENT_S) * MOMENT_S
        """Never later than what the disks show: what the loss of a site costs is counted from it."""
        self.bytes_read = self.bytes_stored = 0
        self.missed: list[str] = []
        """The disks that have changed in parts that counted as unchanged."""

    def store(self, base: _Base | None, send: Say | None = None) -> Backup:
        """Make a snapshot; without a base, all is read. Raises CommandError."""
        while any(abs(self._at - each.at) < 2 * MOMENT_S for each in self._earlier):
            self._at -= MOMENT_S
        plans = {disk.target: self._plan(disk, base) for disk in self._view.disks}
        backup = self._describe(plans)
        self._earlier.append(backup)
        if send is not None and base is not None and all(_is_same(base.backup, disk) for disk in self._view.disks):
            before = {target: find_pieces(base.files, target) for target in plans}
            changes_sender.send_changes(send, self._view, backup, plans, base.backup, before, self._watch)
        backup = backup.replace(id=self._run_restic(backup, plans, base))
        checked = {f"/{piece_path(target, index)}" for target, plan in plans.items() for index in plan.checked}
        if checked and base is not None:
            wrong = checked & self._restic.list_differences(base.backup.id, backup.id, watch=self._watch)
            self.missed = sorted({path.split("/")[1] for path in wrong})
        return backup

    def _plan(self, disk: DiskView, base: _Base | None) -> PiecePlan:
        """Return what is done with a disk's pieces, without those that are found to be zeros."""
        before = find_pieces(base.files, disk.target) if base is not None else {}
        changed = disk.changed if base is not None and _is_same(base.backup, disk) else None
        # The search for holes and the comparison of pieces pass over the whole disk; the backup before has done both.
        is_hurried = self._is_awaited and changed is not None
        plan = plan_pieces(
            disk.size,
            changed=changed,
            zeros=disk.zeros or (() if is_hurried else find_zero_parts(disk.source, disk.size)),
            checks_unchanged=not is_hurried,
            before=before,
            span=(base.backup.at if base is not None else 0.0, self._at),
        )
        size = piece_size(disk.size)
        what = f"{self._view.guest}: looking for empty parts of {disk.target}"
        progress = Progress(self._host, self._say, what, len(plan.unknown) * size)
        stamps = dict(plan.stamps)
        for index, is_empty, bytes_read in find_empty_pieces(disk.source, disk.size, sorted(plan.unknown)):
            self._watch()
            progress.add(size)
            self.bytes_read += bytes_read
            if is_empty:
                del stamps[index]
        return plan.replace(stamps=stamps)

    def _describe(self, plans: Mapping[str, PiecePlan]) -> Backup:
        view = self._view
        at = round(self._at, 3)
        latest = max((each.order or each.at for each in self._earlier), default=0.0)
        sizes = {disk.target: piece_sizes(disk.size) for disk in view.disks}
        return Backup(
            id="",
            guest=view.guest,
            uuid=view.uuid,
            at=at,
            is_frozen=view.frozen,
            checkpoint=view.checkpoint,
            disks={disk.target: disk.size for disk in view.disks},
            version=FORMATS[FORMAT],
            order=round(latest + 2 * MOMENT_S, 3) if latest >= at else 0.0,
            data={target: sum(sizes[target][index] for index in plan.stamps) for target, plan in plans.items()},
            identities={disk.target: disk.identity for disk in view.disks if disk.identity},
            cluster=name_cluster(self._host),
            is_by_hand=self._request.is_by_hand,
        )

    def _run_restic(self, backup: Backup, plans: Mapping[str, PiecePlan], base: _Base | None) -> str:
        """Have restic read the pieces, and return the id of its snapshot."""
        total = sum(_count_to_read(disk, plans[disk.target]) for disk in self._view.disks)
        progress = Progress(self._host, self._say, f"{backup.guest}: reading", total)
        stamps = {target: plan.stamps for target, plan in plans.items()}
        # The files beside the disks are always read.
        base_files = base.files if base else {}
        now = max([int(backup.at), *(file.stamp // 10**9 + 1 for file in base_files.values())])
        with mounted_pieces(self._host, self._view, stamps, now) as pieces:

            def check() -> None:
                pieces.check()
                self._watch()
                progress.update(pieces.bytes_read)

            try:
                result = self._restic.back_up(
                    pieces.folder,
                    host=backup.guest,
                    at=backup.at,
                    tags=format_tags(backup),
                    parent=base.backup.id if base else "",
                    launcher=pieces.launcher,
                    watch=check,
                )
            except ResticError:
                # What restic could not read has its reason there.
                pieces.check()
                raise
            pieces.check()
        self.bytes_read += pieces.bytes_read
        self.bytes_stored += result.bytes_stored
        return result.id
