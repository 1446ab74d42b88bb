"""Copy the backups to the second repository; verify both, and remove from both what is not to be kept."""

from __future__ import annotations

import contextlib

from kvmha.backup import node_work, removal, schedule
from kvmha.errors import UserError
from kvmha.guest_data import live_cluster
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy import backup_upkeep
from kvmha.policy.backup_upkeep import COPY, PARTS, PRUNE, PRUNE_OFFSITE, VERIFY, VERIFY_OFFSITE
from kvmha.record import Record
from kvmha.repositories import cluster_records, repository, store
from kvmha.repositories.catalog import TAGS, Catalog
from kvmha.repositories.repository import open_repository
from kvmha.tools.restic import RepositoryDamagedError, RepositoryMissingError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from kvmha.host import Host
    from kvmha.operations.progress import Say
    from kvmha.policy.backup_plan import BackupSettings, ClusterBackups
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic

LOCK = "/run/kvmha/backup-upkeep.lock"

LOOK_INTERVAL_S = 300.0
"""How often backups that are due are made during a copy or a verification, as kvmha-backup.timer would."""

TASK_WORDS = {
    COPY: "get copies of new backups",
    **dict.fromkeys((VERIFY, VERIFY_OFFSITE), "be verified"),
    **dict.fromkeys((PRUNE, PRUNE_OFFSITE), "lose the backups that are not to be kept"),
}


class MaintenanceProblem(Record):
    """What went wrong with a repository."""

    address: str
    message: str
    is_damage: bool = False
    is_alert_due: bool = False
    """It is damaged, and was not before."""

    @property
    def sentence(self) -> str:
        """The repository and its problem, for people."""
        return f"{self.address}: {'damaged: ' * self.is_damage}{self.message}"


def maintain_repositories(host: Host, meanwhile: Callable[[], object] = lambda: None) -> tuple[MaintenanceProblem, ...]:
    """Do what is due if it is this node's turn. Raises UserError, CommandError.

    ``meanwhile`` is called every few minutes while backups can be made.
    """
    lock = host.lock(LOCK, timeout=0.0)
    if lock is None:
        return ()
    try:
        return tuple(_do_tasks(host, _every(host, LOOK_INTERVAL_S, meanwhile)))
    finally:
        host.unlock(lock)


def describe_due_tasks(host: Host) -> Iterator[str]:
    """Yield a line for each task that ``maintain_repositories`` would do now; change nothing."""
    lock = host.lock(LOCK, timeout=0.0)
    if lock is None:
        return
    host.unlock(lock)
    described: set[str] = set()
    while found := _find_task(host, described):
        known, task = found
        described.add(task)
        address = known.settings.repository if task in (VERIFY, PRUNE) else known.settings.offsite
        yield f"{address}: would {TASK_WORDS[task]}"


def _do_tasks(host: Host, watch: Callable[[], None]) -> Iterator[MaintenanceProblem]:
    tried: set[str] = set()
    failures: list[str] = []
    # Each task may take hours, and what one finds decides about the next.
    while found := _find_task(host, tried):
        known, task = found
        tried.add(task)
        is_offsite = task not in (VERIFY, PRUNE)
        address = known.settings.offsite if is_offsite else known.settings.repository
        try:
            if task in (VERIFY, VERIFY_OFFSITE):
                yield from verify(host, known, is_offsite=is_offsite, is_whole=False, watch=watch)
                continue
            begun = host.wall_clock()
            if task == COPY:
                _copy_offsite(host, known, watch)
            else:
                _remove_old(host, known, is_offsite=is_offsite)
            cluster_records.record_maintenance(host, **{task: begun})
        except (CommandError, UserError) as error:
            failures.append(f"{address}: {error}")
            yield MaintenanceProblem(address=address, message=str(error))
    if failures or (tried and cluster_records.read_known(host).upkeep.failure):
        failed_at = host.wall_clock() if failures else 0.0
        cluster_records.record_maintenance(host, failed_at=failed_at, failure="; ".join(failures))


def _find_task(host: Host, tried: set[str]) -> tuple[ClusterBackups, str] | None:
    known, now = cluster_records.read(host), host.wall_clock()
    due = backup_upkeep.list_due_tasks(known, now=now, utc_offset_s=schedule.local_offset_s(now)) if known else ()
    tasks = [task for task in due if task not in tried]
    if known is None or not tasks:
        return None
    snapshot = live_cluster.gather_snapshot(host)
    return next(((known, task) for task in tasks if backup_upkeep.choose_node(snapshot, task) == own_name(host)), None)


