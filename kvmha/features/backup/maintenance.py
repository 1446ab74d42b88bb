"""Copy the backups to the second repository; verify both, and remove from both what is not to be kept."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from kvmha.actions.backup_store import cluster_records, repository, store
from kvmha.actions.backup_store.catalog import TAGS, Catalog
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.command_frame.progress import Say
from kvmha.cluster.state import cluster_source, steady_clock
from kvmha.errors import UserError
from kvmha.features.backup import node_work, removal, schedule
from kvmha.host import CommandError, Host
from kvmha.nodes import lock, own_name
from kvmha.policy.backups import backup_upkeep
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import UpkeepRecord
from kvmha.policy.backups.backup_upkeep import COPY, PARTS, PRUNE, PRUNE_OFFSITE, VERIFY, VERIFY_OFFSITE
from kvmha.policy.backups.stored_backups import Backup
from kvmha.problem import Problem
from kvmha.remedy import about
from kvmha.store.files import UPKEEP_LOCK
from kvmha.tools.restic import RepositoryDamagedError, RepositoryMissingError, Restic

if TYPE_CHECKING:
    from kvmha.record import FieldOf

LOOK_INTERVAL_S = 300.0
"""How often backups that are due are made during a copy or a verification, as kvmha-backup.timer would."""

TASK_WORDS = {
    COPY: "get copies of new backups",
    **dict.fromkeys((VERIFY, VERIFY_OFFSITE), "be verified"),
    **dict.fromkeys((PRUNE, PRUNE_OFFSITE), "have its old backups removed"),
}


NEW_DAMAGE = "backup-damaged"
"""The code of a repository that is damaged, and was not before: an alert is due."""


def describe(problem: Problem) -> str:
    """Return a problem of a repository for people, with the repository as its subject."""
    return about(problem.subject, problem.said if problem.code == "failed" else "damaged: " + problem.said)


class Maintenance:
    """The maintenance of a cluster's repositories; a single machine overrides where its records are.

    Methods raise UserError, CommandError.
    """

    def __init__(self, host: Host) -> None:
        self.host = host

    def read(self) -> ClusterBackups | None:
        """Return what is known of the backups now; None if none are set up."""
        return cluster_records.read(self.host)

    def record(self, **fields: FieldOf[UpkeepRecord]) -> None:
        """Change these fields of the maintenance's record."""
        cluster_records.record_maintenance(self.host, **fields)

    def choose_task(self, due: Sequence[str]) -> str:
        """Return the first of these tasks that is this node's; nothing if none is."""
        snapshot = cluster_source.gather_live_snapshot(self.host)
        here = own_name(self.host)
        return next((task for task in due if backup_upkeep.choose_node(snapshot, task) == here), "")

    def create_repository(self, restic: Restic, like: Restic) -> None:
        """Make the second repository."""
        repository.create(self.host, restic, like=like)

    def plan(self) -> Iterator[tuple[str, str]]:
        """Yield the repository and the words of each task that is due here; change nothing."""
        for known, task in self._find_tasks():
            yield _find_address(known, task), f"would {TASK_WORDS[task]}"

    def run(self, watch: Callable[[], None] = lambda: None) -> Iterator[Problem]:
        """Do the tasks that are due here, and yield what goes wrong."""
        steady_clock.note(self.host)
        known = None
        failures = []
        for known, task in self._find_tasks():
            is_offsite = task not in (VERIFY, PRUNE)
            begun = self.host.wall_clock()
            try:
                if task in (VERIFY, VERIFY_OFFSITE):
                    yield from self.verify(known, is_offsite=is_offsite, is_whole=False, watch=watch)
                    continue
                if task == COPY:
                    self._copy_offsite(known, watch)
                else:
                    self._remove_old(known, is_offsite=is_offsite)
                done: dict[str, Any] = {task: begun}
                self.record(**done)
            except (CommandError, UserError, OSError) as error:
                failures.append(f"{_find_address(known, task)}: {error}")
                yield Problem(code="failed", subject=_find_address(known, task), said=str(error))
        if failures or (known is not None and known.upkeep.failure):
            self.record(failed_at=self.host.wall_clock() if failures else 0.0, failure="; ".join(failures))

    def _find_tasks(self) -> Iterator[tuple[ClusterBackups, str]]:
        """Yield each due task once. One may take hours, and what it finds decides about the next."""
        tried: set[str] = set()
        while known := self.read():
            now = self.host.wall_clock()
            due = backup_upkeep.list_due_tasks(known, now=now, utc_offset_s=schedule.local_offset_s(now))
            left = [task for task in due if task not in tried]
            if not (task := self.choose_task(left) if left else ""):
                return
            tried.add(task)
            yield known, task

    def verify(
        self, known: ClusterBackups, *, is_offsite: bool, is_whole: bool, watch: Callable[[], object] = lambda: None
    ) -> Iterator[Problem]:
        """Read a repository's data, or the part that is next; record what came of it, and yield damage."""
        restic = open_repository(self.host, known.settings, is_offsite=is_offsite)
        prefix = "offsite_" if is_offsite else ""
        parts = getattr(known.upkeep, f"{prefix}verified_parts")
        damage = ""
        was_damaged = bool(getattr(known.upkeep, f"{prefix}damage"))
        # Only all of it tells that it was repaired.
        part = (1, 1) if is_whole or was_damaged else (int(parts) % PARTS + 1, PARTS)
        try:
            restic.verify(*part, watch=watch)
        except RepositoryDamagedError as error:
            damage = str(error)
        fields = {"verified_at": self.host.wall_clock(), "verified_parts": parts + (not damage), "damage": damage}
        self.record(**{prefix + name: value for name, value in fields.items()})
        if damage:
            yield Problem(code="damaged" if was_damaged else NEW_DAMAGE, subject=restic.repository, said=damage)

    def _remove_old(self, known: ClusterBackups, *, is_offsite: bool) -> None:
        restic = open_repository(self.host, known.settings, is_offsite=is_offsite)
        with node_work.only_work(self.host, "the removal of old backups"):
            catalog = Catalog(self.host, restic)
            # After the catalog: a backup that replaces a replica's is then the newest, or named.
            guests = list_own_guests(self.host, catalog, known)
            pulled = (self.read() or known).pulled
            old = removal.choose_all_old(self.host, catalog, known.settings, guests, pulled)
            removal.remove_old(restic, catalog, old)

    def _copy_offsite(self, known: ClusterBackups, watch: Callable[[], object]) -> None:
        """Copy what the second repository lacks; it is made for the first copy, and never again."""
        source = open_repository(self.host, known.settings)
        offsite = open_repository(self.host, known.settings, is_offsite=True)
        try:
            copy_backups(source, offsite, watch)
        except RepositoryMissingError:
            if known.upkeep.copied_at:
                raise
            self.create_repository(offsite, source)
            copy_backups(source, offsite, watch)


