"""What kvmha-backup.timer does in a cluster, for a single machine: back up its guests, and maintain its repository."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from kvmha.actions.command_frame.frame import Operation
from kvmha.alert import open_alerts
from kvmha.features.backup import machine_backup
from kvmha.features.backup.maintenance import NEW_DAMAGE, Maintenance, describe
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.pull_round import FAILED, UPDATED, PullOutcome
from kvmha.features.site.standby import Standby
from kvmha.nodes.lock import HeldError
from kvmha.policy.backups.backup_plan import ClusterBackups
from kvmha.policy.backups.backup_records import UpkeepRecord
from kvmha.policy.backups.backup_upkeep import RETRY_S
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.site import REPLICA, Replica, SiteState, describe_pulled
from kvmha.policy.sites.site_status import NOT_BACKED_UP
from kvmha.remedy import problem_of, without_subject
from kvmha.tools.restic import Restic

if TYPE_CHECKING:
    from kvmha.record import FieldOf


def back_up_guests(standby: Standby, operation: Operation) -> Iterator[PullOutcome]:
    """Back up the guests that have come here by a switch, and are due. Raises UserError, CommandError."""
    for guest in _list_guests(standby.read_state()):
        if not standby.backup.of_guest(guest).every_s:
            continue
        failure = ""
        record = None
        try:
            with standby.hold(guest):
                record = _list_guests(standby.read_state()).get(guest)
                if record is None or not _is_due(standby, record):
                    continue
                message = f"backed up as {standby.back_up(guest).id}" if operation.proceed() else "would be backed up"
        except HeldError:
            continue
        except FAILURES as error:
            message = failure = f"{NOT_BACKED_UP}: " + without_subject(guest, error)
        if operation.proceed() and record is not None:
            fields = site_pull.note_failure(record, failure, standby.host.wall_clock())
            if guest in standby.read_state().replicas:
                standby.update(guest, **fields)
            else:
                standby.update_moved(guest, **fields)
        yield PullOutcome(guest=guest, result=FAILED if failure else UPDATED, message=message)


def _list_guests(state: SiteState) -> dict[str, Replica]:
    """Return the guests that may run at this site: those that moved here for good, and all but plain replicas."""
    here = {name: each for name, each in state.replicas.items() if each.state != REPLICA}
    return {**state.moved, **here}


def _is_due(standby: Standby, record: Replica) -> bool:
    return standby.is_active(record) and machine_backup.is_due(standby.host, standby.backup, record.guest)


def maintain_repository(standby: Standby, operation: Operation) -> Iterator[PullOutcome]:
    """Do the tasks that are due, as a cluster would. Raises UserError, CommandError."""
    maintenance = _MachineMaintenance(standby)
    if not operation.proceed(by_transaction=True):
        yield from (PullOutcome(guest=address, result=UPDATED, message=words) for address, words in maintenance.plan())
        return
    for problem in maintenance.run():
        if problem.code == NEW_DAMAGE:
            open_alerts.tell(standby.host, "standby", problem.replace(said=problem_of(describe(problem))))
        yield PullOutcome(guest=problem.subject, result=FAILED, message=problem_of(describe(problem)))


class _MachineMaintenance(Maintenance):
    """The maintenance with the records of a single machine, whose only guests are those that have come by a switch."""

    def __init__(self, standby: Standby) -> None:
        super().__init__(standby.host)
        self._standby = standby

    def read(self) -> ClusterBackups:
        state = self._standby.read_state()
        now = self.host.wall_clock()
        kept, pulled_at = describe_pulled(state)
        # Nothing records the backups of the guests that run here; a copy that finds nothing new costs little.
        has_guests = bool(_list_guests(state))
        kept = {**dict.fromkeys(state.moved, ()), **kept}
        stored_at = max(pulled_at, now - now % RETRY_S) if has_guests else pulled_at
        return ClusterBackups(settings=self._standby.backup, upkeep=state.pull.upkeep, pulled=kept, pulled_at=stored_at)

    def record(self, **fields: FieldOf[UpkeepRecord]) -> None:
        short: dict[str, Any] = {
            key: it[: site_pull.FAILURE_LIMIT] if isinstance(it, str) else it for key, it in fields.items()
        }
        self._standby.change_state(
            lambda state: state.replace(pull=state.pull.replace(upkeep=state.pull.upkeep.replace(**short)))
        )

    def choose_task(self, due: Sequence[str]) -> str:
        return due[0]

    def create_repository(self, restic: Restic, like: Restic) -> None:
        self._standby.create_repository(restic, like)
