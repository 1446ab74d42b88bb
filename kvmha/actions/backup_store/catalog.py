"""What a repository has, and the one rule for which backups count: for status, restore, proof, base and removal.

restic also makes a snapshot of what it could read only in part. So a backup counts once a second, tiny snapshot with
the same host and time confirms it. One of the first format has none, and counts if it has all its pieces.

A snapshot's host is the name that its guest had then. That of a renamed guest is not changed, which a repository may
forbid: one more tiny snapshot says to which name the backups of a UUID until its time belong.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from kvmha.host import Host
from kvmha.policy.backups.backup_records import is_past
from kvmha.policy.backups.disk_pieces import SECOND, ZEROS, piece_index
from kvmha.policy.backups.renamed_backups import Rename, find_owner, follow_renames, is_same_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.tools.restic import QUERY_LIMIT, Restic, Snapshot, StoredFile

FORMATS = {"kvmha-1": 1, "kvmha-2": 2}
"""The tags of backups, with the version of how a guest is laid out in them."""

FORMAT = "kvmha-2"
NOTE = "kvmha-note"
RENAMED = "kvmha-renamed"
TAGS = (*FORMATS, NOTE, RENAMED)

FROZEN = "frozen"
BY_HAND = "by-hand"
UUID = "uuid="
CHECKPOINT = "checkpoint="
CLUSTER = "cluster="
ORDER = "order="
# What other tags begin with. The last three have a target and a value: disk=vda=1073741824.
DISK = "disk="
DATA = "data="
IDENTITY = "identity="

# The tags of notes.
CONFIRMED = "confirmed"
PROTECTED = "protected"
ASIDE = "aside"
STORED = "stored="

PULLED = "pulled="
"""In the note that confirms the copy of another site's backup: when it came."""

EXCEPT = "except="
"""In such a note too: the id of a snapshot of the same time that lacks a part, and that no note is about."""

SINCE = "since="
"""In a note that sets a backup aside: the guest's backups between that time and this one are aside too."""

OLD_NAME = "from="

# Why a backup does not count.
AHEAD = "is dated in the future"
UNCONFIRMED = "was not finished"
NOT_WHOLE = "lacks a part of its disks"


class Catalog:
    """The backups of a guest, or of all, at one moment. Methods raise ResticError."""

    def __init__(
        self, host: Host, restic: Restic, guest: str = "", *, timeout: float = QUERY_LIMIT, whole: Collection[str] = ()
    ) -> None:
        """``whole`` are the ids of backups that the cluster has recorded, which it does only with whole ones."""
        self._restic = restic
        snapshots = restic.snapshots(tags=TAGS, timeout=timeout)
        self._now = host.wall_clock()
        of_all = parse_backups(snapshots)
        self.backups = tuple(backup for backup in of_all if guest in ("", backup.guest))
        """In the order in which they were made, also those that do not count."""
        used = {mark for backup in of_all for mark in backup.marks}
        self.stray_notes = tuple(each.id for each in snapshots if NOTE in each.tags and each.id not in used)
        self._is_whole = dict.fromkeys(whole, True)
        self._renames = _parse_renames(snapshots)

    def of_guest(self, guest: str) -> tuple[Backup, ...]:
        """Return the backups of a guest but those that were not finished."""
        return tuple(backup for backup in self.backups if backup.guest == guest and is_finished(backup))

    def objection(self, backup: Backup) -> str:
        """Return why a backup does not count; nothing if it does."""
        if not is_finished(backup):
            return UNCONFIRMED
        if backup.version == 1 and not self.has_all_pieces(backup):
            return NOT_WHOLE
        return "" if is_past(backup.at, self._now) else AHEAD

    def has_all_pieces(self, backup: Backup) -> bool:
        """Tell it by the backup's list of files."""
        if backup.id not in self._is_whole:
            self._is_whole[backup.id] = is_whole(backup, self._restic.list_files(backup.id))
        return self._is_whole[backup.id]

    def newest(self, guest: str, until: float | None = None) -> Backup | None:
        """Return the last backup of a guest that counts, or the last that had been begun at a time.

        One of an earlier guest of that name is returned only for a time of which the present one has none.
        """
        owner = self.find_owner(guest)
        early = [each for each in reversed(self.of_guest(guest)) if until is None or each.at <= until]
        early.sort(key=lambda backup: not is_same_guest(backup.uuid, owner))
        return next((backup for backup in early if not backup.is_aside and not self.objection(backup)), None)

    def find_owner(self, guest: str) -> str:
        """Return the UUID of the guest that has a name now; empty if that is not known."""
        past = [each for each in self.of_guest(guest) if is_past(each.at, self._now) and not each.is_aside]
        return find_owner(past, self._renames, guest)

    def dated_ahead(self, guest: str) -> tuple[Backup, ...]:
        """Return the backups of a guest that a wrong clock has dated in the future."""
        return tuple(backup for backup in self.of_guest(guest) if not is_past(backup.at, self._now))


