"""What kvmha-backup.timer does in a cluster, for a single machine: back up its guests, and maintain its repository."""

from __future__ import annotations

from kvmha import alert
from kvmha.backup import maintenance, removal, schedule
from kvmha.host import CommandError
from kvmha.policy import backup_plan, backup_upkeep, site_pull
from kvmha.policy.backup_plan import ClusterBackups
from kvmha.policy.backup_records import BackupRecord
from kvmha.policy.backup_upkeep import COPY, PARTS, PRUNE, VERIFY, VERIFY_OFFSITE
from kvmha.policy.site import TAKEN, describe_pulled
from kvmha.repositories.catalog import Catalog
from kvmha.repositories.repository import open_repository
from kvmha.site.pull_disks import FAILURES
from kvmha.site.pull_round import BUSY, FAILED, NOT_BACKED_UP, UPDATED, PullOutcome
from kvmha.tools.restic import RepositoryDamagedError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.site.standby import Standby
    from kvmha.tools.restic import Restic


def back_up_guests(standby: Standby, *, is_dry_run: bool) -> Iterator[PullOutcome]:
    """Back up the guests that run here after a switch, and are due. Raises UserError, CommandError."""
    for guest, replica in standby.read_state().replicas.items():
        if replica.state != TAKEN or not standby.backup.of_guest(guest).every_s:
            continue
        failure = ""
        try:
            with standby.hold(guest):
                if standby.find(guest).state != TAKEN or not _is_due(standby, guest):
                    continue
                message = "would be backed up" if is_dry_run else f"backed up as {standby.back_up(guest).id}"
        except FAILURES as error:
            if BUSY in str(error):
                continue
            message = failure = NOT_BACKED_UP + str(error).removeprefix(f"{guest}: ")
        if not is_dry_run:
            standby.update(guest, **site_pull.note_failure(replica, failure, standby.host.wall_clock()))
        yield PullOutcome(guest=guest, result=FAILED if failure else UPDATED, message=message)


def _is_due(standby: Standby, guest: str) -> bool:
    try:
        standby.wait_for_start(guest)
    except CommandError:
        return False
    host, now = standby.host, standby.host.wall_clock()
    last = Catalog(host, open_repository(host, standby.backup), guest).newest(guest)
    record = BackupRecord(at=last.at) if last is not None and not last.pulled_at else BackupRecord()
    known = ClusterBackups(settings=standby.backup, backups={guest: record})
    return backup_plan.next_time(known, guest, now=now, utc_offset_s=schedule.local_offset_s(now)) <= now


def maintain_repository(standby: Standby, *, is_dry_run: bool) -> Iterator[PullOutcome]:
    """Do the tasks that are due, as a cluster would. Raises UserError, CommandError."""
    host, settings, tried, failures = standby.host, standby.backup, set[str](), []
    # What one task finds decides about the next.
    while task := next((task for task in _list_due_tasks(standby) if task not in tried), ""):
        tried.add(task)
        address = settings.repository if task in (VERIFY, PRUNE) else settings.offsite
        if is_dry_run:
            yield PullOutcome(guest=address, result=UPDATED, message=f"would {maintenance.TASK_WORDS[task]}")
            continue
        try:
            _do_task(standby, task, open_repository(host, settings, is_offsite=task not in (VERIFY, PRUNE)))
        except FAILURES as error:
            failures.append(f"{address}: {error}")
            yield PullOutcome(guest=address, result=FAILED, message=str(error))
    if tried and not is_dry_run:
        failure = "; ".join(failures)[: site_pull.FAILURE_LIMIT]
        _record(standby, failure=failure, failed_at=host.wall_clock() if failures else 0.0)


def _list_due_tasks(standby: Standby) -> tuple[str, ...]:
    state, now = standby.read_state(), standby.host.wall_clock()
    kept, pulled_at = describe_pulled(state)
    # Nothing records the backups of the guests that run here; a copy that finds nothing new costs little.
    has_guests = any(replica.state == TAKEN for replica in state.replicas.values())
    stored_at = max(pulled_at, now - now % backup_upkeep.RETRY_S) if has_guests else pulled_at
    known = ClusterBackups(settings=standby.backup, upkeep=state.pull.upkeep, pulled=kept, pulled_at=stored_at)
    return backup_upkeep.list_due_tasks(known, now=now, utc_offset_s=schedule.local_offset_s(now))


def _do_task(standby: Standby, task: str, restic: Restic) -> None:
    host, begun = standby.host, standby.host.wall_clock()
    if task in (VERIFY, VERIFY_OFFSITE):
        _verify(standby, restic, "offsite_" if task == VERIFY_OFFSITE else "")
        return
    if task == COPY:
        own = open_repository(host, standby.backup)
        if not standby.read_state().pull.upkeep.copied_at:
            standby.create_repository(restic, own)
        maintenance.copy_backups(own, restic)
    else:
        catalog, kept = Catalog(host, restic), describe_pulled(standby.read_state())[0]
        removal.remove_old(host, restic, catalog, standby.backup, sorted(kept), kept)
    _record(standby, **{task: begun})


def _verify(standby: Standby, restic: Restic, prefix: str) -> None:
    """Read the next part of the data; all of a repository that was damaged. Raises RepositoryDamagedError."""
    done = standby.read_state().pull.upkeep
    parts, was_damaged = getattr(done, f"{prefix}verified_parts"), bool(getattr(done, f"{prefix}damage"))
    fields: dict[str, object] = {"verified_parts": parts + 1, "damage": ""}
    try:
        restic.verify(*((1, 1) if was_damaged else (parts % PARTS + 1, PARTS)))
    except RepositoryDamagedError as error:
        fields = {"damage": str(error)[: site_pull.FAILURE_LIMIT]}
    fields["verified_at"] = standby.host.wall_clock()
    _record(standby, **{prefix + name: value for name, value in fields.items()})
    if fields["damage"]:
        if not was_damaged:
            sentence = f"{restic.repository}: damaged: {fields['damage']}"
            alert.tell(standby.host, "backup-damaged", restic.repository, sentence)
        raise CommandError(("damaged:",), str(fields["damage"]))


def _record(standby: Standby, **fields: object) -> None:
    standby.change_state(
        lambda state: state.replace(pull=state.pull.replace(upkeep=state.pull.upkeep.replace(**fields)))
    )
