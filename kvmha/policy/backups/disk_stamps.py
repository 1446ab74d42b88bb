"""Whether a disk still holds the backup that was recorded for it, and which of its pieces are compared on a day.

Invariant: only a file proves that nothing has written to it. A device can only show that something has.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal

from kvmha.policy.backups.disk_pieces import GOLDEN, count_pieces
from kvmha.policy.sites.site_switch import DiskStamp
from kvmha.policy.values.units import DAY_S

StampVerdict = Literal["same", "unseen", "doubt", "written"]

SAME: Final = "same"
UNSEEN: Final = "unseen"
DOUBT: Final = "doubt"
WRITTEN: Final = "written"
VERDICTS: tuple[StampVerdict, ...] = (SAME, UNSEEN, DOUBT, WRITTEN)
"""A disk is unchanged; shows no write, but cannot prove that; may be another one; has been written to."""

CYCLE_S = 28 * DAY_S
"""Within so long each piece has its turn."""

OVERDUE_S = 31 * DAY_S

SAMPLES = 4
"""Pieces of a disk, beside its first, that show whether it was replaced, emptied or formatted."""


def judge_stamp(old: DiskStamp | None, new: DiskStamp | None) -> StampVerdict:
    """Return whether a disk was written between two stamps."""
    if old is None or new is None or not old.place or (old.place, old.counter) != (new.place, new.counter):
        return DOUBT
    if old.writes != new.writes:
        return WRITTEN
    if old.identity != new.identity:
        return DOUBT
    return SAME if old.identity else UNSEEN


def judge_stamps(old: Mapping[str, DiskStamp], new: Mapping[str, DiskStamp], targets: Iterable[str]) -> StampVerdict:
    """Return the worst verdict on these disks."""
    return max((judge_stamp(old.get(each), new.get(each)) for each in targets), key=VERDICTS.index, default=SAME)


def is_part_due(last_at: float, now: float) -> bool:
    """Tell whether the next part is to be compared; also after the clock was set back."""
    return abs(now - last_at) >= DAY_S


def is_overdue(compared_at: float, now: float) -> bool:
    """Tell whether a piece has gone without a comparison for too long to be trusted."""
    return now - compared_at > OVERDUE_S


def choose_samples(stored: Iterable[int]) -> set[int]:
    """Return the first piece, and some of those with data, spread evenly."""
    pieces = sorted(stored)
    return {0, *(pieces[len(pieces) * (number + 1) // SAMPLES - 1] for number in range(SAMPLES) if pieces)}


def choose_pieces(disk_size: int, last_at: float, now: float) -> set[int]:
    """Return the pieces whose turn has come since the last part, and one at least."""
    count = count_pieces(disk_size)
    passed = abs(now - last_at)
    due = {index for index in range(count) if (now - index * GOLDEN * CYCLE_S) % CYCLE_S <= passed}
    return due or {int(now // DAY_S) % count}


def advance_compared(compared_at: float, last_at: float, now: float) -> float:
    """Return since when every piece has been compared, once those of ``choose_pieces`` are."""
    return now if now - last_at >= CYCLE_S else min(max(compared_at, now - CYCLE_S), now)
