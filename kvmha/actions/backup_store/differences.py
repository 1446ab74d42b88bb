"""Copy one backup from another site's repository, and bring a disk from one backup to another by their differences.

Invariant: of the other site's snapshots only the backup itself comes here. Its notes are this site's own, and say when
it came. Writing costs what has changed, whatever the size of the disk.
"""

from __future__ import annotations

import collections
import contextlib
import shutil
from collections.abc import Callable, Collection, Iterable

from kvmha.actions.backup_store import catalog, store
from kvmha.actions.backup_store.catalog import FORMATS, NOT_WHOLE, NOTE, RENAMED, TAGS, is_finished, parse_backups
from kvmha.actions.backup_store.stored_pieces import PieceReader
from kvmha.actions.command_frame.progress import Say, say_nothing
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.backups.disk_pieces import piece_size
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.pulled_backups import DiskChange, backup_error, count_data, parse_pieces, plan_change
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.storage import layers
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.restic import Differences, Restic, ResticError, Snapshot, StoredFile

# What a copy leaves free in a repository's file system, the less of both: restic needs room to remove data.
RESERVE_SHARE = 0.05
RESERVE_BYTES = 10 << 30

RENAME_GAP_S = 0.02
"""Between a note of a new name and what it follows."""


class Listing(Record):
    """The backups of another site's repository, which is not trusted."""

    backups: tuple[Backup, ...]
    """The finished ones, in the order in which they were made."""
    errors: tuple[tuple[str, float, str], ...] = ()
    """Of each snapshot that is left out, its guest, its time, and what is wrong with it."""


def list_foreign(source: Restic) -> Listing:
    """Return the plausible backups of another site's repository. Raises ResticError."""
    try:
        snapshots = source.snapshots(tags=TAGS)
    except (ValueError, KeyError, TypeError):
        raise ResticError("its list of snapshots cannot be read") from None
    counts = collections.Counter(snapshot.id for snapshot in snapshots)
    judged = [(each, "its id is not unique" if counts[each.id] > 1 else _snapshot_error(each)) for each in snapshots]
    backups = [each for each in parse_backups([each for each, error in judged if not error]) if is_finished(each)]
    errors = [(each.host, each.at, each.id, error) for each, error in judged if error]
    errors += [(each.guest, each.at, each.id, backup_error(each)) for each in backups if backup_error(each)]
    errors.sort(key=lambda error: error[1])
    return Listing(
        backups=tuple(backup for backup in backups if not backup_error(backup)),
        errors=tuple((guest, at, f"backup {name} is refused: {error}") for guest, at, name, error in errors),
    )


def _snapshot_error(snapshot: Snapshot) -> str:
    """Return why a snapshot must not come into a repository, where it would rename backups or spoil their list."""
    if FORMATS.keys() & snapshot.tags and {NOTE, RENAMED} & {*snapshot.tags}:
        return "its tags mark it both as a backup and as a note about other backups"
    try:
        parse_backups([snapshot.replace(tags=(*snapshot.tags, catalog.FORMAT))])
    except ValueError:
        return "its tags cannot be read"
    return ""


def find_same(backups: Iterable[Backup], backup: Backup) -> list[Backup]:
    """Return the backups that are copies of one, or its original: ids differ between repositories."""
    return [
        each
        for each in backups
        if (each.made_as or each.guest) == (backup.made_as or backup.guest) and abs(each.at - backup.at) < 0.0005
    ]


def refuse_full_repository(own: Restic, needed: int = 0) -> None:
    """Raise UserError if a repository in a folder has no room for so many bytes; a server does not tell."""
    with contextlib.suppress(OSError):
        usage = shutil.disk_usage(own.repository.removeprefix("local:"))
        reserve = min(int(usage.total * RESERVE_SHARE), RESERVE_BYTES)
        if usage.free - needed < reserve:
            raise UserError(
                about(
                    own.repository,
                    f"only {format_bytes(usage.free)} are free ({format_bytes(reserve + needed)} are "
                    "needed; free some space, or keep fewer backups)",
                )
            )


def copy_backup(host: Host, source: Restic, own: Restic, backup: Backup, *, say: Say = say_nothing) -> Backup:
    """Copy a backup unless it is here, have it count, and return it as ``own`` has it. Raises UserError, ResticError.

    A copy that was interrupted does not count, and the next call continues it.
    """
    if error := backup_error(backup):
        raise UserError(f"backup {backup.id} is refused: {error}")
    store.repair_index(own)
    found = find_same(parse_backups(own.snapshots(tags=TAGS)), backup)
    # One that was made here from sent changes may be of a run of restic that could read only a part. It is left to the
    # next prune: a removal needs the repository for itself, and an append-only one refuses it.
    unfinished = [each.id for each in found if not is_finished(each)]
    broken = [each for each in unfinished if _list_sizes(own, each) != _list_sizes(source, backup.id)]
    if len(found) == len(broken):
        progress = _tell_progress(host, say, backup.guest)
        own.copy_snapshot(source, backup.id, watch=lambda: refuse_full_repository(own), on_progress=progress)
        found = find_same(parse_backups(own.snapshots(tags=TAGS)), backup)
    found = [each for each in found if each.id not in broken]
    if not found:
        raise ResticError(f"backup {backup.id} was removed before it was copied")
    copy = found[0]
    if any((each.uuid, each.disks, each.data) != (backup.uuid, backup.disks, backup.data) for each in found):
        raise UserError(
            about(
                backup.guest,
                f"backup {backup.id} is refused: {own.repository} has a different backup with the same "
                f"date ({copy.id})",
            )
        )
    if copy.bytes_stored is None:
        copy = catalog.confirm_backup(own, copy, backup.bytes_stored or 0, pulled_at=host.wall_clock(), broken=broken)
    if copy.guest != backup.guest:
        follow_rename(own, copy, backup.guest)
    return copy.replace(guest=backup.guest, made_as=backup.made_as)


