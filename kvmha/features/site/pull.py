"""Pull one guest: copy its backup from the other site's repository, and bring its replica to that backup.

Invariant: a replica never goes back in time by itself, and gets only a backup from which a guest can be made.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Mapping

from kvmha.actions.backup_store import catalog, differences, restore_checks
from kvmha.actions.backup_store.changes_receiver import Received
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.stored_guest import StoredGuest, parse_stored_guest, read_guest_files
from kvmha.actions.pools import encryption
from kvmha.errors import UserError
from kvmha.features.site import pull_disks, replica_checks, replica_files
from kvmha.features.site.pull_disks import FAILURES, DiskUpdate, UpdateError
from kvmha.features.site.standby import Standby, log
from kvmha.host import Host
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.pulled_backups import count_data, format_foreign
from kvmha.policy.sites.site import REPLICA, TAKING, Replica, SiteSettings
from kvmha.policy.values.formats import format_duration
from kvmha.remedy import about, advise
from kvmha.tools.domain import parse_identity
from kvmha.tools.restic import Restic, ResticError

_last_pulled: dict[str, StoredGuest] = {}
"""By this site's repository, the guest of the last pull: a switch needs it next, while the guest is down."""


def open_other(host: Host, settings: SiteSettings) -> Restic:
    """Return the other site's repository, which is only read. Raises UserError if this node lacks a file for it."""
    if not settings.repository:
        raise UserError("site.repository is missing (expected the other site's backup.repository)")
    other = BackupSettings(
        repository=settings.repository,
        password_file=settings.password_file,
        environment_file=settings.environment_file or "",
    )
    return open_repository(host, other, is_read_only=True)


def pull_guest(standby: Standby, guest: str, *, at: float | None = None, deadline: float = math.inf) -> Replica:
    """Bring a replica that the caller holds to its guest's newest backup, or to that of a time.

    The other site is read until the deadline, by ``Host.now``. Raises UserError, CommandError.
    """
    replica = standby.find(guest)
    if replica.state not in (REPLICA, TAKING):
        raise UserError(about(guest, f"is a guest of {standby.name}, not a site replica"))
    puller = Puller(standby)
    puller.other.deadline = deadline
    puller.refresh()
    replica = puller.pull(replica, at)
    return standby.update(guest, **site_pull.note_failure(replica, "", 0.0)) if replica.failure else replica


def finish_update(standby: Standby, replica: Replica) -> Replica:
    """Make the disks of a replica that the caller holds whole: with the next backup, or else with the one before.

    The other site is not asked. Raises UserError, CommandError if they are not whole.
    """
    if not replica.next_backup:
        return replica
    _refuse_guest(standby, replica)
    # Without a lock, which a prune would refuse.
    own = open_repository(standby.host, standby.backup, is_read_only=True)
    backups = {backup.id: backup for backup in catalog.find_backups(own)}
    if replica.next_backup not in backups:
        pull_disks.give_up(standby, replica)
        raise UserError(
            about(
                replica.guest,
                f"its site replica is half written, and backup {replica.next_backup} that would "
                "complete it was removed",
            ),
            "run " + advise("kvmha site pull"),
        )
    standby.report(f"{replica.guest}: completing an update of its site replica that was interrupted")
    try:
        return DiskUpdate(standby, own, replica, backups.get(replica.backup), backups[replica.next_backup]).finish()
    except UpdateError as error:
        if not error.is_taken_back or not standby.find(replica.guest).backup:
            raise
        standby.report(f"{replica.guest}: not updated: {error}")
        return standby.update(replica.guest, **site_pull.note_failure(replica, str(error), standby.host.wall_clock()))


def read_stored(standby: Standby, replica: Replica) -> StoredGuest:
    """Return the guest of the backup that a replica's disks have. Raises UserError, CommandError."""
    if not replica.backup:
        raise UserError(
            about(replica.guest, "no site replica yet"), "run " + advise(f"kvmha site pull {replica.guest}")
        )
    last = _last_pulled.get(standby.backup.repository)
    if last is not None and (last.backup.id, last.backup.guest) == (replica.backup, replica.guest):
        return last
    backup, files = replica_files.read(standby, replica.backup) or _read_from_repository(standby, replica)
    if backup.guest != replica.guest:
        backup = backup.replace(guest=replica.guest, made_as=backup.made_as or backup.guest)
    return parse_stored_guest(backup, files)


def find_last_id(standby: Standby, replica: Replica) -> str:
    """Return the id of a guest's last backup at this site; nothing without one. Raises UserError, CommandError."""
    backups = catalog.find_backups(open_repository(standby.host, standby.backup, is_read_only=True), replica.guest)
    return backups[-1].id if backups else ""


def _read_from_repository(standby: Standby, replica: Replica) -> tuple[Backup, dict[str, bytes]]:
    own = open_repository(standby.host, standby.backup, is_read_only=True)
    backup = replica_checks.find_backup(own, replica)
    return backup, read_guest_files(own, backup)


