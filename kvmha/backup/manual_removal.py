"""Remove the backups of a guest that a person names, from both repositories."""

from __future__ import annotations

from kvmha.backup import removal
from kvmha.errors import UserError
from kvmha.repositories import cluster_records, repository, stored_disks
from kvmha.repositories.catalog import Catalog

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.host import Host
    from kvmha.policy.backup_plan import BackupSettings


class ManualRemoval:
    """The backups that are chosen, before and after a person has confirmed their removal."""

    def __init__(
        self, host: Host, settings: BackupSettings, guest: str, ids: Sequence[str], *, has_cluster: bool
    ) -> None:
        """Choose the backups with these ids, or without ids all. Raises UserError, CommandError."""
        self._host, self._settings, self._guest = host, settings, guest
        self._is_all, self._has_cluster = not ids, has_cluster
        self._restic = repository.open_repository(host, settings)
        catalog = Catalog(host, self._restic, guest)
        self.total = len(catalog.backups)
        self.chosen = [stored_disks.find_by_id(catalog, guest, each) for each in dict.fromkeys(ids)] or list(
            catalog.backups
        )
        if not self.chosen:
            raise UserError(f"{guest}: no backup in the repository")
        needed = removal.read_pulled(host, has_cluster=has_cluster).get(guest, ())
        if held := next((backup.id for backup in self.chosen if backup.id in needed), ""):
            remedy = f"kvmha site forget {guest} deletes the replica"
            raise UserError(f"{guest}: its replica needs backup {held} ({remedy}); nothing was changed")
        left = (backup for backup in catalog.of_guest(guest) if backup not in self.chosen)
        if ids and catalog.newest(guest) in self.chosen and all(catalog.objection(backup) for backup in left):
            raise UserError(f"{guest}: no backup that counts would be left (--all removes all); nothing was changed")

    def remove(self, *, is_dry_run: bool) -> None:
        """Remove the chosen backups and their copies. Raises UserError, CommandError."""
        host, places = self._host, [(self._restic, self.chosen)]
        if self._settings.offsite and self._has_cluster and cluster_records.read_known(host).upkeep.copied_at:
            offsite = repository.open_repository(host, self._settings, is_offsite=True)
            times = {backup.at for backup in self.chosen}
            copies = [each for each in Catalog(host, offsite, self._guest).backups if self._is_all or each.at in times]
            # The second repository first: a command that fails there can be typed again.
            places.insert(0, (offsite, copies))
        for restic, backups in places:
            if not is_dry_run:
                removal.remove_backups(restic, backups, "by kvmha backup remove")
            elif backups:
                repository.refuse_unwritable(restic)
