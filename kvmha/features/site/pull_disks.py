"""Bring the disks of a replica from one backup of this site's repository to another.

Invariant: the record names the next backup before the first write, and the disks count as that backup only once they
are flushed. In between they can be completed or taken back, any number of times, without the other site. Their stamps
are recorded only by an update that has found them unchanged, and is not interrupted; otherwise they are compared.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any

from kvmha.actions.backup_store.changes_receiver import Received
from kvmha.actions.backup_store.differences import Comparison, write_differences
from kvmha.errors import UserError
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.policy.backups.disk_stamps import SAME, UNSEEN
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.pulled_backups import DiskChange
from kvmha.policy.sites.site import Replica, list_disks
from kvmha.policy.sites.site_pull import format_uuid
from kvmha.policy.sites.site_switch import DiskStamp
from kvmha.remedy import without_subject
from kvmha.tools.domain.disks import Disk
from kvmha.tools.restic import Restic

if TYPE_CHECKING:
    from kvmha.record import FieldOf

FAILURES = (UserError, CommandError, OSError)


class UpdateError(CommandError):
    """The disks of a replica have not got a backup."""

    def __init__(self, message: str, *, is_taken_back: bool) -> None:
        super().__init__(("update",), message)
        self.args = (message,)
        self.is_taken_back = is_taken_back


class DiskUpdate:
    """One update of a replica that the caller holds."""

    def __init__(
        self,
        standby: Standby,
        own: Restic,
        replica: Replica,
        old: Backup | None,
        new: Backup,
        received: Received | None = None,
    ) -> None:
        """Compare the backups; without the old one, all disks are made anew. Raises UserError, CommandError."""
        self._standby = standby
        self._own = own
        self._replica = replica
        self._old = old
        self._new = new
        self.comparison = Comparison(own, old, new, known=received.differences if received else None)
        self._open_disk = functools.cache(self._open_by_name)
        # A disk is never made smaller, and one that was left larger would show the guest another size.
        self._kept = [
            target
            for target, size in sorted(new.disks.items())
            if old is not None and target in old.disks.keys() & replica.disks and replica.disks[target].size <= size
        ]
        self._is_base_known = False
        self._received = received
        self._changes = {
            target: self.comparison.plan(target, is_empty=target not in self._kept) for target in sorted(new.disks)
        }

    def prepare(self) -> None:
        """Record the update if there is room for it. Raises UserError, CommandError."""
        if growth := sum(change.growth for change in self._changes.values()):
            self._standby.refuse_no_room(growth)
        # A node that cannot have the disks leaves the replica ready to start.
        for target in self._kept:
            self._open_disk(self._replica.disks[target].name)
        self._is_base_known = not self._kept or self._standby.judge_disks(self._replica) in (SAME, UNSEEN)
        self._record(next_backup=self._new.id)

    def finish(self) -> Replica:
        """Write the disks, and record that; after a failure take them back. Raises UpdateError, and as the records."""
        try:
            self._write()
        except FAILURES as error:
            reason = without_subject(self._replica.guest, error)
            try:
                self._take_back()
            except FAILURES as second:
                message = f"{reason}; its disks are half written, and cannot be reverted: {second}"
                raise UpdateError(message, is_taken_back=False) from None
            kept = "; it keeps the previous backup" if self._replica.backup else ""
            raise UpdateError(reason + kept, is_taken_back=True) from None
        replica = self._replica
        new = self._new
        disks = {target: replica.next_disks.get(target) or replica.disks[target] for target in sorted(new.disks)}
        uuid = format_uuid(new) or replica.uuid
        now = self._standby.host.wall_clock()
        is_all_written = self._is_base_known and not self._kept
        compared: dict[str, Any] = {"compared_at": now, "part_compared_at": now, "damage": ""} if is_all_written else {}
        self._record(
            **compared,
            disks=disks,
            marks=self._read_stamps(replica.replace(disks=disks)),
            backup=new.id,
            at=new.at,
            pulled_at=now,
            next_backup="",
            next_disks={},
            uuid=uuid,
            rehearsal=replica.rehearsal if uuid == replica.uuid else None,
            old_disks=(*replica.old_disks, *(disk for disk in replica.disks.values() if disk not in disks.values())),
        )
        return delete_old_disks(self._standby, self._replica)

    def _read_stamps(self, replica: Replica) -> dict[str, DiskStamp]:
        return self._standby.read_stamps(replica) if self._is_base_known else {}

    def _open_by_name(self, name: str) -> Disk:
        return self._standby.open_disk(next(disk for disk in list_disks(self._replica) if disk.name == name))

    def _record(self, **changes: FieldOf[Replica]) -> None:
        self._replica = self._standby.update(self._replica.guest, **changes)

    def _write(self) -> None:
        """Write what needs room first, and make holes last: then there is room to take it back."""
        standby = self._standby
        new = self._new
        for target in sorted(new.disks.keys() - set(self._kept)):
            if target not in self._replica.next_disks:
                made = standby.make_disk(self._replica.guest, target, new.disks[target])
                self._record(next_disks={**self._replica.next_disks, target: made})
            self._apply(new, target, self._changes[target])
        for target in self._kept:
            disk = self._replica.disks[target]
            if disk.size < new.disks[target]:
                self._record(disks={**self._replica.disks, target: standby.grow_disk(disk, new.disks[target])})
            self._apply(new, target, self._changes[target].replace(zeros=()))
        for target in self._kept:
            self._apply(new, target, self._changes[target].replace(pieces=frozenset()))

    def _apply(self, backup: Backup, target: str, change: DiskChange) -> None:
        if change.pieces or change.zeros:
            standby = self._standby
            disk = self._open_disk({**self._replica.disks, **self._replica.next_disks}[target].name)
            is_sent = backup is self._new and target in self._kept and self._is_base_known and bool(change.pieces)
            blocks = self._received.list_blocks(target) if self._received and is_sent else None
            write_differences(standby.host, self._own, backup, target, disk, change, say=standby.report, blocks=blocks)

    def _take_back(self) -> None:
        if self._old is None:
            self._replica = give_up(self._standby, self._replica)
            return
        for target in reversed(self._kept):
            self._apply(self._old, target, self.comparison.plan(target, is_back=True))
        unused = (*self._replica.old_disks, *self._replica.next_disks.values())
        self._record(next_backup="", next_disks={}, old_disks=unused, marks=self._read_stamps(self._replica))
        self._replica = delete_old_disks(self._standby, self._replica)


def give_up(standby: Standby, replica: Replica) -> Replica:
    """Record that a replica's disks have no backup, and delete those of an update. The next pull makes new ones."""
    unused = (*replica.old_disks, *replica.next_disks.values())
    changed = standby.update(replica.guest, backup="", at=0.0, next_backup="", next_disks={}, old_disks=unused)
    return delete_old_disks(standby, changed)


def delete_old_disks(standby: Standby, replica: Replica) -> Replica:
    """Delete the disks that a replica no longer has. One that cannot be deleted now is left to the next pull."""
    for disk in replica.old_disks:
        try:
            standby.delete_disk(disk)
        except FAILURES as error:
            standby.report(f"{replica.guest}: an old disk is not deleted yet: {error}")
            continue
        replica = standby.update(replica.guest, old_disks=tuple(each for each in replica.old_disks if each != disk))
    return replica
