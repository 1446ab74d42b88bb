"""The state of all guests' backups and of the repositories, from the cluster and from the repository."""

from __future__ import annotations

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.repository import StoredState
from kvmha.cluster.state import cluster_source
from kvmha.errors import UserError
from kvmha.features.backup import schedule
from kvmha.host import CommandError, Host
from kvmha.policy.backups import backup_plan, backup_upkeep
from kvmha.policy.backups.backup_plan import ClusterBackups, GuestBackupState
from kvmha.policy.backups.backup_upkeep import RepositoryState
from kvmha.record import Record
from kvmha.tools.pacemaker.pacemaker_errors import no_answer_error

STATUS_TIMEOUT_S = 15.0
"""Seconds for the repository; without its answer the status has what the cluster knows."""


class BackupStatus(Record):
    """The backups of a cluster at one moment."""

    at: float
    known: ClusterBackups
    stored: StoredState
    guests: tuple[GuestBackupState, ...]
    repositories: tuple[RepositoryState, ...]
    repository_error: str
    """Why the repository has not answered; the ages are then those that the cluster knows."""

    @property
    def is_well(self) -> bool:
        """Whether no guest and no repository has a problem."""
        problems = (self.repository_error, self.known.upkeep.failure, *(place.problem for place in self.repositories))
        return all(guest.is_well for guest in self.guests) and not any(problems) and not self.stored.foreign


def read_status(host: Host) -> BackupStatus:
    """Return the status. Raises UserError if no cluster answers, or no backups are set up."""
    try:
        snapshot = cluster_source.gather_live_snapshot(host)
    except CommandError as error:
        raise no_answer_error(error) from None
    known = snapshot.backups
    repository_error = ""
    if known is None:
        raise UserError(cluster_records.NOT_SET_UP)
    stored = StoredState(last=known.backups)
    try:
        repository.refuse_missing_programs(host)
        names = [guest.name for guest in snapshot.guests if known.settings.of_guest(guest.name).every_s]
        stored = repository.read_state(host, known, names, timeout=STATUS_TIMEOUT_S)
    except (CommandError, UserError) as error:
        repository_error = str(error)
    known = known.with_stored(stored.last)
    now = host.wall_clock()
    guests = backup_plan.judge_backups(
        snapshot.replace(backups=known), now=now, utc_offset_s=schedule.local_offset_s(now)
    )
    return BackupStatus(
        at=now,
        known=known,
        stored=stored,
        guests=guests,
        repository_error=repository_error,
        repositories=backup_upkeep.judge_repositories(known, now=now),
    )
