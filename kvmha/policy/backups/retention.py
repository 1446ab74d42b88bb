"""Which backups of a guest are kept.

Invariant: the newest backup of a UUID is never outdated. Functions take backups in the order in which they were made.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.renamed_backups import split_by_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.time_window import parse_window
from kvmha.policy.values.units import CLOCK_AHEAD_S, DAY_S

THURSDAY = 3
"""The day of the week of 1970-01-01, counted from Monday."""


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
