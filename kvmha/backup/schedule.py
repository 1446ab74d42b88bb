"""Make the backups that are due on this node, one after the other."""

from __future__ import annotations

import time

from kvmha.backup import node_work
from kvmha.errors import UserError
from kvmha.facts.records import GUEST_AGENTS
from kvmha.gather import cluster_source
from kvmha.guest_data import live_cluster
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy import backup_plan
from kvmha.policy.backup_records import BackupRecord
from kvmha.record import Record
from kvmha.repositories import cluster_records, repository
from kvmha.tools.pacemaker import cib

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from kvmha.host import Host
    from kvmha.policy.backup_plan import BackupSettings

    MakeBackup = Callable[[Host, BackupSettings, str], BackupRecord]


class InterruptedBackup(Exception):
    """The cluster needed the guest, and ended its backup; it is made again as soon as it can be."""


class BackupOutcome(Record):
    """What came of one backup."""

    guest: str
    record: BackupRecord | None = None
    failure: str = ""
    """Why there is none."""
    is_interrupted: bool = False
    """The cluster ended the backup, which does not count as a failure."""
    is_alert_due: bool = False
    """The guest has no backup, or an overdue one, and nobody has heard of that yet; or this one looks wrong."""


def local_offset_s(now: float) -> int:
    """Return how far the local clock is ahead of UTC at a moment."""
    return time.localtime(now).tm_gmtoff


def make_due_backups(host: Host, make: MakeBackup) -> Iterator[BackupOutcome]:
    """Make each backup that is due on this node, and yield what came of it. Raises UserError, CommandError."""
    # What a killed process left is ended also if nothing is due. The cluster is gathered only if something is: most
    # clusters have no backups set up, and are looked at every few minutes.
    if not node_work.is_idle(host) or not _may_be_due(host):
        return
    tried: set[str] = set()
    while True:
        # A backup may take hours: the next guest may have moved meanwhile, or its node be drained.
        guest = next((name for name in _find_due(host) if name not in tried), None)
        if guest is None:
            return
        tried.add(guest)
        yield make_backup(host, guest, make)


def list_due_guests(host: Host) -> tuple[str, ...]:
    """Return the guests that ``make_due_backups`` would back up now; change nothing. Raises as that."""
    return _find_due(host) if node_work.is_idle(host, is_dry_run=True) and _may_be_due(host) else ()


def read_guests(host: Host) -> tuple[str, ...]:
    """Return the names of the cluster's guests. Raises CommandError."""
    live = cib.query_document(host, timeout=cluster_records.CLUSTER_TIMEOUT_S).records
    return tuple(resource.id for resource in live.primitives() if resource.agent in GUEST_AGENTS)


def _may_be_due(host: Host) -> bool:
    """Tell by the configuration alone whether a backup is due on any node."""
    guests, known, now = read_guests(host), cluster_records.read(host), host.wall_clock()
    return known is not None and any(
        backup_plan.next_time(known, guest, now=now, utc_offset_s=local_offset_s(now)) <= now
        for guest in guests
        if known.settings.of_guest(guest).every_s
    )


def _find_due(host: Host) -> tuple[str, ...]:
    snapshot = cluster_source.gather_live_snapshot(host)
    if live_cluster.are_guests_moved(snapshot):
        return ()
    now = host.wall_clock()
    return backup_plan.choose_due(snapshot, own_name(host), now=now, utc_offset_s=local_offset_s(now))


def make_backup(
    host: Host, guest: str, make: MakeBackup, *, override: bool = False, wait_s: float = 0.0
) -> BackupOutcome:
    """Make a backup of a guest on this node now, mark it while it is made, and have the cluster keep what came of it.

    ``override`` has it go on from backups that this cluster did not make; ``wait_s`` is for another backup to end.
    Raises UserError if none are set up, or another one is being made here; CommandError if the cluster does not answer.
    """
    known = cluster_records.read_known(host)
    with node_work.running_backup(host, guest, wait_s=wait_s):
        # The backup that was waited for may have been of this guest.
        known = cluster_records.read_known(host) if wait_s else known
        settings, before = known.settings, known.backups.get(guest, BackupRecord())
        limit_s = backup_plan.overdue_after_s(settings.of_guest(guest).every_s, settings.window)
        try:
            if repository.is_first_backup(known):
                repository.create_missing(host, settings)
            repository.claim_guest(host, known, guest, override=override)
            record = make(host, settings, guest)
        except InterruptedBackup as error:
            return BackupOutcome(guest=guest, failure=str(error), is_interrupted=True)
        except (CommandError, UserError) as error:
            cluster_records.record_failure(host, guest, str(error))
            is_alert_due = backup_plan.is_alert_due(before, limit_s, now=host.wall_clock())
            return BackupOutcome(guest=guest, failure=str(error), is_alert_due=is_alert_due)
        cluster_records.record_backup(host, guest, record)
        return BackupOutcome(guest=guest, record=record, is_alert_due=bool(record.warning))


def check_backup(
    host: Host, guest: str, check: Callable[[Host, BackupSettings, str], None], *, override: bool = False
) -> BackupOutcome:
    """Return the outcome of a dry run of ``make_backup``: a failure, or neither that nor a record. Raises as that."""
    known = cluster_records.read_known(host)
    with node_work.only_work(host, guest):
        try:
            repository.claim_guest(host, known, guest, override=override, is_dry_run=True)
            check(host, known.settings, guest)
        except (InterruptedBackup, CommandError, UserError) as error:
            return BackupOutcome(guest=guest, failure=str(error), is_interrupted=isinstance(error, InterruptedBackup))
    return BackupOutcome(guest=guest)