def _refuse_guest(standby: Standby, replica: Replica) -> None:
    if standby.is_guest(replica):
        raise UserError(
            about(replica.guest, f"not pulled: {standby.name} already has a guest with the same UUID {replica.uuid}")
        )


class Puller:
    """Both repositories, and what the other site's had at the last look. Methods raise UserError, CommandError."""

    def __init__(self, standby: Standby) -> None:
        self._standby = standby
        self._host = standby.host
        self.other = open_other(standby.host, standby.settings)
        self.own = open_repository(standby.host, standby.backup)
        self.listing = differences.Listing(backups=())
        self.guests: dict[str, list[Backup]] = {}
        self.refreshed_at = 0.0
        self._read: dict[tuple[str, str], StoredGuest] = {}
        self._files: dict[str, dict[str, bytes]] = {}

    def refresh(self) -> None:
        """List the other site's backups."""
        self.listing = differences.list_foreign(self.other)
        self.guests = site_pull.list_guests(self.listing.backups)
        self.refreshed_at = self._host.now()

    def read(self, backup: Backup) -> StoredGuest:
        """Return the guest of a backup of the other site."""
        key = (backup.id, backup.guest)
        if key not in self._read:
            self._files[backup.id] = read_guest_files(self.other, backup)
            self._read[key] = parse_stored_guest(backup, self._files[backup.id])
        return self._read[key]

    def refuse_other_cluster(self, stored: StoredGuest) -> None:
        """Refuse a backup by another cluster than the one that this site stands by for."""
        wanted = self._standby.settings.of
        # One that the other site has pulled is this site's own, from the way back.
        if stored.cluster not in ("", wanted) and not stored.backup.pulled_at:
            raise UserError(
                f"backup {stored.backup.id} belongs to the cluster {format_foreign(stored.cluster)} "
                f"(expected {wanted}: see site.of and site.repository)"
            )

    def refuse_name(self, *names: str) -> None:
        """Refuse the name of one of this site's own guests, whose backups would be mixed with others."""
        for name in filter(None, names):
            if self._standby.has_name(name):
                raise UserError(
                    f"{self._standby.name} has its own {name} (rename one of the two, or leave {name} out of "
                    "site.guests)"
                )

    def choose(self, replica: Replica, at: float | None = None) -> Backup:
        """Return the other site's backup that a replica is to have."""
        home = self._standby.settings.of
        backups = self.guests.get(replica.guest, [])
        if at is not None:
            named = [backup for backup in backups if abs(backup.at - at) < 0.0015]
            if not named:
                raise UserError(about(replica.guest, f"site.repository lacks the backup that {home} has just made"))
            return named[-1]
        for backup in reversed(site_pull.list_counting(backups, self._host.wall_clock())):
            is_known = backup.version > 1 or backup.at == replica.at
            if is_known or catalog.is_whole(backup, self.other.list_files(backup.id)):
                if site_pull.is_backward(replica, backups, backup):
                    older = format_duration(replica.at - backup.at)
                    raise UserError(
                        f"the newest backup at {home} is {older} older than the site replica, so the replica is not "
                        "changed"
                    )
                return backup
        raise UserError(self.find_warning(replica) or f"{home} has no backup of it")

    def find_warning(self, replica: Replica) -> str:
        """Return why a later backup than that of a replica is not pulled."""
        backups = self.guests.get(replica.guest, [])
        now = self._host.wall_clock()
        refused = [text for guest, at, text in self.listing.errors if guest == replica.guest and at > replica.at]
        if backups and not site_pull.list_counting(backups[-1:], now):
            ahead = format_duration(backups[-1].at - now)
            return f"backup {backups[-1].id} is dated {ahead} in the future (set the clocks of both sites)"
        return refused[-1] if refused else ""

    def check(self, replica: Replica, backup: Backup) -> StoredGuest:
        """Return the guest of a backup if this site can take it; change nothing."""
        standby = self._standby
        uuid = site_pull.format_uuid(backup)
        self.refuse_name(backup.guest, backup.made_as)
        stored = self.read(backup)
        self.refuse_other_cluster(stored)
        if stored.encrypted and not standby.settings.unencrypted and (place := standby.find_unencrypted(replica)):
            problem = encryption.format_refusal(stored.encrypted, place, "site.unencrypted")
            raise UserError(about(replica.guest, problem))
        if not stored.is_as_guest_sees:
            restore_checks.refuse_encrypted_bytes(self.other, backup, stored.encrypted)
        if replica.state != REPLICA and uuid not in ("", replica.uuid):
            raise UserError(
                about(replica.guest, f"backup {backup.id} belongs to another guest of that name, UUID {uuid}")
            )
        for each in standby.read_state().replicas.values():
            if each.uuid == uuid and each.guest != replica.guest and each.backup:
                raise UserError(site_pull.format_same_uuid(each.guest, replica.guest))
        for used in {replica.uuid, uuid} - {""}:
            _refuse_guest(standby, replica.replace(uuid=used))
        differences.refuse_full_repository(self.own, self._estimate(replica, backup))
        if not replica.backup and not replica.next_backup:
            standby.refuse_no_room(sum(count_data(backup, target) for target in backup.disks))
        return stored

    def _estimate(self, replica: Replica, backup: Backup) -> int:
        return site_pull.estimate_copy(replica, self.guests[backup.guest], backup)

    def pull(self, replica: Replica, at: float | None = None) -> Replica:
        """Bring a replica that the caller holds to the backup that ``choose`` returns."""
        standby = self._standby
        replica = pull_disks.delete_old_disks(standby, finish_update(standby, replica))
        try:
            return self._pull(replica, self.choose(replica, at))
        except ResticError:
            # The other site removes old backups without knowing of this one, and moves the data of the others.
            self.refresh()
            replica = standby.find(replica.guest)
            return self._pull(replica, self.choose(replica, at))

    def keep_up(self, replica: Replica) -> Replica:
        """Pull a replica that the caller holds, and compare the day's part of it, also if the pull fails."""
        try:
            pulled = self.pull(replica)
        except FAILURES:
            with contextlib.suppress(*FAILURES):
                replica_checks.compare_due(self._standby, self._standby.find(replica.guest))
            raise
        return replica_checks.compare_due(self._standby, pulled)

    def _check_disks(self, replica: Replica) -> Replica:
        """Make sure that the disks have their backup. Only the last pull after a loss has a deadline."""
        check = replica_checks.check if self.other.deadline == math.inf else replica_checks.verify_after_loss
        return check(self._standby, replica)

    def _pull(self, replica: Replica, backup: Backup) -> Replica:
        standby = self._standby
        host = self._host
        guest = replica.guest
        by_id = {each.id: each for each in catalog.find_backups(self.own)}
        old = by_id.get(replica.backup)
        if old is not None and differences.find_same([old], backup):
            return self._check_disks(replica)
        stored = self.check(replica, backup)
        estimate = self._estimate(replica, backup)
        begun = host.now()
        if not replica.uuid:
            replica = standby.update(guest, uuid=parse_identity(stored.definition.encode()).uuid)
        if old is not None and self._is_protected(old, backup):
            catalog.protect_backup(self.own, old)
        was_here = any(each.guest == guest for each in differences.find_same(by_id.values(), backup))
        copy = differences.copy_backup(host, self.other, self.own, backup, say=standby.report)
        seconds = host.now() - begun
        if old is not None:
            replica = self._check_disks(replica)
        update = DiskUpdate(standby, self.own, replica, old, copy)
        if update.comparison.differences is not None:
            # What was overwritten again between two pulls has not come.
            estimate = min(estimate, update.comparison.differences.bytes_added)
        if not was_here and estimate >= site_pull.MEASURED_BYTES:
            rate = round(estimate / seconds, 1)
            standby.change_state(lambda state: state.replace(pull=state.pull.replace(line_rate=rate)))
        updated = self._write(replica, update, stored.replace(backup=copy), self._files[backup.id])
        if old is not None and updated.uuid != replica.uuid:
            text = (
                f"is another guest now at the home site, with UUID {updated.uuid}; backup {old.id} of the earlier "
                "guest stays"
            )
            standby.report(f"{guest}: {text}")
            log(guest, text)
        return updated

    def _write(self, replica: Replica, update: DiskUpdate, stored: StoredGuest, files: Mapping[str, bytes]) -> Replica:
        update.prepare()
        # During a switch the guest may be down, and this node starts it.
        replica_files.keep(self._standby, stored.backup, files, is_spread=replica.state == REPLICA)
        updated = update.finish()
        _last_pulled[self._standby.backup.repository] = stored
        log(replica.guest, f"its site replica has backup {stored.backup.id}")
        return updated

    def check_sent(self, replica: Replica, backup: Backup, files: Mapping[str, bytes]) -> None:
        """Make the checks of a pull for a backup that the other site sends; its repository is not asked."""
        self._read = {(backup.id, backup.guest): parse_stored_guest(backup, files)}
        self.guests = {backup.guest: [backup]}
        self.check(replica, backup)

    def write_received(self, guest: str, old: Backup, received: Received) -> Replica:
        """Bring a replica that the caller holds from its backup to such a one."""
        standby = self._standby
        new = received.backup
        replica = self._check_disks(standby.find(guest))
        update = DiskUpdate(standby, self.own, replica, old, new, received)
        return self._write(replica, update, parse_stored_guest(new, received.files), received.files)

    def _is_protected(self, old: Backup, new: Backup) -> bool:
        """Tell whether the other site protects the replica's backup, or a later one that was never pulled."""
        return any(each.is_protected and old.at <= each.at < new.at for each in self.guests[new.guest])
