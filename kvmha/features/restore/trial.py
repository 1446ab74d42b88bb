"""Copies of guests from their backups, which a person tries something on, and which are thrown away afterwards.

They may stay for hours, so they hold no lock of the node's backups or of the repository.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence

from kvmha.actions.backup_store import repository, stored_disks
from kvmha.actions.backup_store.catalog import Catalog
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.actions.backup_store.stored_guest import read_stored_guest
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.sandbox import copy_group, copy_lines
from kvmha.actions.sandbox.copy_group import TRY, CopyGroup, GuestCopy
from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.actions.sandbox.copy_watch import CopyWatch
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import ProofRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_duration
from kvmha.record import Record
from kvmha.tools.qemu import qemu_process
from kvmha.tools.restic import Restic

LOOK_INTERVAL_S = 1.0

# How often the repository is mounted anew for a copy that cannot read its disk, and the seconds between two tries.
REMOUNTS = 3
REMOUNT_INTERVAL_S = 60.0


class TrialGuest(Record):
    """A copy, and the backup that it reads."""

    copy: GuestCopy
    backup: Backup


def try_guests(
    host: Host,
    settings: BackupSettings,
    names: Sequence[str],
    until: tuple[float, ...],
    *,
    stay_s: float,
    show_copy: Callable[[TrialGuest], None],
    say: Callable[[str], None],
    is_dry_run: bool,
) -> tuple[list[TrialGuest], Mapping[str, ProofRecord]]:
    """Run copies of guests until the person is done; return them, and by guest how its copy has started.

    Raises UserError, CommandError.
    """
    with operate(host, "guest try", remedy="the copies are deleted", is_dry_run=is_dry_run) as operation:
        operation.name_guests(*names)
        restic = repository.open_repository(host, settings)
        catalogs = {name: Catalog(host, restic, name) for name in dict.fromkeys(names)}
        backups = [stored_disks.choose_backup(catalog, name, until) for name, catalog in catalogs.items()]
        guests = plan_trial(host, restic, backups, settings.probes)
        for guest in guests:
            show_copy(guest)
        trial = Trial(host, restic, guests, say)
        if operation.proceed(by_transaction=True):
            trial.run(stay_s)
            say("the copies are thrown away")
        operation.end(int(any(result.has_failed for result in trial.results.values())))
    return guests, trial.results


def plan_trial(host: Host, restic: Restic, backups: Sequence[Backup], probes: Mapping[str, str]) -> list[TrialGuest]:
    """Return the copies of these backups, if this node can run them now. Raises UserError, CommandError.

    ``probes`` are those of today, by guest; they serve where a backup has none.
    """
    guests = []
    for backup in backups:
        stored = read_stored_guest(host, restic, backup)
        probe = stored.probe or probes.get(backup.guest, "")
        copy = copy_group.plan_copy(
            backup.guest, TRY, backup, stored.definition, stored.files, probe, has_agent=stored.has_agent
        )
        with copy_group.hold_copy(host, copy):
            guests.append(TrialGuest(copy=copy, backup=backup))
    copy_group.refuse_no_room(host, [guest.copy for guest in guests])
    return guests


class Trial:
    """The copies of one command."""

    def __init__(self, host: Host, restic: Restic, guests: Sequence[TrialGuest], say: Callable[[str], None]) -> None:
        self._host = host
        self._restic = restic
        self._guests = guests
        self._say = say
        self._remounts: dict[str, list[Callable[[], None]]] = {}
        """By guest, a call for each time that is left."""
        self._failed_at: dict[str, float] = {}
        self.results: dict[str, ProofRecord] = {}
        """By guest, what came of its start."""

    def run(self, stay_s: float) -> None:
        """Start the copies, and keep them for so long after the last result, or until all are shut down.

        Ctrl-C ends that without an error. Raises CommandError, also if the node's guests need the memory; UserError.
        """
        host = self._host
        copies = [guest.copy for guest in self._guests]
        names = ", ".join(copy.identity.name for copy in copies)
        with (
            contextlib.suppress(KeyboardInterrupt),
            CopyWatch(host, names, *(copy.identity for copy in copies)) as watch,
            CopyGroup(host, copies, watch.check) as group,
        ):
            for guest in self._guests:
                self._serve(group, guest)
                self._say(copy_lines.format_consoles(guest.copy))
            for name, result in group.boot():
                self.results[name] = result
                self._say(format_proof(name, result))
            self._say(f"the copies stay for {format_duration(stay_s)}, or until Ctrl-C; all that they write is lost")
            running = [copy for copy in copies if qemu_process.read_status(host, copy.identity) is not None]
            for _ in host.poll(stay_s, LOOK_INTERVAL_S):
                running = [copy for copy in running if self._tend(group, watch, copy)]
                if not running:
                    break
                group.network.give_up_addresses()
            watch.check()

    def _serve(self, group: CopyGroup, guest: TrialGuest) -> None:
        restic = self._restic
        backup = guest.backup
        served = served_disks(
            self._host,
            restic,
            backup,
            restic.list_files(backup.id),
            guest.copy.sockets,
            owner=group.owner,
            has_labels=group.has_labels,
            has_lock=False,
        )
        self._remounts[backup.guest] = [group.keep(served)] * REMOUNTS

    def _tend(self, group: CopyGroup, watch: CopyWatch, copy: GuestCopy) -> bool:
        """Let a copy go on that cannot read its disk, and tell whether it is still there."""
        status = qemu_process.read_status(self._host, copy.identity)
        if status is None:
            watch.check()
            self._say(f"{copy.guest}: its copy has shut down")
        elif (status.state, status.reason) == ("paused", "ioerror"):
            self._remount(group, copy)
        return status is not None

    def _remount(self, group: CopyGroup, copy: GuestCopy) -> None:
        """A removal of old backups moves data, and the repository's server may have been away."""
        now = self._host.now()
        remounts = self._remounts[copy.guest]
        if not remounts or now - self._failed_at.get(copy.guest, -REMOUNT_INTERVAL_S) < REMOUNT_INTERVAL_S:
            return
        try:
            if not self._restic.list_files(copy.backup):
                raise UserError("it has been removed")
            remounts[-1]()
            remounts.pop()
            group.libvirt.resume(copy.identity)
        except (CommandError, UserError) as error:
            self._failed_at[copy.guest] = self._host.now()
            self._say(f"{copy.guest}: its copy is paused until backup {copy.backup} can be read: {error}")
        else:
            last = "" if remounts else ", for the last time"
            self._say(f"{copy.guest}: its copy could not read backup {copy.backup}; the copy is resumed{last}")
