"""Copy the backups to the second repository, and remove those that are not to be kept, with their data."""

from __future__ import annotations

from kvmha.backup import cluster_records, repository, schedule, store
from kvmha.backup.repository import open_repository
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy import backup_upkeep
from kvmha.tools.restic import RepositoryMissingError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.backup_plan import ClusterBackups


def do_upkeep(host: Host) -> str:
    """Do what is due if it is this node's turn; return why it failed, or nothing. Raises UserError, CommandError."""
    known, now = cluster_records.read(host), host.wall_clock()
    if known is None or not backup_upkeep.list_due_tasks(known, now=now, utc_offset_s=schedule.local_offset_s(now)):
        return ""
    if backup_upkeep.choose_node(schedule.gather_snapshot(host)) != own_name(host):
        return ""
    done = known.upkeep
    failures: list[str] = []
    with cluster_records.only_work(host, "the upkeep of the repositories"):
        for task in backup_upkeep.list_due_tasks(known, now=now, utc_offset_s=schedule.local_offset_s(now)):
            try:
                if task == backup_upkeep.COPY:
                    _copy_offsite(host, known)
                else:
                    _remove_old(host, known, is_offsite=task == backup_upkeep.PRUNE_OFFSITE)
                done = done.replace(**{task: now})
            except (CommandError, UserError) as error:
                address = known.settings.repository if task == backup_upkeep.PRUNE else known.settings.offsite
                failures.append(f"{address}: {error}")
    failure = "; ".join(failures)
    cluster_records.record_upkeep(host, done.replace(failed_at=now if failure else 0.0, failure=failure))
    return failure


def _remove_old(host: Host, known: ClusterBackups, *, is_offsite: bool) -> None:
    """Remove old backups and their data. restic locks the repository for both, also against backups of other nodes."""
    restic = open_repository(host, known.settings, is_offsite=is_offsite)
    for guest in known.backups:
        store.forget_old(restic, guest, known.settings.keep_of_guest(guest))
    restic.prune()


def _copy_offsite(host: Host, known: ClusterBackups) -> None:
    """Copy what the second repository lacks; it is made for the first copy, and never again."""
    source, offsite = (open_repository(host, known.settings, is_offsite=is_offsite) for is_offsite in (False, True))
    try:
        store.copy_offsite(source, offsite)
    except RepositoryMissingError:
        if known.upkeep.copied_at:
            raise
        repository.create(host, offsite, like=source)
        store.copy_offsite(source, offsite)
