"""The guests of a repository, and what their cluster last said of them: there, stopped or removed."""

from __future__ import annotations

import contextlib
import math

from kvmha.errors import UserError
from kvmha.policy.stored_backups import Backup
from kvmha.record import Record
from kvmha.repositories.catalog import Catalog
from kvmha.repositories.stored_guest import read_stored_guest
from kvmha.tools.restic import ResticError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.repositories.stored_guest import StoredGuest
    from kvmha.tools.restic import Restic

STOPPED, REMOVED, NO_BACKUP = "stopped", "removed", "no backup"


class ListedGuest(Record):
    """A guest that a repository has, or has the name of."""

    guest: str
    backup: Backup | None = None
    """The newest that counts."""
    backups: int = 0
    state: str = ""
    """One of the words above; empty for a guest that was to run, and where no later backup tells."""


class StoredCluster:
    """A repository up to a moment. Methods raise ResticError."""

    def __init__(self, host: Host, restic: Restic, until: float = math.inf) -> None:
        self.host, self.restic, self._until = host, restic, until
        self.catalog = Catalog(host, restic)
        self._read: dict[str, StoredGuest] = {}

    def read(self, backup: Backup) -> StoredGuest:
        """Return the guest of a backup. Raises UserError too."""
        if backup.id not in self._read:
            self._read[backup.id] = read_stored_guest(self.host, self.restic, backup)
        return self._read[backup.id]

    def list_newest(self) -> list[Backup]:
        """Return the newest backup that counts of each guest, the latest first."""
        names = {backup.guest for backup in self.catalog.backups}
        newest = filter(None, (self.catalog.newest(name, self._until) for name in names))
        return sorted(newest, key=lambda backup: (-backup.at, backup.guest))

    def list_guests(self, first_at: float = 0.0) -> list[ListedGuest]:
        """Return all guests by name.

        ``first_at`` is when the cluster that asks recorded its first backup. If it has the key of the old cluster, its
        backups look like those of the old one; yet they do not tell that a guest which it never had was removed.
        """
        newest, listed, named = self.list_newest(), {}, set[str]()
        for backup in newest:
            before = first_at if backup.at < first_at else math.inf
            witness, state = self._find_witness(backup, before), ""
            if witness is not None:
                named.update(witness.guests or ())
                is_stopped = {backup.guest, backup.made_as} & set(witness.stopped)
                state = REMOVED if witness.knows_removed(backup) else STOPPED if is_stopped else ""
            count = len(self.catalog.of_guest(backup.guest))
            listed[backup.guest] = ListedGuest(guest=backup.guest, backup=backup, backups=count, state=state)
        old_names = {backup.made_as for backup in self.catalog.backups}
        # These have only backups that do not count.
        named.update(backup.guest for backup in self.catalog.backups if backup.at <= self._until)
        for name in named - listed.keys() - old_names:
            count = sum(each.at <= self._until for each in self.catalog.of_guest(name))
            listed[name] = ListedGuest(guest=name, backups=count, state=NO_BACKUP)
        return [listed[name] for name in sorted(listed)]

    def _find_witness(self, backup: Backup, before: float) -> StoredGuest | None:
        """Return the last backup by the same cluster, of any guest; where that does not list the guests, this one."""
        until = min(before, self._until)
        later = (
            each for each in self.catalog.backups if each.cluster == backup.cluster and backup.at < each.at <= until
        )
        by_time = sorted(later, key=lambda each: -each.at) if backup.version > 1 else []
        last = next((each for each in by_time if not self.catalog.objection(each)), backup)
        for witness in (last, backup):
            # The guest's own restore names what is wrong with its backup.
            with contextlib.suppress(UserError, ResticError):
                if self.read(witness).guests is not None or witness is backup:
                    return self.read(witness)
        return None
