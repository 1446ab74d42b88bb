"""Restore all guests of a repository into a cluster, the most important first; the failure of one stops no other."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, Literal

from kvmha.actions.backup_store.stored_guest import StoredGuest, read_priority, sort_for_arrival
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_config import guest_fields, live_description
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.restore import guest_restore
from kvmha.features.restore.guest_restore import RestoreRequest
from kvmha.features.restore.stored_cluster import NO_BACKUP, REMOVED, STOPPED, ListedGuest, StoredCluster
from kvmha.features.site import watch
from kvmha.host import CommandError
from kvmha.policy.backups import backup_records
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites import site_pull
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, with_subject
from kvmha.store.blocks import BACKUPS
from kvmha.tools.pacemaker.cib import own_properties

ALL = "all"
"""What messages call the guests together."""

RestoreResult = Literal["added", "changed", "unchanged", "failed", "left out"]
FAILED: Final = "failed"
LEFT_OUT: Final = "left out"


class GuestOutcome(Record):
    """What has become of one guest; in a dry run, what would."""

    guest: str
    result: RestoreResult
    """added, unchanged, failed or left out."""
    backup: Backup | None = None
    node: str = ""
    reason: str = ""
    """Why it is left out."""
    error: str = ""
    """Why it has failed, or does not run although it should."""
    disks: Mapping[str, str] = {}
    notes: tuple[str, ...] = ()


class ClusterRestore:
    """One run, before and after a person has confirmed it. Raises UserError if no guest can be restored."""

    def __init__(self, repository: StoredCluster, request: RestoreRequest, options: ChangeOptions) -> None:
        self._repository = repository
        self._request = request
        self._options = options
        host = repository.host
        store = GuestStore(LiveCluster(host).require(), options)
        live = store.live.records
        storage = ClusterPools(store.live, store.described, options.report).storage(request.pool)
        storage.refuse_unready()
        guest_fields.parse_guest(storage.described, live_description.make_guest(ALL), request.fields)
        self.cluster = live.properties.get("cluster-name", "")
        tasks = backup_records.parse_upkeep(own_properties.read(live, BACKUPS))
        listed = repository.list_guests(tasks.first_at, storage.described)
        if not any(each.backup for each in listed):
            raise UserError(
                about(repository.restic.repository, "no backup to restore"), "see " + advise("kvmha backup list")
            )
        self.stopped = {each.guest for each in listed if each.state == STOPPED}
        self._settled: list[GuestOutcome] = []
        self._described = storage.described
        site = storage.described.site
        self._has_standby = bool(site and site.standby)
        self._other_site = (site.of or site.standby) if site else None
        readable = [stored for each in listed for stored in self._read(each)]
        by_name = {stored.backup.guest: stored for stored in sorted(readable, key=lambda each: -read_priority(each))}
        self._guests = [by_name[name] for name in sort_for_arrival(by_name)]
        self.missing = [stored for stored in self._guests if live.resource(stored.backup.guest) is None]
        """The guests that the cluster does not have yet, in the order in which they are restored."""

    def _read(self, listed: ListedGuest) -> Iterator[StoredGuest]:
        name = listed.guest
        backup = listed.backup
        if backup is None and listed.backups:
            error = with_remedy(f"{name}: none of its backups is usable", "see " + advise(f"kvmha backup list {name}"))
            self._settled.append(GuestOutcome(guest=name, result=FAILED, error=error))
        elif backup is None:
            self._settled.append(GuestOutcome(guest=name, result=LEFT_OUT, reason=f"it has {NO_BACKUP}"))
        elif listed.state == REMOVED and not (self._has_standby and self._is_at_standby(backup)):
            self._leave_out(backup, "it had been removed")
        else:
            try:
                stored = self._repository.read_for(backup, self._described)
            except (UserError, CommandError) as error:
                self._settled.append(_fail(backup, error))
                return
            # The repositories of two sites have the backups of both.
            if stored.cluster == self._other_site or (self._has_standby and not stored.cluster and stored.home == ""):
                self._leave_out(backup, f"it is a guest of {self._other_site}")
            else:
                yield stored

    def _is_at_standby(self, backup: Backup) -> bool:
        """Tell whether a guest is to come back from there; one that was renamed after its last pull looks removed."""
        return watch.is_at_standby(self._repository.host, self._described, backup.guest, site_pull.format_uuid(backup))

    def _leave_out(self, backup: Backup, why: str) -> None:
        reason = with_remedy(why, advise(f"kvmha backup restore {backup.guest} --add", "brings it back"))
        self._settled.append(GuestOutcome(guest=backup.guest, result=LEFT_OUT, backup=backup, reason=reason))

    def run(self, say: Say) -> Iterator[GuestOutcome]:
        """Restore the guests, and yield what has become of each."""
        for stored in self._guests:
            backup = stored.backup
            request = self._request.replace(is_stopped=self._request.is_stopped or backup.guest in self.stopped)
            try:
                restored = guest_restore.restore_guest(
                    self._repository, stored, request, self._options, others=self._guests, say=say
                )
            except (UserError, CommandError) as error:
                yield _fail(backup, error)
            else:
                yield describe_outcome(backup, restored)
        yield from self._settled


def describe_outcome(backup: Backup, restored: guest_restore.RestoredGuest) -> GuestOutcome:
    """Return the outcome of a restore that has added its guest."""
    added = restored.addition
    return GuestOutcome(
        guest=added.guest,
        result=added.result,
        backup=backup,
        node=added.node,
        disks=restored.disks,
        error=added.error and f"{added.guest}: restored, and not running: {added.error}",
        notes=restored.notes,
    )


def _fail(backup: Backup, error: Exception) -> GuestOutcome:
    return GuestOutcome(guest=backup.guest, result=FAILED, backup=backup, error=with_subject(backup.guest, error))
