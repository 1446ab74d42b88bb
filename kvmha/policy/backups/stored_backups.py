"""The backups that a repository has of one guest: which are kept, which are another cluster's, which look wrong.

Invariant: the newest backup of a UUID is never outdated. Functions take backups in the order in which they were made.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.backups.renamed_backups import split_by_guest
from kvmha.policy.values.time_window import parse_window
from kvmha.policy.values.units import CLOCK_AHEAD_S, DAY_S
from kvmha.record import Record

# A backup that stores so many times the usual amount of so many before it is unusual.
SURGE_TIMES = 8
USUAL_OF = 7

# It has to be this share of the guest's data too, or this much: less is an ordinary update of an idle guest.
SURGE_SHARE = 0.25
SURGE_BYTES = 5 << 30

THURSDAY = 3
"""The day of the week of 1970-01-01, counted from Monday."""


class Backup(Record):
    """One backup of a guest."""

    id: str
    guest: str
    uuid: str
    at: float
    """When it was begun, as seconds since the epoch."""
    is_frozen: bool
    """The guest agent held the file systems still; otherwise it is like a disk after a power cut."""
    checkpoint: str
    disks: dict[str, int]
    """Bytes by target."""
    version: int = 1
    """Of how it is laid out. The first has pieces of zeros, and nothing of what follows."""
    data: Mapping[str, int] = {}
    """By target, the bytes of the pieces that it has."""
    identities: Mapping[str, str] = {}
    """By target, a word that is the same in another backup only for the very same disk."""
    order: float = 0.0
    """Its place among the guest's backups where that is not its time: one before it was dated later."""
    cluster: str = ""
    """A word for the cluster that made it."""
    is_by_hand: bool = False
    bytes_stored: int | None = None
    """What it added to the repository; None unless it was confirmed."""
    is_protected: bool = False
    """It stays until a person removes it."""
    is_aside: bool = False
    """The guest has not gone on from it, but at another site or from an earlier point. It is never the newest."""
    marks: tuple[str, ...] = ()
    """The ids of the snapshots that confirm and protect it."""
    made_as: str = ""
    """The name that its guest had then, if that was another."""
    pulled_at: float = 0.0
    """When it came from another site's repository, by this site's clock. That is its place, and its age to keep."""

    def make_record(self, node: str = "") -> BackupRecord:
        """Return the cluster's record of it, as the last backup of its guest."""
        return BackupRecord(at=self.at, id=self.id, node=node, is_frozen=self.is_frozen)


def choose_outdated(
    backups: Sequence[Backup],
    settings: BackupSettings,
    *,
    now: float,
    local_time: Callable[[float], Any],
    extended: Collection[str] = (),
) -> tuple[Backup, ...]:
    """Return the backups that are not to be kept. ``local_time`` is a function like time.localtime.

    Of the ``extended`` kinds of period one more is kept.
    """
    keep = settings.keep_of_guest(backups[0].guest) if backups else {}
    if not any(keep.values()):
        return ()
    if len(lines := split_by_guest(backups)) > 1:
        chosen = (choose_outdated(line, settings, now=now, local_time=local_time, extended=extended) for line in lines)
        old = {each.id for outdated in chosen for each in outdated}
        return tuple(backup for backup in backups if backup.id in old)
    # The dates that another site gives its backups do not decide which of them stay here.
    dated = [each.replace(at=each.pulled_at, is_by_hand=False) if each.pulled_at else each for each in backups]
    # Where the dates go back, either clock may have been the wrong one.
    datings = (dated, _raise_early_dates(dated, now))
    keep = {period: count + (period in extended) for period, count in keep.items() if count}
    kept = {name for dating in datings for name in _choose_kept(dating, settings, keep, now, local_time)}
    return tuple(backup for backup in backups[:-1] if backup.id not in kept)


def _raise_early_dates(backups: Sequence[Backup], now: float) -> list[Backup]:
    """Give a backup that is dated before an earlier one the latest date that it can have: that of the next."""
    latest = list(itertools.accumulate((backup.at for backup in backups), max))
    following = max(now, latest[-1])
    raised = []
    for backup, at in zip(reversed(backups), reversed(latest)):
        if backup.at >= at - CLOCK_AHEAD_S:
            following = backup.at
        raised.append(backup.replace(at=following))
    return raised[::-1]


def _choose_kept(
    backups: Sequence[Backup],
    settings: BackupSettings,
    keep: Mapping[str, int],
    now: float,
    local_time: Callable[[float], Any],
) -> set[str]:
    by_hand = [backup for backup in reversed(backups) if backup.is_by_hand][: settings.keep_by_hand]
    since = min(now, backups[-1].at) - settings.keep_within_s
    kept = {backup.id for backup in backups if backup.is_protected or backup.at >= since or backup in by_hand}
    kept.update([backup.id for backup in backups if not backup.is_aside][-1:])
    # A night is one day, also if its backups run past midnight.
    start_min, end_min = parse_window(settings.window) or (0, 0)
    day_start_s = start_min * 60 if 0 < end_min < start_min else 0
    for period, count in keep.items():
        last: dict[object, str] = {}
        for backup in (backup for backup in reversed(backups) if backup not in by_hand):
            at = backup.at - day_start_s
            last.setdefault(_find_period(period, at, local_time(at)), backup.id)
        kept.update(list(last.values())[:count])
    return kept


def _find_period(period: str, at: float, local: Any) -> object:
    day = (at + local.tm_gmtoff) // DAY_S
    periods = {
        "hourly": at // 3600,
        "daily": day,
        "weekly": (day + THURSDAY) // 7,
        "monthly": (local.tm_year, local.tm_mon),
        "yearly": local.tm_year,
    }
    return periods[period]


def find_foreign(backups: Sequence[Backup], record: BackupRecord, cluster: str) -> Backup | None:
    """Return the newest backup if a cluster with this record of its last one does not know it.

    The cluster is new then, or was set back, and its guest may have an empty disk.
    """
    places = [place for place, each in enumerate(backups) if each.id == record.id or abs(each.at - record.at) < 0.06]
    later = backups[places[-1] + 1 :] if places else [each for each in backups if each.at > record.at]
    if record.at:
        # A run that failed left such a backup without a record.
        later = [each for each in later if each.version > 1]
    # Its node died, or lost its quorum, before the cluster had the record.
    is_unrecorded = bool(cluster) and [each.cluster for each in later] == [cluster]
    return later[-1] if later and not is_unrecorded else None


def find_usual(earlier: Sequence[Backup], stored: int, data: int) -> int | None:
    """Return what a guest's backups usually store, if one of so much data has now stored far more; else None."""
    amounts = sorted([backup.bytes_stored for backup in earlier if backup.bytes_stored is not None][-USUAL_OF:])
    if not amounts or stored < min(SURGE_SHARE * data, SURGE_BYTES) or stored < 1 << 20:
        return None
    usual = amounts[(len(amounts) - 1) // 2]
    return usual if stored > SURGE_TIMES * usual else None