def _find_address(known: ClusterBackups, task: str) -> str:
    return known.settings.repository if task in (VERIFY, PRUNE) else known.settings.offsite


def maintain_repositories(host: Host, meanwhile: Callable[[], object] = lambda: None) -> tuple[Problem, ...]:
    """Do what is due if it is this node's turn. Raises UserError, CommandError.

    ``meanwhile`` is called every few minutes while backups can be made.
    """
    with lock.try_to_hold(host, UPKEEP_LOCK.path) as is_free:
        return tuple(Maintenance(host).run(_every(host, LOOK_INTERVAL_S, meanwhile))) if is_free else ()


def describe_due_tasks(host: Host) -> list[str]:
    """Return a line for each task that ``maintain_repositories`` would do now; change nothing."""
    with lock.try_to_hold(host, UPKEEP_LOCK.path) as is_free:
        tasks = Maintenance(host).plan() if is_free else ()
    return [f"{address}: {words}" for address, words in tasks]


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


def verify_whole(host: Host, say: Say, on_result: Callable[[str, str], None], *, is_dry_run: bool) -> None:
    """Read all data of each repository; ``on_result`` gets its address and its damage. A dry run only opens it.

    Raises UserError, CommandError.
    """
    with operate(host, "backup verify", remedy="the same command reads all again", is_dry_run=is_dry_run) as operation:
        known = cluster_records.read_known(host)
        has_offsite_copy = known.settings.offsite and known.upkeep.copied_at
        places = (False, True) if has_offsite_copy else (False,)
        for is_offsite in places:
            restic = open_repository(host, known.settings, is_offsite=is_offsite)
            damage = ""
            if operation.proceed(by_transaction=True):
                say(f"{restic.repository}: reading all data")
                for problem in Maintenance(host).verify(known, is_offsite=is_offsite, is_whole=True):
                    damage = problem.said
                    operation.end(1)
            else:
                restic.snapshots()
            on_result(restic.repository, damage)


def prune(host: Host, settings: BackupSettings, known: ClusterBackups | None, *, is_dry_run: bool) -> Sequence[Backup]:
    """Remove the backups that are not to be kept, and return them: this cluster's, or without ``known`` all guests'.

    Raises UserError, CommandError.
    """
    with operate(host, "backup prune", is_dry_run=is_dry_run) as operation:
        restic = open_repository(host, settings)
        catalog = Catalog(host, restic)
        guests = list_own_guests(host, catalog, known) if known else sorted({each.guest for each in catalog.backups})
        pulled = removal.read_pulled(host, has_cluster=known is not None)
        old = removal.choose_all_old(host, catalog, settings, guests, pulled)
        repository.refuse_unwritable(restic)
        if operation.proceed():
            steady_clock.note(host)
            removal.remove_old(restic, catalog, old)
        return old


def list_own_guests(host: Host, catalog: Catalog, known: ClusterBackups) -> list[str]:
    """Return the guests whose backups this cluster has made, or was told to go on from."""
    recorded = (guest for guest, record in sorted(known.backups.items()) if record.at)
    return [guest for guest in recorded if repository.find_foreign(host, catalog, known, guest) is None]


def copy_backups(restic: Restic, offsite: Restic, watch: Callable[[], object] = lambda: None) -> None:
    """Copy the backups that the second repository does not have yet. Raises ResticError."""
    for each in (restic, offsite):
        store.repair_index(each)
    offsite.copy_from(restic, tags=TAGS, watch=watch)
