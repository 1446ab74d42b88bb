"""The disks of a guest at its home, as the way back writes them.

Invariant: a disk gets differences only if its stamp, or a comparison, shows that it holds the backup before.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.actions.backup_store import catalog, cluster_records, differences, disk_comparison, store, stored_disks
from kvmha.actions.backup_store.changes_receiver import ChangesReceiver, Received
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.guest_data import overwritten_disks
from kvmha.actions.guest_data.live_cluster import read_definition
from kvmha.actions.pools import held_disks
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.site import arrival, last_changes, pull
from kvmha.features.site.disk_writes import read_stamp
from kvmha.policy.backups.disk_stamps import DOUBT, SAME, UNSEEN, WRITTEN, judge_stamp
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site_messages import HomeGuest
from kvmha.policy.sites.site_switch import Absence, DiskStamp, is_same_time
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.pacemaker.cib import Element, kept_stopped
from kvmha.tools.restic import Restic

if TYPE_CHECKING:
    from kvmha.features.site.home_cluster import HomeCluster


class WritePlan(Record):
    """What brings a guest's disks to a backup of this site's repository."""

    old: Backup | None
    """The one that is recorded for them."""
    new: Backup
    disks: tuple[overwritten_disks.GuestDisk, ...]
    known: frozenset[str]
    """The targets of those that hold it."""
    foreign: tuple[str, ...]
    """The targets of those with other data, which no backup may have."""
    firmware: Mapping[str, bytes] | None
    received: Received | None = None
    """What the new one was made from, if the standby has sent its changes."""

    @property
    def is_done(self) -> bool:
        """Whether there is nothing to write."""
        return self.new is self.old and len(self.known) == len(self.disks)


class HomeDisks:
    """The guests' disks on this node of the home. Methods raise UserError, CommandError."""

    def __init__(self, home: HomeCluster) -> None:
        self._home = home
        self.host = home.host
        self.say = home.say
        self.settings = home.settings
        self.name = home.name
        self.standby = home.standby

    def check_disks(self, guest: HomeGuest, sizes: Mapping[str, int]) -> None:
        """Refuse if a backup with such disks could not be fetched and written on this node, or the guest started."""
        name = guest.guest
        seen = LiveCluster(self.host).status.resource(guest.guest)
        if seen is None or not seen.is_managed:
            raise UserError(about(name, f"not managed by the cluster {self.name} (end its maintenance first)"))
        if error := arrival.find_hook_error(self.host, self.settings):
            raise UserError(error)
        self._list_others(name)
        if guest.is_held and not (seen.nodes or seen.pending):
            self._find_disks(name, sizes)
        else:
            self._refuse_other_disks(name, sizes)

    def _list_others(self, guest: str) -> tuple[Backup, ...]:
        if not self.settings.repository:
            raise UserError(about(self.name, f"site.repository is missing (expected the repository of {self.standby})"))
        listing = differences.list_foreign(pull.open_other(self.host, self.settings))
        return tuple(backup for backup in listing.backups if backup.guest == guest)

    def _refuse_other_disks(self, guest: str, sizes: Mapping[str, int]) -> None:
        disks = parse_hard_disks(read_definition(self.host, LiveCluster(self.host).require().document, guest))
        for target, size in sizes.items():
            if target not in disks:
                remedy = (
                    "run "
                    + advise(f"kvmha disk add {guest} SIZE", place="there", blanks=["SIZE"])
                    + f", with {format_bytes(size)} at least"
                )
                raise UserError(about(guest, f"has no disk {target} at {self.name}"), remedy)
            remedy = f"at {self.standby}, remove the disk from the guest, or from its backups"
            if target in self._home.backup.of_guest(guest).without:
                problem = f"{target} would overwrite a disk that no backup of {self.name} has"
                raise UserError(about(guest, problem), remedy)
            if disks[target].is_shareable:
                problem = f"{target} cannot be overwritten at {self.name}: other guests may write to it there"
                raise UserError(about(guest, problem), remedy)

    def _find_disks(self, guest: str, sizes: Mapping[str, int]) -> tuple[overwritten_disks.GuestDisk, ...]:
        self._refuse_other_disks(guest, sizes)
        disks = overwritten_disks.find_guest_disks(self.host, guest, dict.fromkeys(sizes, 0))
        for disk in (disk for disk in disks if disk.size < sizes[disk.target]):
            amounts = f"{disk.size} bytes at {self.name}, and {sizes[disk.target]} at {self.standby}"
            raise UserError(
                about(guest, f"{disk.target} is too small at home: {amounts}"),
                "run "
                + advise(f"kvmha disk grow {guest} {disk.target} SIZE", place=f"at {self.name}", blanks=["SIZE"]),
            )
        return disks

    # ------------------------------------------------------------- what they hold

    def _list_own(self, guest: str) -> dict[str, Disk]:
        """Return the disks that only this guest writes to, and that are backed up."""
        disks = parse_hard_disks(read_definition(self.host, LiveCluster(self.host).require().document, guest))
        without = self._home.backup.of_guest(guest).without
        return {
            target: disk
            for target, disk in disks.items()
            if disk.is_written and not disk.is_shareable and target not in without
        }

    def read_stamps(self, guest: str) -> dict[str, DiskStamp]:
        """Return the stamps of a stopped guest's disks, by target."""
        return {target: read_stamp(self.host, disk) for target, disk in self._list_own(guest).items()}

    def has_changed(self, guest: str, absence: Absence) -> bool:
        """Tell whether this node sees a reason why a guest's disks may no longer hold the recorded backup."""
        for target, disk in self._list_own(guest).items():
            old = absence.marks.get(target)
            new = read_stamp(self.host, disk)
            if old is None:
                if new.identity and disk_comparison.is_empty_disk(self.host, disk):
                    return True
                continue
            is_doubtful = new.place and judge_stamp(old, new) in (DOUBT, WRITTEN)
            if is_doubtful and (new.identity or self._home.choose_writer(guest) == self._home.here):
                return True
        return False

    def plan_write(self, guest: str, absence: Absence, at: float, *, is_next: bool = False) -> WritePlan | None:
        """Fetch the backup of a time, and find out what the disks hold; None if there is no such backup.

        ``is_next``: the same command has just had them written, so that a device which shows no write is believed.
        """
        host = self.host
        own = self._own
        backups = catalog.find_backups(own, guest)
        old = find_at(backups, absence.at)
        new = find_at(backups, at)
        received = self._receive(old, at) if old is not None and new is None and self._home.changes else None
        new = received.backup if received is not None else new
        wanted = new or find_at(self._list_others(guest), at)
        if wanted is None:
            return None
        # A disk that the standby's backup lacks stays as the guest has left it.
        sizes = {target: old.disks[target] for target in self._list_own(guest) if old and target in old.disks}
        disks = self._find_disks(guest, sizes if wanted is old else {**sizes, **wanted.disks})
        new = new or differences.copy_backup(host, pull.open_other(host, self.settings), own, wanted, say=self.say)
        firmware = stored_disks.read_firmware(host, own, new)
        stamps = self.read_stamps(guest)
        trusted = (SAME, UNSEEN) if is_next else (SAME,)
        known = set()
        foreign = []
        with held_disks.hold_disks(host, (each.disk for each in disks)):
            for target, disk in ((each.target, each.disk) for each in disks):
                before = absence.marks.get(target)
                now = stamps.get(target)
                if old is None or absence.next_at:
                    # They are half written, or nothing is left to compare them with.
                    is_moved = before is not None and now is not None and before.place not in ("", now.place)
                    is_written = not absence.next_at and judge_stamp(before, now) == WRITTEN
                    if (is_moved or is_written) and self._has_data(disk):
                        foreign.append(target)
                elif target in old.disks and (
                    judge_stamp(before, now) in trusted or self._compare(own, old, target, disk)
                ):
                    known.add(target)
                elif self._has_data(disk):
                    foreign.append(target)
        return WritePlan(
            old=old,
            new=new,
            disks=disks,
            known=frozenset(known),
            foreign=tuple(foreign),
            firmware=firmware,
            received=received,
        )

    @functools.cached_property
    def _own(self) -> Restic:
        return open_repository(self.host, self._home.backup)

    def _receive(self, old: Backup, at: float) -> Received | None:
        """Make the standby's backup of a time from the changes that it has sent; None if it has to be copied."""

        def check(backup: Backup, _files: object) -> None:
            if not is_same_time(backup.at, at):
                raise ValueError("the changes belong to another backup")

        try:
            disks = {target: disk for target, disk in self._list_own(old.guest).items() if target in old.disks}
            store.repair_index(self._own)
            with held_disks.hold_disks(self.host, disks.values()):
                receiver = ChangesReceiver(self.host, self._own, old, disks, check)
                return next(filter(None, map(receiver.take, self._home.changes)), None)
        except last_changes.UNUSABLE as error:
            self.say(last_changes.format_unused(old.guest, error))
            return None

    def _compare(self, own: Restic, old: Backup, target: str, disk: Disk) -> bool:
        self.say(f"{old.guest}: comparing {target} at {self.name} with its backup {old.id}")
        is_same = disk_comparison.is_same_disk(self.host, own, old, target, disk, say=self.say)
        if not is_same:
            self.say(f"{old.guest}: {target} at {self.name} no longer matches backup {old.id}, so it is copied in full")
        return is_same

    def _has_data(self, disk: Disk) -> bool:
        return not disk_comparison.is_empty_disk(self.host, disk)

    # -------------------------------------------------------------------- writing

    def keep_foreign(self, guest: str, plan: WritePlan) -> str:
        """Put what the disks hold into a protected backup, and return its id."""
        home = self._home
        own = open_repository(self.host, self._home.backup)
        noted = kept_stopped.read_last_backup(LiveCluster(self.host).require().root, guest, home.note)
        # One that is later than the recorded backup is that of an interrupted call, and must not stay the newest.
        for backup in catalog.find_backups(own, guest):
            if backup.id == noted and plan.old is not None and backup.at > plan.old.at:
                catalog.set_aside(own, backup)
        self._forget_last(guest)
        aside = home.set_aside(guest, home.back_up_last(guest))
        if not aside:
            raise UserError(about(guest, f"the repository of {self.name} lacks the backup that was just made"))
        return aside

    def _forget_last(self, guest: str) -> None:
        """Have the backup with which a guest has left no longer count as what its disks hold."""

        def edit(root: Element) -> None:
            if kept_stopped.is_at_other_site(root, guest):
                kept_stopped.write_last_backup(root, guest, self._home.note, "")

        LiveCluster(self.host).edit(edit)

    def write(self, guest: str, plan: WritePlan) -> None:
        """Write the differences onto the disks that are known; of the others, whatever is not the same."""
        host = self.host
        own = self._own
        old = plan.old
        new = plan.new
        self._forget_last(guest)
        comparison = differences.Comparison(own, old, new, known=plan.received.differences if plan.received else None)
        with held_disks.hold_disks(host, (each.disk for each in plan.disks)):
            for target, disk in ((each.target, each.disk) for each in plan.disks):
                source = new if old is None or target in new.disks else old
                if old is None or target not in plan.known or old.disks[target] != source.disks[target]:
                    stored_disks.restore_disk(host, own, source, target, disk, say=self.say)
                elif source is not old:
                    change = comparison.plan(target)
                    blocks = plan.received.list_blocks(target) if plan.received else None
                    differences.write_differences(host, own, new, target, disk, change, say=self.say, blocks=blocks)
        for note in stored_disks.restore_firmware(host, guest, plan.firmware):
            self.say(f"{guest}: {note}")
        cluster_records.record_backup(host, guest, new.make_record(self._home.here))


def find_at(backups: Iterable[Backup], at: float) -> Backup | None:
    """Return the backup of a time."""
    return next((backup for backup in backups if is_same_time(at, backup.at)), None)