def is_finished(backup: Backup) -> bool:
    """Tell whether a backup was confirmed, or is from before there were confirmations."""
    return backup.version == 1 or backup.bytes_stored is not None


def find_backups(restic: Restic, guest: str = "", *, timeout: float = QUERY_LIMIT) -> tuple[Backup, ...]:
    """Return the finished backups of a guest, or of all, the oldest first. Raises ResticError."""
    backups = parse_backups(restic.snapshots(tags=TAGS, timeout=timeout))
    return tuple(backup for backup in backups if guest in ("", backup.guest) and is_finished(backup))


def is_whole(backup: Backup, files: Mapping[str, StoredFile]) -> bool:
    """Tell whether a backup has all pieces of all its disks."""
    return all(
        sum(file.size for path, file in files.items() if path.startswith(f"/{target}/")) == size
        for target, size in {**backup.disks, **backup.data}.items()
    )


def find_pieces(files: Mapping[str, StoredFile], target: str) -> dict[int, int]:
    """Return the time stamps of a disk's pieces by their numbers, but for those that are known to be zeros."""
    own = ((path, file) for path, file in files.items() if path.startswith(f"/{target}/"))
    return {piece_index(path): file.stamp for path, file in own if file.stamp != ZEROS * SECOND}


def confirm_backup(
    restic: Restic, backup: Backup, bytes_stored: int, *, pulled_at: float = 0.0, broken: Iterable[str] = ()
) -> Backup:
    """Have a backup count, but not the ``broken`` snapshots of its time. Raises ResticError."""
    pulled_at = round(pulled_at, 3)
    tags = (NOTE, CONFIRMED, f"{STORED}{bytes_stored}", *([f"{PULLED}{pulled_at}"] if pulled_at else []))
    tags += tuple(f"{EXCEPT}{name}" for name in broken)
    mark = restic.add_note(CONFIRMED, host=backup.made_as or backup.guest, at=backup.at, tags=tags)
    order = pulled_at or backup.order
    return backup.replace(bytes_stored=bytes_stored, marks=(mark,), pulled_at=pulled_at, order=order)


def protect_backup(restic: Restic, backup: Backup) -> None:
    """Have a backup stay until a person removes it. Raises ResticError."""
    if not backup.is_protected:
        restic.add_note(PROTECTED, host=backup.made_as or backup.guest, at=backup.at, tags=(NOTE, PROTECTED))


def set_aside(restic: Restic, backup: Backup) -> None:
    """Protect a backup that the guest does not go on from, so that only its id chooses it. Raises ResticError."""
    if not backup.is_aside:
        restic.add_note(ASIDE, host=backup.made_as or backup.guest, at=backup.at, tags=(NOTE, PROTECTED, ASIDE))


def set_aside_since(restic: Restic, backup: Backup, at: float) -> None:
    """Set a backup aside, and with it, unprotected, those of its guest between a time and it. Raises ResticError."""
    tags = (NOTE, PROTECTED, ASIDE, f"{SINCE}{at:.3f}")
    restic.add_note(ASIDE, host=backup.made_as or backup.guest, at=backup.at, tags=tags)