def _list_sizes(restic: Restic, snapshot: str) -> dict[str, int]:
    return {path: file.size for path, file in restic.list_files(snapshot).items()}


def _tell_progress(host: Host, say: Say, guest: str) -> Callable[[str], None]:
    """Return a function that passes on how far a copy is, once in half a minute."""
    last = host.now()

    def tell(text: str) -> None:
        nonlocal last
        if host.now() - last >= 30:
            last = host.now()
            say(f"{guest}: copying its backup: {text}")

    return tell


def follow_rename(own: Restic, backup: Backup, name: str) -> None:
    """Give a backup, and the others of its guest, to another name. Raises ResticError."""
    snapshots = own.snapshots(tags=TAGS)
    # Notes are followed in the order of their times, and an earlier release follows them by name alone.
    earlier = [note.at for note in snapshots if RENAMED in note.tags]
    made = [each.at for each in parse_backups(snapshots) if (each.guest, each.uuid) == (backup.guest, backup.uuid)]
    catalog.note_rename(own, backup.guest, name, max([backup.at, *earlier, *made]) + RENAME_GAP_S, backup.uuid)


class Comparison:
    """Two backups of one repository. restic is asked once for all disks. Methods raise ResticError."""

    def __init__(self, restic: Restic, old: Backup | None, new: Backup, known: Differences | None = None) -> None:
        self._restic = restic
        self._old = old
        self._new = new
        self._files: dict[str, dict[str, StoredFile]] = {}
        self.differences = known
        """``known``, from whoever made the new backup; or else restic's answer, once it has been asked."""

    def plan(self, target: str, *, is_empty: bool = False, is_back: bool = False) -> DiskChange:
        """Return what brings a disk from the old backup to the new one, or back; or an empty disk to the new one.

        Raises UserError if the new one is not whole.
        """
        old = self._old
        new = self._new
        try:
            if is_empty or old is None or target not in old.disks:
                return plan_change((), 0, self._list_pieces(new, target), new.disks[target])
            before, after = self._find_different(old, target)
        except ValueError as error:
            raise UserError(about(new.guest, f"backup {new.id} is refused: {error}")) from None
        sides = [(before, old.disks[target]), (after, new.disks[target])]
        first, second = reversed(sides) if is_back else sides
        return plan_change(*first, *second)

    def _list_pieces(self, backup: Backup, target: str) -> set[int]:
        if backup.id not in self._files:
            self._files[backup.id] = self._restic.list_files(backup.id)
        files = self._files[backup.id]
        size = backup.disks[target]
        if plan_change((), 0, parse_pieces(files, target, size), size).size != count_data(backup, target):
            raise ValueError(f"it {NOT_WHOLE}")
        return set(catalog.find_pieces(files, target))

    def _find_different(self, old: Backup, target: str) -> tuple[Collection[int], Collection[int]]:
        """Return the pieces of each of the backups that the other one does not have."""
        new = self._new
        old_size = old.disks[target]
        new_size = self._new.disks[target]
        if piece_size(old_size) != piece_size(new_size):
            return self._list_pieces(old, target), self._list_pieces(new, target)
        if self.differences is None:
            self.differences = self._restic.compare(old.id, new.id)
        before = parse_pieces(self.differences.old, target, old_size)
        after = parse_pieces(self.differences.new, target, new_size)
        more = plan_change((), 0, after, new_size).size - plan_change((), 0, before, old_size).size
        # So the new one is whole if the old one was, and nobody lists all pieces.
        if count_data(old, target) + more != count_data(new, target):
            raise ValueError(f"it {NOT_WHOLE}")
        return before, after


def write_differences(
    host: Host,
    restic: Restic,
    new: Backup,
    target: str,
    disk: Disk,
    change: DiskChange,
    *,
    say: Say = say_nothing,
    blocks: Iterable[tuple[bytes, int]] | None = None,
) -> None:
    """Bring a disk to a backup of this repository, by the change that a ``Comparison`` has planned, and flush it.

    ``blocks`` are the bytes that differ in its pieces, with their offsets. After an interruption the same call
    completes the disk, and the change that is planned with ``is_back`` takes it back. Raises UserError, CommandError.
    """
    size = new.disks[target]
    reader = PieceReader(host, restic, new, target, is_secret=bool(disk.image.encryption), only=change.pieces, say=say)
    with layers.reach(host, disk, write=True) as access, qemu_nbd.open_image(host, access) as image:
        if image.size < size:
            raise UserError(about(disk.image.label, f"too small: {image.size} bytes ({target} has {size})"))
        # First, as it makes room.
        for start, length in change.zeros:
            if start < image.size:
                image.write_zeros(min(length, image.size - start), start)
        try:
            if blocks is None:
                reader.read(image.write_if_other, "writing")
            for data, offset in blocks or ():
                image.write_if_other(data, offset)
        except CommandError:
            # An image that has forgotten what it has just allocated could not give that room back.
            with contextlib.suppress(CommandError):
                image.close()
            raise
        if change.pieces:
            image.touch()
