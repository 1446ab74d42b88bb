"""Make the backups that are due on this node, one after the other."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.catalog import protect_backup
from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.command_frame.progress import Say, say_nothing
from kvmha.actions.guest_data import live_cluster
from kvmha.actions.guest_data.guest_view import ViewInterruptedError
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.backup import node_work
from kvmha.features.backup.peer_backup import InterruptedBackup
from kvmha.features.backup.run import check_guest
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.lock import HeldError
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster.claims import READ, ClaimKind
from kvmha.policy.cluster.cluster_snapshot import Resource
from kvmha.record import Record

MakeBackup = Callable[[Host, BackupSettings, str], BackupRecord]


class BackupOutcome(Record):
    """What came of one backup."""

    guest: str
    record: BackupRecord | None = None
    failure: str = ""
    """Why there is none."""
    is_interrupted: bool = False
    """The cluster ended the backup, or another command has the guest, which does not count as a failure."""
    is_alert_due: bool = False
    """The guest has no backup, or an overdue one, and nobody has heard of that yet; or this one looks wrong."""


class RunRequest(Record):
    """The options of one run of a backup."""

    make: MakeBackup
    kind: ClaimKind = READ
    """Of its claim."""
    override: bool = False
    """It goes on from backups that this cluster did not make."""
    wait_s: float = 0.0
    """For another command on the guest, and for another backup of this node, to end."""
    is_by_timer: bool = False
    gives_way: bool = False
    """It ends for another command on the guest, which is stopped: people stop a guest to work on it."""
    is_dry_run: bool = False


def local_offset_s(now: float) -> int:
    """Return how far the local clock is ahead of UTC at a moment."""
    return time.localtime(now).tm_gmtoff


def make_due_backups(host: Host, request: RunRequest) -> Iterator[BackupOutcome]:
    """Make each backup that is due on this node, and yield what came of it. Raises UserError, CommandError."""
    # What a killed process left is ended also if nothing is due. The cluster is gathered only if something is: most
    # clusters have no backups set up, and are looked at every few minutes.
    if not (node_work.is_idle(host) if request.is_dry_run else node_work.end_dead_work(host)):
        return
    guests = read_guests(host)
    known = cluster_records.read(host)
    if known is not None and not request.is_dry_run:
        _record_starts(host, known)
    if known is None or not _may_be_due(known, guests, host.wall_clock()):
        return
    tried: set[str] = set()
    # A backup may take hours: the next guest may have moved meanwhile, or its node be drained.
    while guest := next((each for each in _find_due(host) if each.name not in tried), None):
        tried.add(guest.name)
        yield try_backup(host, guest.name, request.replace(gives_way=not guest.nodes))


def read_guests(host: Host) -> tuple[str, ...]:
    """Return the names of the cluster's guests. Raises CommandError."""
    live = LiveCluster(host, timeout=cluster_records.CLUSTER_TIMEOUT_S).records
    return tuple(resource.id for resource in live.primitives() if resource.agent in GUEST_AGENTS)


def _record_starts(host: Host, known: ClusterBackups) -> None:
    """Have the cluster keep which guests have run since their stops were backed up, before a reboot hides that."""
    started = [guest for guest, record in known.backups.items() if record.stopped_as and guest not in known.unchanged]
    if started and cluster_source.gather_live_snapshot(host).is_quorate:
        for guest in started:
            cluster_records.record_change(host, guest)


def _may_be_due(known: ClusterBackups, guests: Iterable[str], now: float) -> bool:
    """Tell by the CIB alone whether a backup is due on any node."""
    return any(
        backup_plan.next_time(known, guest, now=now, utc_offset_s=local_offset_s(now)) <= now
        for guest in guests
        if known.settings.of_guest(guest).every_s and guest not in known.kept_stopped
    )


def _find_due(host: Host) -> list[Resource]:
    snapshot = cluster_source.gather_live_snapshot(host)
    if live_cluster.are_guests_moved(snapshot):
        return []
    now = host.wall_clock()
    due = backup_plan.choose_due(snapshot, own_name(host), now=now, utc_offset_s=local_offset_s(now))
    return [guest for name in due for guest in snapshot.guests if guest.name == name]


def make_backup(host: Host, guest: str, request: RunRequest, say: Say = say_nothing) -> BackupOutcome:
    """Make a backup of a guest on this node now, and have the cluster keep what came of it; ``say`` hears of a wait.

    A dry run has a failure, or neither that nor a record. Raises HeldError if another command has the guest; UserError
    if no backups are set up, or another one is being made here; CommandError if the cluster does not answer.
    """
    with (
        operate(
            host,
            "backup run",
            guest,
            kind=request.kind,
            remedy="the same command makes a new backup",
            is_dry_run=request.is_dry_run,
            is_background=request.is_by_timer,
            gives_way=request.gives_way,
            wait_s=request.wait_s,
            say=say,
        ) as operation,
        node_work.only_work(host, guest, wait_s=request.wait_s),
    ):
        outcome = _back_up(host, operation, cluster_records.read_known(host), guest, request)
        operation.end(int(bool(outcome.failure)))
        return outcome


def try_backup(host: Host, guest: str, request: RunRequest) -> BackupOutcome:
    """Do the same for one guest of several: one that another command has counts as interrupted."""
    try:
        return make_backup(host, guest, request)
    except HeldError as error:
        return BackupOutcome(guest=guest, failure=str(error), is_interrupted=True)


def _back_up(host: Host, operation: Operation, known: ClusterBackups, guest: str, request: RunRequest) -> BackupOutcome:
    settings = known.settings
    before = known.backups.get(guest, BackupRecord())
    with contextlib.ExitStack() as stack:
        try:
            foreign = repository.refuse_foreign(host, known, guest, override=request.override)
            if not operation.proceed():
                check_guest(host, settings, guest)
                return BackupOutcome(guest=guest)
            stack.enter_context(node_work.marked_backup(host, guest))
            if repository.is_first_backup(known):
                repository.create_missing(host, settings)
            for restic, backup in foreign:
                protect_backup(restic, backup)
            record = request.make(host, settings, guest)
        except (InterruptedBackup, ViewInterruptedError) as error:
            return BackupOutcome(guest=guest, failure=str(error), is_interrupted=True)
        except (CommandError, UserError) as error:
            if not operation.proceed():
                return BackupOutcome(guest=guest, failure=str(error))
            cluster_records.record_failure(host, guest, str(error))
            limit_s = backup_plan.overdue_after_s(settings.of_guest(guest).every_s, settings.window)
            is_alert_due = backup_plan.is_alert_due(before, limit_s, now=host.wall_clock())
            return BackupOutcome(guest=guest, failure=str(error), is_alert_due=is_alert_due)
        cluster_records.record_backup(host, guest, record)
        return BackupOutcome(guest=guest, record=record, is_alert_due=bool(record.warning))