def _every(host: Host, interval_s: float, call: Callable[[], object]) -> Callable[[], None]:
    """Return a function that makes a call if the last one is that long ago."""
    last = host.now()

    def watch() -> None:
        nonlocal last
        if host.now() - last >= interval_s:
            # A cluster that does not answer for a moment does not end a long copy.
            with contextlib.suppress(CommandError, UserError):
                call()
            last = host.now()

    return watch


def verify(
    host: Host, known: ClusterBackups, *, is_offsite: bool, is_whole: bool, watch: Callable[[], object] = lambda: None
) -> Iterator[MaintenanceProblem]:
    """Read a repository's data, or the part that is next; have the cluster keep what came of it, and yield damage.

    Raises UserError, CommandError.
    """
    restic, prefix = open_repository(host, known.settings, is_offsite=is_offsite), "offsite_" if is_offsite else ""
    parts, damage = getattr(known.upkeep, f"{prefix}verified_parts"), ""
    was_damaged = bool(getattr(known.upkeep, f"{prefix}damage"))
    # Only all of it tells that it was repaired.
    part = (1, 1) if is_whole or was_damaged else (int(parts) % PARTS + 1, PARTS)
    try:
        restic.verify(*part, watch=watch)
    except RepositoryDamagedError as error:
        damage = str(error)
    fields = {"verified_at": host.wall_clock(), "verified_parts": parts + (not damage), "damage": damage}
    cluster_records.record_maintenance(host, **{prefix + name: value for name, value in fields.items()})
    if damage:
        yield MaintenanceProblem(
            address=restic.repository, message=damage, is_damage=True, is_alert_due=not was_damaged
        )


def verify_whole(host: Host, say: Say, *, is_dry_run: bool) -> Iterator[tuple[str, str]]:
    """Read all data of each repository; yield its address and its damage. A dry run only opens it.

    Raises UserError, CommandError.
    """
    known = cluster_records.read_known(host)
    for is_offsite in (False, True) if known.settings.offsite and known.upkeep.copied_at else (False,):
        address = known.settings.offsite if is_offsite else known.settings.repository
        if is_dry_run:
            open_repository(host, known.settings, is_offsite=is_offsite).snapshots()
            yield address, ""
        else:
            say(f"{address}: reading all data")
            yield address, "".join(each.message for each in verify(host, known, is_offsite=is_offsite, is_whole=True))


def prune(host: Host, settings: BackupSettings, known: ClusterBackups | None, *, is_dry_run: bool) -> Sequence[Backup]:
    """Remove the backups that are not to be kept, and return them: this cluster's, or without ``known`` all guests'.

    Raises UserError, CommandError.
    """
    restic = open_repository(host, settings)
    catalog = Catalog(host, restic)
    guests = list_own_guests(host, catalog, known) if known else sorted({backup.guest for backup in catalog.backups})
    pulled = removal.read_pulled(host, has_cluster=known is not None)
    if not is_dry_run:
        return removal.remove_old(host, restic, catalog, settings, guests, pulled)
    repository.refuse_unwritable(restic)
    return removal.choose_all_old(host, catalog, settings, guests, pulled)


def list_own_guests(host: Host, catalog: Catalog, known: ClusterBackups) -> list[str]:
    """Return the guests whose backups this cluster has made, or was told to go on from."""
    recorded = (guest for guest, record in sorted(known.backups.items()) if record.at)
    return [guest for guest in recorded if repository.find_foreign(host, catalog, known, guest) is None]


def _remove_old(host: Host, known: ClusterBackups, *, is_offsite: bool) -> None:
    restic = open_repository(host, known.settings, is_offsite=is_offsite)
    with node_work.only_work(host, "the removal of old backups"):
        catalog = Catalog(host, restic)
        pulled = removal.read_pulled(host, has_cluster=True)
        removal.remove_old(host, restic, catalog, known.settings, list_own_guests(host, catalog, known), pulled)


def _copy_offsite(host: Host, known: ClusterBackups, watch: Callable[[], object]) -> None:
    """Copy what the second repository lacks; it is made for the first copy, and never again."""
    source, offsite = (open_repository(host, known.settings, is_offsite=is_offsite) for is_offsite in (False, True))
    try:
        copy_backups(source, offsite, watch)
    except RepositoryMissingError:
        if known.upkeep.copied_at:
            raise
        repository.create(host, offsite, like=source)
        copy_backups(source, offsite, watch)


def copy_backups(restic: Restic, offsite: Restic, watch: Callable[[], object] = lambda: None) -> None:
    """Copy the backups that the second repository does not have yet. Raises ResticError."""
    for each in (restic, offsite):
        store.repair_index(each)
    offsite.copy_from(restic, tags=TAGS, watch=watch)
