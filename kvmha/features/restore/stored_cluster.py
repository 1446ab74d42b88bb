"""The guests of a repository, and what their cluster last said of them: there, stopped or removed.

The repositories of a home and of its standby site have the backups of both.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterable, Iterator

from kvmha.actions.backup_store.catalog import Catalog
from kvmha.actions.backup_store.stored_guest import StoredGuest, read_stored_guest
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.features.restore.home_guest import merge_guest
from kvmha.host import Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import Record
from kvmha.tools.restic import Restic, ResticError

STOPPED = "stopped"
REMOVED = "removed"
NO_BACKUP = "no backup"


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
        self.host = host
        self.restic = restic
        self._until = until
        self.catalog = Catalog(host, restic)
        self._read: dict[str, StoredGuest] = {}

    def read(self, backup: Backup) -> StoredGuest:
        """Return the guest of a backup. Raises UserError too."""
        if backup.id not in self._read:
            self._read[backup.id] = read_stored_guest(self.host, self.restic, backup)
        return self._read[backup.id]

    def list_makers(self, backups: Iterable[Backup]) -> Iterator[StoredGuest]:
        """Yield, of each cluster or machine, the newest of these backups that can be read; the latest first."""
        seen = set()
        for backup in sorted(backups, key=lambda each: (-each.at, each.guest)):
            maker = _name_maker(backup)
            if maker in seen or backup.at > self._until or backup.is_aside or self.catalog.objection(backup):
                continue
            with contextlib.suppress(UserError):
                yield self.read(backup)
                seen.add(maker)

    def find_at_home(self, backup: Backup, described: ClusterDescription | None) -> StoredGuest | None:
        """Return the home's last backup before one by its standby site, unless a standby asks. Raises UserError too."""
        own = [each for each in self.catalog.of_guest(backup.guest) if each.uuid == backup.uuid]
        before = own[: own.index(backup)] if backup in own and backup.version > 1 else []
        others = [each for each in before if _name_maker(each) != _name_maker(backup)]
        if not others or (described is not None and described.site is not None and described.site.of):
            return None
        stored = self.read(backup)
        home = "" if described is not None and stored.cluster == described.cluster else _find_home(stored)
        makers = self.list_makers(others) if home != "" else ()
        return next((each for each in makers if each.cluster and home in (None, each.cluster)), None)

    def read_for(self, backup: Backup, described: ClusterDescription | None) -> StoredGuest:
        """Return the guest of a backup as a cluster gets it. Raises UserError too."""
        at_home = self.find_at_home(backup, described)
        return self.read(backup) if at_home is None else merge_guest(at_home, self.read(backup))

    def list_newest(self) -> list[Backup]:
        """Return the newest backup that counts of each guest, the latest first."""
        names = {backup.guest for backup in self.catalog.backups}
        newest = filter(None, (self.catalog.newest(name, self._until) for name in names))
        return sorted(newest, key=lambda backup: (-backup.at, backup.guest))

    def list_guests(self, first_at: float = 0.0, described: ClusterDescription | None = None) -> list[ListedGuest]:
        """Return all guests by name; with ``described``, as that cluster would get them.

        ``first_at`` is when the cluster that asks recorded its first backup. If it has the key of the old cluster, its
        backups look like those of the old one; yet they do not tell that a guest which it never had was removed.
        """
        newest = self.list_newest()
        listed = {}
        named = set[str]()
        for backup in newest:
            # Only its home tells whether a guest was removed: a standby also removes one that it gives back.
            last = self._find_last_at_home(backup, described)
            witness = self._find_witness(last, first_at if last.at < first_at else math.inf)
            state = ""
            if witness is not None:
                named.update(witness.guests or ())
                stopped = (witness if last is backup else self.read(backup)).stopped
                is_stopped = {backup.guest, backup.made_as} & set(stopped)
                # Unless the standby has run it since, as after an attack that removed it.
                is_removed = witness.knows_removed(last) and witness.backup.at > backup.at
                state = REMOVED if is_removed else STOPPED if is_stopped else ""
            count = len(self.catalog.of_guest(backup.guest))
            listed[backup.guest] = ListedGuest(guest=backup.guest, backup=backup, backups=count, state=state)
        old_names = {backup.made_as for backup in self.catalog.backups}
        # These have only backups that do not count.
        named.update(backup.guest for backup in self.catalog.backups if backup.at <= self._until)
        for name in named - listed.keys() - old_names:
            count = sum(each.at <= self._until for each in self.catalog.of_guest(name))
            listed[name] = ListedGuest(guest=name, backups=count, state=NO_BACKUP)
        return [listed[name] for name in sorted(listed)]

    def _find_last_at_home(self, backup: Backup, described: ClusterDescription | None) -> Backup:
        if described is not None:
            # The guest's own restore names what is wrong with its backup.
            with contextlib.suppress(UserError, ResticError):
                if at_home := self.find_at_home(backup, described):
                    return at_home.backup
        return backup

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


def _name_maker(backup: Backup) -> tuple[str, bool]:
    """Return what is the same for the backups of one cluster; a single machine has no word for itself."""
    return backup.cluster or backup.guest, bool(backup.pulled_at)


def find_stood_by(stored: StoredGuest) -> str:
    """Return the cluster for which the one that has made a backup stood by; nothing if it was no standby site."""
    with contextlib.suppress(UserError):
        site = cluster_yaml.parse(stored.description, "cluster.yaml", keeps_all=True, was_parsed=True).site
        return (site.of or "") if site else ""
    return ""


def _find_home(stored: StoredGuest) -> str | None:
    """Return the cluster from which a standby site had taken a guest; None for a machine of an earlier release."""
    if stored.home is not None:
        return stored.home
    return find_stood_by(stored) if stored.cluster else None
