"""Start a guest at the standby site from an earlier backup than its newest: ``--at`` and ``--id``.

Invariant: the choice is recorded before anything is stopped, and holds until the switch is complete or called off. The
guest's newest data are in a protected backup before its disks go back.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Sequence, Set

from kvmha.actions.backup_store import catalog, differences, stored_disks
from kvmha.actions.backup_store.repository import open_repository, refuse_unwritable
from kvmha.actions.backup_store.stored_guest import StoredGuest, parse_stored_guest, read_guest_files
from kvmha.errors import UserError
from kvmha.features.site import pull, replica_checks, replica_files
from kvmha.features.site.pull_disks import DiskUpdate
from kvmha.features.site.standby import Standby, log
from kvmha.host import CommandError
from kvmha.host.dates import format_local
from kvmha.policy.backups.disk_stamps import SAME, UNSEEN, WRITTEN
from kvmha.policy.backups.renamed_backups import is_same_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import REPLICA, TAKING, Replica
from kvmha.policy.sites.site_pull import list_backdated
from kvmha.policy.sites.site_switch import GIVEN_UP, SERVED, STARTED, UNDONE
from kvmha.remedy import about, advise, subject_of, with_remedy, with_subject
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.restic import Restic

HOME_TIMEOUT_S = 10.0


class EarlierPoints:
    """What one command was told, for each of its guests. Methods raise UserError, CommandError.

    Without a time or an id, only a choice that is recorded counts, and else the repository is not asked.
    """

    def __init__(self, standby: Standby, until: Sequence[float] = (), backup_id: str | None = None) -> None:
        """``until`` is as ``stored_disks.choose_backup`` takes it."""
        self._standby = standby
        self._until = until
        self._id = backup_id
        self.is_given = bool(until) or backup_id is not None
        self._files: dict[str, dict[str, bytes]] = {}

    @functools.cached_property
    def own(self) -> Restic:
        """This site's repository."""
        return open_repository(self._standby.host, self._standby.backup)

    @functools.cached_property
    def _catalog(self) -> catalog.Catalog:
        """The repository when it was first asked: the backups of this very switch are no earlier point."""
        return catalog.Catalog(self._standby.host, self.own)

    # ---------------------------------------------------------------- the choice

    def choose(self, replica: Replica) -> Backup:
        """Return the backup that was named. A time chooses only among those that this site has got."""
        guest = replica.guest
        if self._id is None:
            backup = self._pass_backdated(stored_disks.choose_backup(self._catalog, guest, self._until))
        else:
            backup = stored_disks.choose_by_id(self._catalog, guest, self._translate_id(guest, self._id))
        if not is_same_guest(backup.uuid, replica.uuid):
            remedy = "choose a later backup; to get the disks of this one, run " + advise(
                f"kvmha backup restore {guest} --id {backup.id} --as FOLDER", blanks=["FOLDER"]
            )
            raise UserError(about(guest, f"backup {backup.id} belongs to another guest of that name"), remedy)
        return backup

    def _pass_backdated(self, chosen: Backup) -> Backup:
        """Return the backup for a time by the dates that can be believed: an attacker can set the home's clock back."""
        own = [each for each in self._catalog.of_guest(chosen.guest) if each.uuid == chosen.uuid]
        backdated = list_backdated(own)
        if chosen not in backdated:
            return chosen
        for each in reversed(own):
            is_early = each.at <= max(self._until) and not each.is_aside
            if is_early and each not in backdated and not self._catalog.objection(each):
                return each
        raise UserError(
            about(
                chosen.guest,
                f"--at cannot trust the date of backup {chosen.id}: an earlier backup has a later date "
                "(choose a backup with --id)",
            )
        )

    def _translate_id(self, guest: str, wanted: str) -> str:
        """Return this site's id of a backup, which may be named by its id in the home's repository."""
        if len(wanted) < stored_disks.SHORTEST_ID or any(
            each.id.startswith(wanted[: len(each.id)]) for each in self._catalog.backups
        ):
            return wanted
        with contextlib.suppress(UserError, CommandError):
            other = pull.open_other(self._standby.host, self._standby.settings)
            other.deadline = self._standby.host.now() + HOME_TIMEOUT_S
            named = [
                each for each in differences.list_foreign(other).backups if each.id.startswith(wanted[: len(each.id)])
            ]
            if len(named) == 1:
                for copy in differences.find_same(self._catalog.of_guest(guest), named[0]):
                    return copy.id
        return wanted

    def find(self, replica: Replica) -> Backup | None:
        """Return the backup that a guest has yet to go back to; None if it goes on from its disks as they are."""
        recorded = replica.point if replica.state != REPLICA and replica.stage not in GIVEN_UP else ""
        # Until the guest is started, the same command or a pull fetches the home's newest backup again.
        is_reached = replica.is_at_point and (replica.state != TAKING or self._standby.is_guest(replica))
        if self.is_given:
            backup = self.choose(replica)
            return None if backup.id == recorded and is_reached else backup
        return (
            stored_disks.choose_by_id(self._catalog, replica.guest, recorded) if recorded and not is_reached else None
        )

    def read(self, backup: Backup) -> StoredGuest:
        """Return the guest of a backup that was chosen."""
        if backup.id not in self._files:
            self._files[backup.id] = read_guest_files(self.own, backup)
        return parse_stored_guest(backup, self._files[backup.id])

    def find_witness(self, replica: Replica) -> StoredGuest:
        """Return the home's last backup of any guest up to the point, which tells what it had and ran then."""
        chosen = self.choose(replica)
        until = max(self._until, default=chosen.at)
        made = (each for each in self._catalog.backups if each.cluster == chosen.cluster and each.at <= until)
        return self.read(max(filter(catalog.is_finished, made), key=lambda each: each.at, default=chosen))

    def check_start(self, replica: Replica, backup: Backup, *, needs_place: bool = False) -> tuple[str, ...]:
        """Make the checks of ``Standby.check_start`` for a backup whose disks the replica may not all have yet."""
        disks = {target: disk for target, disk in replica.disks.items() if target in backup.disks}
        notes = self._standby.check_start(replica.replace(disks=disks), self.read(backup), needs_place=needs_place)
        coming = backup.disks.keys() - disks.keys()
        return tuple(note for note in notes if subject_of(note) not in coming)

    def check(self, replica: Replica) -> StoredGuest | None:
        """Return the guest that a switch would go back to, if any, and say so; change nothing."""
        standby = self._standby
        guest = replica.guest
        backup = self.find(replica)
        if backup is None:
            if self.is_given:
                standby.report(
                    f"{guest}: has gone back to backup {replica.point} already, and keeps what it has written since "
                    "then"
                )
            return None
        has_run = replica.stage not in ("", UNDONE) and not standby.is_guest(replica) and not replica.next_backup
        if has_run and replica.stage not in GIVEN_UP and (not replica.point or standby.judge_disks(replica) == WRITTEN):
            remedy = "first run " + advise(f"kvmha site switch {guest}") + ", which adds it again"
            raise UserError(about(guest, "is no longer a guest here, so its newest data cannot be backed up"), remedy)
        if xml := standby.read_definition(replica):
            self._refuse_left_out(replica, parse_hard_disks(xml).keys() - standby.backup.of_guest(guest).without)
        refuse_unwritable(self.own)
        for note in self.check_start(replica, backup):
            standby.report(with_subject(guest, note))
        made_at = format_local(backup.at)
        standby.report(f"{guest}: goes back to backup {backup.id} of {made_at}; its later data stay in backups")
        self._report_late_arrival(backup)
        return self.read(backup)

    def _report_late_arrival(self, backup: Backup) -> None:
        """Say if only the home's clock, which an attacker can set, puts a backup before the time."""
        if not self._until or backup.pulled_at <= max(self._until):
            return
        own = (each for each in self._catalog.of_guest(backup.guest) if each.uuid == backup.uuid)
        early = [each.id for each in own if 0 < each.pulled_at <= max(self._until) and not each.is_aside]
        came_at = format_local(backup.pulled_at)
        problem = f"backup {backup.id} came here only at {came_at}, so an attacker may have set its date"
        remedy = f"--id {early[-1]} chooses the last that came before the time of --at" if early else ""
        self._standby.report(about(backup.guest, with_remedy(problem, remedy)))

    def _refuse_left_out(self, replica: Replica, backed_up: Set[str]) -> None:
        """Refuse to overwrite a disk that the guest's last backup lacks, or would lack."""
        guest = replica.guest
        for target in sorted(replica.disks.keys() - backed_up):
            if target in self._standby.backup.of_guest(guest).without:
                remedy = "remove it from backup.without"
            else:
                remedy = f"give the guest {replica.disks[target].name} as {target} again"
            raise UserError(
                about(
                    guest,
                    f"{target} would be overwritten, and is not in any backup here ({remedy}, and repeat the command)",
                )
            )

    def record(self, replica: Replica) -> Replica:
        """Record the choice for a replica that the caller holds, or forget that of an earlier switch."""
        backup = self.find(replica)
        if backup is not None:
            stage = STARTED if replica.stage == SERVED else replica.stage
            return self._standby.update(replica.guest, point=backup.id, is_at_point=False, stage=stage)
        if replica.point and (replica.state == REPLICA or replica.stage in GIVEN_UP):
            return self._standby.update(replica.guest, point="", is_at_point=False)
        return replica

    # ----------------------------------------------------------------- the disks

    def go_back(self, replica: Replica) -> Replica:
        """Give a replica that the caller holds the backup that is recorded, if any; a guest is shut down first."""
        standby = self._standby
        guest = replica.guest
        replica = pull.finish_update(standby, replica)
        if not replica.point or replica.is_at_point:
            return replica
        backup = stored_disks.choose_by_id(self._catalog, guest, replica.point)
        is_guest = standby.is_guest(replica)
        if is_guest:
            replica = self._stop(replica)
        backups = [each for each in catalog.find_backups(self.own, guest) if each.uuid == backup.uuid]
        self._set_later_aside(backup, backups, replica.backup)
        if is_guest:
            standby.withdraw(replica)
            replica = standby.find(guest)
        if replica.backup != backup.id:
            standby.report(f"{guest}: writing backup {backup.id} into its site replica")
            old = next((each for each in backups if each.id == replica.backup), None)
            update = DiskUpdate(standby, self.own, replica, old, backup)
            update.prepare()
            self.read(backup)
            replica_files.keep(standby, backup, self._files[backup.id])
            replica = update.finish()
        if standby.judge_disks(replica) not in (SAME, UNSEEN):
            for target, disk in sorted(replica.disks.items()):
                opened = standby.open_disk(disk)
                stored_disks.restore_disk(standby.host, self.own, backup, target, opened, say=standby.report)
            replica_checks.record_disks(standby, replica)
        log(guest, f"has gone back to backup {backup.id}")
        return standby.update(guest, is_at_point=True)

    def _stop(self, replica: Replica) -> Replica:
        """Shut a guest down, and record its last backup as what the disks hold."""
        standby = self._standby
        standby.report(f"{replica.guest}: stopping at {standby.name}, for a backup of its newest data")
        last = standby.back_up(replica.guest, is_last=True)
        disks = {target: disk.replace(size=last.disks.get(target, disk.size)) for target, disk in replica.disks.items()}
        self._refuse_left_out(replica, last.disks.keys())
        return replica_checks.record_disks(standby, standby.update(replica.guest, disks=disks, backup=last.id))

    def _set_later_aside(self, backup: Backup, backups: Sequence[Backup], held: str) -> None:
        """Keep the newest backup for good, and let no restore take it, or one in between, for the guest's state."""
        came = max((each.order or each.at for each in backups if each.id == backup.id), default=backup.at)
        backdated = [each for each in list_backdated(backups) if each.order > came]
        others = (each for each in backups if each.id != backup.id)
        later = [each for each in others if each.at > backup.at or each.id == held or each in backdated]
        if not later:
            return
        guest = backup.guest
        last = max(later, key=lambda each: each.at)
        for each in (each for each in backdated if each is not last):
            catalog.set_aside(self.own, each)
        if not last.is_protected or not all(each.is_aside for each in later):
            catalog.set_aside_since(self.own, last, backup.at)
        self._standby.report(
            with_remedy(
                f"{guest}: its newest data are kept at {self._standby.name} in the protected backup {last.id}",
                advise(f"kvmha backup files {guest} PATH --id {last.id}", "gets files from it", blanks=["PATH"]),
            )
        )
