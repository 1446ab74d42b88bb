"""The backups that a repository has of one guest, in the order of their making; and which are another cluster's."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.record import Record


class Backup(Record):
    """One backup of a guest."""

    id: str
    guest: str
    uuid: str
    at: float
    """When it was begun, as seconds since the epoch."""
    is_frozen: bool
    """The guest agent held the file systems still; otherwise it is like a disk after a power cut."""
    checkpoint: str
    disks: dict[str, int]
    """Bytes by target."""
    version: int = 1
    """Of how it is laid out. The first has pieces of zeros, and nothing of what follows."""
    data: Mapping[str, int] = {}
    """By target, the bytes of the pieces that it has."""
    identities: Mapping[str, str] = {}
    """By target, a word that is the same in another backup only for the very same disk."""
    order: float = 0.0
    """Its place among the guest's backups where that is not its time: one before it was dated later."""
    cluster: str = ""
    """A word for the cluster that made it."""
    is_by_hand: bool = False
    bytes_stored: int | None = None
    """What it added to the repository; None unless it was confirmed."""
    is_protected: bool = False
    """It stays until a person removes it."""
    is_aside: bool = False
    """The guest has not gone on from it, but at another site or from an earlier point. It is never the newest."""
    marks: tuple[str, ...] = ()
    """The ids of the snapshots that confirm and protect it."""
    made_as: str = ""
    """The name that its guest had then, if that was another."""
    pulled_at: float = 0.0
    """When it came from another site's repository, by this site's clock. That is its place, and its age to keep."""

    def make_record(self, node: str = "") -> BackupRecord:
        """Return the cluster's record of it, as the last backup of its guest."""
        return BackupRecord(at=self.at, id=self.id, node=node, is_frozen=self.is_frozen)


def find_foreign(backups: Sequence[Backup], record: BackupRecord, cluster: str) -> Backup | None:
    """Return the newest backup if a cluster with this record of its last one does not know it.

    The cluster is new then, or was set back, and its guest may have an empty disk.
    """
    places = [place for place, each in enumerate(backups) if each.id == record.id or abs(each.at - record.at) < 0.06]
    later = backups[places[-1] + 1 :] if places else [each for each in backups if each.at > record.at]
    if record.at:
        # A run that failed left such a backup without a record.
        later = [each for each in later if each.version > 1]
    # Its node died, or lost its quorum, before the cluster had the record.
    is_unrecorded = bool(cluster) and [each.cluster for each in later] == [cluster]
    return later[-1] if later and not is_unrecorded else None
