"""A backup that stores far more than those before it, as after ransomware has encrypted its guest."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.policy.backups.stored_backups import Backup

# A backup that stores so many times the usual amount of so many before it is unusual.
SURGE_TIMES = 8
USUAL_OF = 7

# It has to be this share of the guest's data too, or this much: less is an ordinary update of an idle guest.
SURGE_SHARE = 0.25
SURGE_BYTES = 5 << 30


def find_usual(earlier: Sequence[Backup], stored: int, data: int) -> int | None:
    """Return what a guest's backups usually store, if one of so much data has now stored far more; else None."""
    amounts = sorted([backup.bytes_stored for backup in earlier if backup.bytes_stored is not None][-USUAL_OF:])
    if not amounts or stored < min(SURGE_SHARE * data, SURGE_BYTES) or stored < 1 << 20:
        return None
    usual = amounts[(len(amounts) - 1) // 2]
    return usual if stored > SURGE_TIMES * usual else None
