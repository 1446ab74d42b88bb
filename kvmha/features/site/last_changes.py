"""What the standby hears while a guest is down for its last backup: since when, and the blocks that it has changed.

The blocks only save the copy of that backup from the other site's repository. In any doubt they are dropped, and it is
copied as any other.
"""

from __future__ import annotations

from kvmha.actions.backup_store import catalog, store
from kvmha.actions.backup_store.changes_receiver import ChangesReceiver
from kvmha.actions.backup_store.repository import refuse_unwritable
from kvmha.features.backup.last_backup import SHUTTING_DOWN
from kvmha.features.site.pull import Puller
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.standby import Standby
from kvmha.policy.sites.sent_changes import PREFIX
from kvmha.policy.sites.site import Replica
from kvmha.remedy import without_subject

UNUSABLE = (*FAILURES, ValueError)


def format_unused(guest: str, error: Exception) -> str:
    """Return why the blocks are dropped."""
    reason = without_subject(guest, error)
    return (
        f"{guest}: direct transfer of changed blocks is not possible: {reason} (nothing to do: its final backup is "
        "copied from the repository instead)"
    )


class LastBackupListener:
    """Passes the progress of a last backup on, and keeps its changes for the other site."""

    def __init__(self, standby: Standby, guest: str) -> None:
        self._standby = standby
        self._guest = guest
        self.stopped_at = standby.host.now()
        """When the guest was asked to shut down; until it says so, an earlier moment."""
        self.changes: list[str] = []

    def hear(self, line: str) -> None:
        """Take a line of the backup."""
        if line.startswith(PREFIX):
            self._take_change(line)
            return
        if line.startswith(f"{self._guest}: {SHUTTING_DOWN}"):
            self.stopped_at = self._standby.host.now()
        self._standby.report(line)

    def _take_change(self, line: str) -> None:
        self.changes.append(line)


class ReplicaListener(LastBackupListener):
    """Brings a replica that the caller holds to its guest's last backup, while the home still stops the guest."""

    def __init__(self, standby: Standby, replica: Replica) -> None:
        super().__init__(standby, replica.guest)
        self._replica = replica
        self._receiver: ChangesReceiver | None = None
        self.written: Replica | None = None
        """The replica, once it has the backup that was sent."""

    def prepare(self) -> bool:
        """Do what can be done while the guest runs, and tell whether changes can be taken."""
        standby = self._standby
        replica = self._replica
        try:
            self._puller = puller = Puller(standby)
            refuse_unwritable(puller.own)
            store.repair_index(puller.own)
            backups = catalog.find_backups(puller.own, replica.guest)
            if not backups or backups[-1].id != replica.backup:
                raise ValueError("the site replica does not have the newest backup")
            self._base = backups[-1]
            disks = {target: standby.open_disk(disk) for target, disk in replica.disks.items()}
            self._receiver = ChangesReceiver(
                standby.host,
                puller.own,
                self._base,
                disks,
                lambda backup, files: puller.check_sent(replica, backup, files),
            )
        except UNUSABLE as error:
            standby.report(format_unused(replica.guest, error))
        return self._receiver is not None

    def _take_change(self, line: str) -> None:
        receiver = self._receiver
        self._receiver = None
        try:
            received = receiver.take(line) if receiver is not None else None
            if received is None:
                self._receiver = receiver
            else:
                self.written = self._puller.write_received(self._guest, self._base, received)
        except UNUSABLE as error:
            self._standby.report(format_unused(self._guest, error))
