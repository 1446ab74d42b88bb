"""Remove the backups of a guest that a person names, from both repositories."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvmha.actions.backup_store import cluster_records, repository, stored_disks
from kvmha.actions.backup_store.catalog import Catalog
from kvmha.actions.command_frame.frame import operate
from kvmha.errors import UserError
from kvmha.features.backup import removal
from kvmha.host import Host
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.renamed_backups import is_same_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.claims import READ
from kvmha.remedy import about, advise


def remove_backups(
    host: Host,
    settings: BackupSettings,
    guest: str,
    ids: Sequence[str],
    confirm: Callable[[int, int], None],
    *,
    has_cluster: bool,
    is_dry_run: bool,
) -> list[Backup]:
    """Remove the backups with these ids, or without ids all, and their copies; return them.

    ``confirm`` gets how many they are, and of how many. The claim keeps a restore from losing its backup, and lets
    backups pass. Raises UserError, CommandError.
    """
    details = " ".join(ids) or "all"
    with operate(host, "backup remove", guest, kind=READ, details=details, is_dry_run=is_dry_run) as operation:
        restic = repository.open_repository(host, settings)
        catalog = Catalog(host, restic, guest)
        chosen = _choose(catalog, guest, ids, removal.read_pulled(host, has_cluster=has_cluster).get(guest, ()))
        confirm(len(chosen), len(catalog.backups))
        places = [(restic, chosen)]
        if settings.offsite and has_cluster and cluster_records.read_known(host).upkeep.copied_at:
            offsite = repository.open_repository(host, settings, is_offsite=True)
            times = {each.at for each in chosen}
            copies = [
                each
                for each in Catalog(host, offsite, guest).backups
                if each.at in times or (not ids and is_same_guest(each.uuid, chosen[-1].uuid))
            ]
            # The second repository first: a command that fails there can be typed again.
            places = [(offsite, copies), *places] if copies else places
        for place, _backups in places:
            repository.refuse_unwritable(place)
        if operation.proceed():
            if has_cluster and catalog.newest(guest) in chosen:
                cluster_records.record_change(host, guest)
            for place, backups in places:
                removal.remove_backups(place, backups, "by kvmha backup remove")
        return chosen


def _list_all(catalog: Catalog, guest: str) -> list[Backup]:
    """Return the backups of the guest that has a name now: those of an earlier one go by their ids, or afterwards."""
    owner = catalog.find_owner(guest)
    return [each for each in catalog.backups if is_same_guest(each.uuid, owner)] or list(catalog.backups)


def _choose(catalog: Catalog, guest: str, ids: Sequence[str], needed: Sequence[str]) -> list[Backup]:
    """Return the backups to remove. Raises UserError if a replica needs one, or none that counts would be left."""
    chosen = [stored_disks.find_by_id(catalog, guest, each) for each in dict.fromkeys(ids)] or _list_all(catalog, guest)
    if not chosen:
        raise UserError(about(guest, "no backup in the repository"))
    if held := next((backup.id for backup in chosen if backup.id in needed), ""):
        raise UserError(
            about(guest, f"its site replica needs backup {held}"),
            advise(f"kvmha site forget {guest}", "deletes the replica"),
        )
    owner = catalog.find_owner(guest)
    left = (each for each in catalog.of_guest(guest) if each not in chosen and is_same_guest(each.uuid, owner))
    if ids and catalog.newest(guest) in chosen and all(catalog.objection(backup) for backup in left):
        raise UserError(about(guest, "no usable backup would be left (give --all to remove all backups)"))
    return chosen
