"""What a standby concludes from the other site's backups: whose they are, which one is next, and the rates.

Functions take backups in the order in which they were made.
"""

from __future__ import annotations

import uuid as uuids
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from kvmha.policy.backups.backup_records import is_past
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import REPLICA, TAKING, Pull, Replica, SiteState, is_done
from kvmha.policy.values.units import DAY_S
from kvmha.remedy import advise

MOST_REPLICAS = 500
"""More guests than any cluster has; their records would burst a cluster's configuration."""

LASTING_S = 3600.0
"""After so long people hear of a failure."""

MEASURED_BYTES = 64 << 20
"""The time of a smaller copy says little of the line."""

FAILURE_LIMIT = 300
"""Letters of a failure that are recorded."""


def format_uuid(backup: Backup) -> str:
    """Return the UUID of a backup's guest as libvirt writes it; nothing if it has none."""
    return str(uuids.UUID(backup.uuid)) if backup.uuid else ""


def list_guests(backups: Iterable[Backup]) -> dict[str, list[Backup]]:
    """Return by guest its backups. A guest that has had two names, without being renamed, has the later one."""
    by_guest: dict[str, list[Backup]] = {}
    names = {}
    for backup in (backup for backup in backups if not backup.is_aside):
        by_guest.setdefault(backup.guest, []).append(backup)
        names[format_uuid(backup)] = backup.guest
    return {guest: own for guest, own in by_guest.items() if not own[-1].uuid or names[format_uuid(own[-1])] == guest}


def name_uuids(guests: Mapping[str, Sequence[Backup]]) -> dict[str, str]:
    """Return the names in a result of ``list_guests`` by UUID."""
    return {format_uuid(own[-1]): guest for guest, own in guests.items() if own[-1].uuid}


def format_same_uuid(old: str, new: str) -> str:
    """Return why a guest is not pulled under its new name."""
    return f"not pulled: the site replica {old} has the same UUID, and has not been renamed to {new}"


def format_pull_condition(replica: Replica) -> str:
    """Return the condition of a pull as a remedy; nothing unless the last one has failed."""
    return f"its pull fails: {replica.failure}; when that is solved:" if replica.failure else ""


def format_rename_remedy(replica: Replica, holder: Replica | None, *, is_holder_renamed: bool) -> str:
    """Return what lets a replica get its guest's new name; ``holder`` is the replica that has that name."""
    for each in filter(None, (replica, holder)):
        if each.state != REPLICA:
            return "run " + advise(f"kvmha site back {each.guest}") + ", then " + advise("kvmha site pull")
    if holder is None or is_holder_renamed:
        return advise("kvmha site pull", "tries again") + ", and prints the reason"
    return "an earlier guest's site replica has that name: " + advise(f"kvmha site forget {holder.guest}", "deletes it")


def choose_rename(waiting: Mapping[str, str], taken: Collection[str]) -> tuple[str, str] | None:
    """Return the old and the new name of the replica to rename next; of guests that swap names, one steps aside."""
    for old, new in waiting.items():
        if new not in taken:
            return old, new
    for old, new in waiting.items():
        for _ in waiting:
            new = waiting.get(new, "")
            if new == old and (spare := f"{old[:90]}.renamed") not in taken:
                return old, spare
    return None


def is_backward(replica: Replica, backups: Sequence[Backup], new: Backup) -> bool:
    """Tell whether a replica has later data than a backup, as when the other site has lost its last ones."""
    before = backups[: backups.index(new)]
    return bool(replica.backup) and new.at < replica.at and not any(each.at == replica.at for each in before)


def list_backdated(backups: Sequence[Backup]) -> list[Backup]:
    """Return the copies, given in the order in which they came, that are dated before one that came earlier."""
    latest = 0.0
    backdated = []
    for backup in (backup for backup in backups if backup.pulled_at):
        backdated += [backup] if backup.at < latest else []
        latest = max(latest, backup.at)
    return backdated


def estimate_copy(replica: Replica, backups: Sequence[Backup], new: Backup) -> int:
    """Return the bytes that cross the line for a backup: what was stored since the replica's, and no more than all."""
    data = sum({**new.disks, **new.data}.values())
    since = [each for each in backups[: backups.index(new) + 1] if not replica.backup or each.at > replica.at]
    return min(sum(each.bytes_stored or 0 for each in since), data)


def find_change_rate(backups: Sequence[Backup]) -> float:
    """Return the bytes per second that a guest's backups have added in their last day, or since the one before."""
    made = [backup for backup in backups if not backup.pulled_at]
    recent = [*[each for each in made[:-1] if each.at <= made[-1].at - DAY_S][-1:]] if made else []
    recent += [each for each in made if made[-1].at - DAY_S < each.at <= made[-1].at]
    seconds = recent[-1].at - recent[0].at if recent else 0.0
    # Two backups by hand within a minute are no rate.
    return round(sum(each.bytes_stored or 0 for each in recent[1:]) / max(seconds, 900.0), 1)


def judge_clock(pull: Pull, last: Iterable[Backup], replicas: Iterable[Replica], now: float) -> Pull:
    """Return the record with how far the other site's clock is ahead, by the last backup of each of its guests."""
    dates = [backup.at for backup in last]
    latest = max(dates, default=0.0)
    if latest > now:
        return pull.replace(clock_ahead_s=max(round(latest - now + 0.5), pull.clock_ahead_s), ahead_at=latest)
    if pull.ahead_at in (*dates, *(replica.at for replica in replicas if replica.backup)):
        return pull
    return pull.replace(clock_ahead_s=0.0, ahead_at=0.0)


def list_counting(backups: Sequence[Backup], now: float) -> list[Backup]:
    """Return the backups that are not dated ahead."""
    return [backup for backup in backups if is_past(backup.at, now)]


def note_failure(record: Replica | Pull, failure: str, now: float) -> dict[str, Any]:
    """Return the fields of a record after a try, which has failed for that reason, or has not."""
    if not failure:
        return {"failure": "", "failed_at": 0.0, "is_alerted": False}
    text = "".join(letter if letter.isprintable() else " " for letter in failure[:FAILURE_LIMIT])
    return {"failure": text, "failed_at": record.failed_at or now}


def is_alert_due(record: Replica | Pull, now: float) -> bool:
    """Tell whether people are to hear of a failure now: it has lasted, and they have not."""
    return bool(record.failure and record.failed_at) and not record.is_alerted and now - record.failed_at >= LASTING_S


def is_switch_stuck(replica: Replica, now: float) -> bool:
    """Tell whether people are to hear now that a switch has begun long ago, and it or its way back is unfinished."""
    is_unfinished = replica.state != REPLICA and not is_done(replica)
    return is_unfinished and replica.alerted_turn != replica.turn and now - replica.switched_at >= LASTING_S


def is_home_needed(state: SiteState) -> bool:
    """Tell whether a failed pull is a fault: once all guests are here, their home may be gone for good."""
    return any(each.state in (REPLICA, TAKING) for each in state.replicas.values()) or not (
        state.replicas or state.moved
    )
