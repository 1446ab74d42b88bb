"""Whose backups are, after renames: a name is only what a UUID was called at some time.

Invariant: a rename moves the backups of one UUID, and never those of another guest that has had the same name.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kvmha.record import Record

if TYPE_CHECKING:
    from kvmha.policy.backups.stored_backups import Backup


class Rename(Record):
    """A note in a repository: a guest's backups until a moment have another name."""

    at: float
    old: str
    new: str
    uuid: str = ""
    """Notes of earlier releases have none."""


def is_same_guest(uuid: str, other: str) -> bool:
    """Tell whether two UUIDs may be those of one guest; an empty one is not known."""
    return not uuid or not other or uuid.lower().replace("-", "") == other.lower().replace("-", "")


def follow_renames(backups: Sequence[Backup], renames: Iterable[Rename]) -> list[Backup]:
    """Return backups, given with the names that their guests had then, with the names that those have now."""
    names = [backup.guest for backup in backups]
    for rename in sorted(renames, key=lambda each: each.at):
        named = [place for place, each in enumerate(backups) if names[place] == rename.old and each.at < rename.at]
        uuid = rename.uuid or _infer_uuid(rename, [backups[place] for place in named], backups)
        if uuid is not None:
            for place in named:
                if is_same_guest(backups[place].uuid, uuid or ""):
                    names[place] = rename.new
    return [
        backup if name == backup.guest else backup.replace(guest=name, made_as=backup.guest)
        for backup, name in zip(backups, names)
    ]


def _infer_uuid(rename: Rename, named: Sequence[Backup], backups: Sequence[Backup]) -> str | None:
    """Return the UUID of the last guest with the old name; None if the renamed one has no backups left.

    A standby of an earlier release may have dated the note after the one that gives the old name to another guest.
    """
    last = max(named, key=lambda backup: backup.at, default=None)
    if last is None or not last.uuid:
        return ""
    later = (each for each in backups if each.uuid == last.uuid and each.at > rename.at)
    following = min(later, key=lambda backup: backup.at, default=None)
    is_kept = last.guest != rename.old and following is not None and following.guest == rename.old
    return None if is_kept else last.uuid


def find_owner(backups: Sequence[Backup], renames: Iterable[Rename], name: str) -> str:
    """Return the UUID of the guest that has got a name last, by the backups under that name; empty if not known."""
    last = backups[-1] if backups else None
    notes = [each for each in renames if each.new == name and each.uuid and (last is None or each.at > last.at)]
    return max(notes, key=lambda each: each.at).uuid if notes else last.uuid if last is not None else ""


def split_by_guest(backups: Sequence[Backup]) -> list[list[Backup]]:
    """Return the backups under one name by the guests that have had it; one without a UUID counts as the first's."""
    lines: dict[str, list[Backup]] = {}
    first = next((backup.uuid for backup in backups if backup.uuid), "")
    for backup in backups:
        lines.setdefault((backup.uuid or first).lower().replace("-", ""), []).append(backup)
    return list(lines.values())