def note_rename(restic: Restic, old: str, new: str, at: float, uuid: str = "") -> None:
    """Give a guest's backups until a moment to its new name, unless that is done. Raises ResticError."""
    if not any(abs(note.at - at) < 0.01 for note in restic.snapshots(host=new, tags=(RENAMED,))):
        tags = (RENAMED, f"{OLD_NAME}{old}", *([f"{UUID}{uuid}"] if uuid else []))
        restic.add_note(RENAMED, host=new, at=at, tags=tags)


def format_tags(backup: Backup) -> tuple[str, ...]:
    """Return the tags of a backup's snapshot."""
    values = {UUID: backup.uuid, CHECKPOINT: backup.checkpoint, CLUSTER: backup.cluster, ORDER: backup.order}
    by_target: dict[str, Mapping[str, object]] = {DISK: backup.disks, DATA: backup.data, IDENTITY: backup.identities}
    return (
        FORMAT,
        *(tag for tag, is_so in ((FROZEN, backup.is_frozen), (BY_HAND, backup.is_by_hand)) if is_so),
        *(f"{prefix}{value}" for prefix, value in values.items() if value),
        *(f"{prefix}{target}={value}" for prefix, each in by_target.items() for target, value in each.items()),
    )


def parse_backups(snapshots: Sequence[Snapshot]) -> tuple[Backup, ...]:
    """Return the backups among snapshots, with what their notes say, in the order in which they were made."""
    notes: dict[tuple[str, int], list[Snapshot]] = {}
    for note in (snapshot for snapshot in snapshots if NOTE in snapshot.tags):
        notes.setdefault((note.host, round(note.at * 1000)), []).append(note)
    backups = []
    spans = []
    for snapshot in (snapshot for snapshot in snapshots if FORMATS.keys() & snapshot.tags):
        own = notes.get((snapshot.host, round(snapshot.at * 1000)), ())
        if any(f"{EXCEPT}{snapshot.original or snapshot.id}" in note.tags for note in own):
            own = ()
        backups.append(_parse_backup(snapshot, own))
        spans += [(backups[-1], float(since)) for note in own if (since := _find_value(note.tags, SINCE))]
    for last, at in spans:
        backups = [
            each.replace(is_aside=True) if each.uuid == last.uuid and at + 0.0005 < each.at < last.at else each
            for each in backups
        ]
    named = follow_renames(backups, _parse_renames(snapshots))
    return tuple(sorted(named, key=lambda backup: backup.order or backup.at))


def _parse_renames(snapshots: Iterable[Snapshot]) -> list[Rename]:
    return [
        Rename(at=note.at, old=_find_value(note.tags, OLD_NAME), new=note.host, uuid=_find_value(note.tags, UUID))
        for note in snapshots
        if RENAMED in note.tags
    ]


def _parse_backup(snapshot: Snapshot, notes: Sequence[Snapshot]) -> Backup:
    tags = snapshot.tags
    noted = [tag for note in notes for tag in note.tags]

    def by_target(prefix: str) -> dict[str, str]:
        return dict(tag[len(prefix) :].partition("=")[::2] for tag in tags if tag.startswith(prefix))

    return Backup(
        id=snapshot.id,
        guest=snapshot.host,
        uuid=_find_value(tags, UUID),
        at=snapshot.at,
        is_frozen=FROZEN in tags,
        checkpoint=_find_value(tags, CHECKPOINT),
        disks={target: int(size) for target, size in by_target(DISK).items()},
        version=max(FORMATS.get(tag, 0) for tag in tags),
        data={target: int(size) for target, size in by_target(DATA).items()},
        identities=by_target(IDENTITY),
        order=float(_find_value(noted, PULLED) or _find_value(tags, ORDER) or 0),
        pulled_at=float(_find_value(noted, PULLED) or 0),
        cluster=_find_value(tags, CLUSTER),
        is_by_hand=BY_HAND in tags,
        bytes_stored=int(_find_value(noted, STORED) or 0) if CONFIRMED in noted else None,
        is_protected=PROTECTED in noted,
        is_aside=ASIDE in noted,
        marks=tuple(note.id for note in notes),
    )


def _find_value(tags: Iterable[str], prefix: str) -> str:
    return next((tag[len(prefix) :] for tag in tags if tag.startswith(prefix)), "")
