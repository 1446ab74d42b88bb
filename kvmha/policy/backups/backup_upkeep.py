"""Maintenance of the repositories: copies to the second one; in both, checks of the data and removal of old backups.

Invariant: one node does it. It removes only while no node makes a backup, as that keeps all others from writing, and
nothing from a repository that is damaged.
"""

from __future__ import annotations

from typing import Any

from kvmha.policy.backups import backup_plan, backup_records
from kvmha.policy.backups.backup_plan import ClusterBackups
from kvmha.policy.backups.backup_records import UpkeepRecord
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.values.formats import format_age
from kvmha.policy.values.units import DAY_S
from kvmha.record import Record

# The tasks, by the field of the record that has when each was done.
COPY = "copied_at"
PRUNE = "pruned_at"
PRUNE_OFFSITE = "offsite_pruned_at"
VERIFY = "verified_at"
VERIFY_OFFSITE = "offsite_verified_at"

# The two repositories, as cluster.yaml calls them.
REPOSITORY = "repository"
OFFSITE = "offsite"

PRUNE_S = VERIFY_S = 7 * DAY_S
RETRY_S = 3600

PARTS = 5
"""Each week one of so many parts of the data is read."""


class RepositoryState(Record):
    """One repository at a moment."""

    name: str
    address: str
    verified_age_s: float | None
    """None for never."""
    copied_age_s: float | None = None
    """Of the second one: the age of its last copy."""
    damage: str = ""
    is_verify_overdue: bool = False
    is_copy_overdue: bool = False

    @property
    def problem(self) -> str:
        """What is not well with it; empty if all is."""
        if self.damage:
            return f"damaged: {self.damage}"
        if self.is_copy_overdue:
            return f"lacks backups, {format_done('copied', self.copied_age_s)}"
        return format_done("verified", self.verified_age_s) if self.is_verify_overdue else ""


def format_done(word: str, age_s: float | None) -> str:
    """Return when something was last done."""
    return f"never {word}" if age_s is None else f"{word} {format_age(age_s)}"


def judge_repositories(known: ClusterBackups, *, now: float) -> tuple[RepositoryState, ...]:
    """Return the state of the repository, and of the second one if there is one."""
    done = _without_future(known.upkeep, now)
    settings = known.settings

    def age(at: float) -> float | None:
        return max(now - at, 0.0) if at else None

    def is_late(at: float, interval_s: float) -> bool:
        return (age(at or done.first_at) or 0.0) > 2 * interval_s

    first = RepositoryState(
        name=REPOSITORY,
        address=settings.repository,
        verified_age_s=age(done.verified_at),
        damage=done.damage,
        is_verify_overdue=is_late(done.verified_at, VERIFY_S),
    )
    second = RepositoryState(
        name=OFFSITE,
        address=settings.offsite,
        verified_age_s=age(done.offsite_verified_at),
        damage=done.offsite_damage,
        is_verify_overdue=is_late(done.offsite_verified_at, VERIFY_S),
        copied_age_s=age(done.copied_at),
        is_copy_overdue=_last_stored_at(known, now) > done.copied_at
        and is_late(done.copied_at, max(settings.every_s, DAY_S)),
    )
    return (first, second) if settings.offsite else (first,)


def list_due_tasks(known: ClusterBackups, *, now: float, utc_offset_s: int = 0) -> tuple[str, ...]:
    """Return what is to be done for the repositories now, in this order.

    The copy does not wait for the window, which backups may fill. The others wait for it for a day.
    """
    done = _without_future(known.upkeep, now)
    settings = known.settings
    stored_at = _last_stored_at(known, now)
    if not stored_at or 0 <= now - known.upkeep.failed_at < RETRY_S:
        return ()
    is_open = backup_plan.next_opening(now, settings.window, utc_offset_s) <= now

    def is_due(at: float, interval_s: float) -> bool:
        late_s = now - at - interval_s if at else max(now - (done.first_at or now), 0.0)
        return late_s >= (0 if is_open else DAY_S)

    has_copies = bool(settings.offsite and done.copied_at)
    # After the first one: what the second lacks would be copied again.
    is_offsite_next = REPOSITORY in settings.append_only or done.offsite_pruned_at <= done.pruned_at > 0
    due = {
        COPY: bool(settings.offsite) and stored_at > done.copied_at,
        VERIFY: is_due(done.verified_at, VERIFY_S),
        PRUNE: is_due(done.pruned_at, PRUNE_S) and not done.damage and REPOSITORY not in settings.append_only,
        VERIFY_OFFSITE: has_copies and is_due(done.offsite_verified_at, VERIFY_S),
        # While the first is damaged, the second may have the only whole backups.
        PRUNE_OFFSITE: has_copies
        and is_offsite_next
        and not (done.damage or done.offsite_damage)
        and is_due(done.offsite_pruned_at, PRUNE_S - DAY_S)
        and OFFSITE not in settings.append_only,
    }
    return tuple(task for task in due if due[task])


def _without_future(done: UpkeepRecord, now: float) -> UpkeepRecord:
    """Return the record without times in the future, which are those of a clock that was wrong."""
    names = (COPY, PRUNE, PRUNE_OFFSITE, VERIFY, VERIFY_OFFSITE, "first_at")
    cleared: dict[str, Any] = {name: 0.0 for name in names if not backup_records.is_past(getattr(done, name), now)}
    return done.replace(**cleared)


def _last_stored_at(known: ClusterBackups, now: float) -> float:
    """Return when the last backup was finished, or pulled; 0 for never."""
    made = (record for record in known.backups.values() if record.at and backup_records.is_past(record.at, now))
    pulled_at = known.pulled_at if backup_records.is_past(known.pulled_at, now) else 0.0
    return max([pulled_at, *(record.at + record.seconds for record in made)])


def choose_node(snapshot: ClusterSnapshot, task: str = PRUNE) -> str:
    """Return the node that does a task, the first one by name that is usable; nothing if it has to wait."""
    if snapshot.is_quorate is not True or (task in (PRUNE, PRUNE_OFFSITE) and backup_plan.running_backups(snapshot)):
        return ""
    return min((node.name for node in snapshot.members if node.is_usable), default="")
