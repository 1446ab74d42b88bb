"""The disks of a guest at its home, as the way back writes them."""

from __future__ import annotations

from kvmha.admission import safety
from kvmha.changes.guest_store import query_cluster
from kvmha.errors import UserError
from kvmha.guest_data import guest_disks
from kvmha.guest_data.live_cluster import read_definition
from kvmha.policy.backup_records import BackupRecord
from kvmha.policy.formats import format_bytes
from kvmha.policy.site_switch import is_same_time
from kvmha.pools import held_disks
from kvmha.repositories import catalog, cluster_records, differences, stored_disks
from kvmha.repositories.repository import open_repository
from kvmha.site import arrival, pull
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from kvmha.policy.site_messages import HomeGuest
    from kvmha.policy.stored_backups import Backup
    from kvmha.site.home_cluster import HomeCluster
    from kvmha.tools.pacemaker.cib import Element


class HomeDisks:
    """The guests' disks on this node of the home. Methods raise UserError, CommandError."""

    def __init__(self, home: HomeCluster) -> None:
        self._home, self.host, self.say, self.settings = home, home.host, home.say, home.settings
        self.name, self.standby = home.name, home.standby

    def check_disks(self, guest: HomeGuest, sizes: Mapping[str, int]) -> None:
        """Refuse if a backup with such disks could not be fetched and written on this node, or the guest started."""
        name, seen = guest.guest, safety.query_status(self.host).resource(guest.guest)
        if seen is None or not seen.is_managed:
            raise UserError(f"{name}: not managed by the cluster {self.name} (end its maintenance first)")
        if error := arrival.find_hook_error(self.host, self.settings):
            raise UserError(error)
        self._list_others(name)
        if guest.is_held and not (seen.nodes or seen.pending):
            self._find_disks(name, sizes)
        else:
            self._refuse_other_disks(name, sizes)

    def _list_others(self, guest: str) -> tuple[Backup, ...]:
        if not self.settings.repository:
            raise UserError(f"{self.name}: site.repository is missing (expected that of {self.standby}, to read from)")
        listing = differences.list_foreign(pull.open_other(self.host, self.settings))
        return tuple(backup for backup in listing.backups if backup.guest == guest)

    def _refuse_other_disks(self, guest: str, sizes: Mapping[str, int]) -> None:
        disks = parse_hard_disks(read_definition(self.host, query_cluster(self.host), guest))
        for target, size in sizes.items():
            if target not in disks:
                remedy = f"there: kvmha disk add {guest}, with {format_bytes(size)} at least"
                raise UserError(f"{guest}: has no disk {target} at {self.name} ({remedy})")
            if target in self._home.backup.of_guest(guest).without:
                remedy = f"at {self.standby}, take it from the guest, or out of its backups"
                raise UserError(
                    f"{guest}: {target} would overwrite a disk that no backup of {self.name} has ({remedy})"
                )
            if disks[target].is_shareable:
                remedy = f"at {self.standby}, take it from the guest, or out of its backups"
                raise UserError(f"{guest}: other guests may write to {target} at {self.name} ({remedy})")

    def _find_disks(self, guest: str, sizes: Mapping[str, int]) -> tuple[guest_disks.GuestDisk, ...]:
        self._refuse_other_disks(guest, sizes)
        disks = guest_disks.find_guest_disks(self.host, guest, dict.fromkeys(sizes, 0))
        for disk in (disk for disk in disks if disk.size < sizes[disk.target]):
            amounts = f"{disk.size} bytes at {self.name}, and {sizes[disk.target]} at {self.standby}"
            raise UserError(
                f"{guest}: {disk.target} has {amounts} (at {self.name}: kvmha disk grow {guest} {disk.target})"
            )
        return disks

    def prepare_write(self, guest: str, old_at: float, new_at: float) -> Callable[[], None] | None:
        """Fetch the standby's backup of a time, and return what writes it over that of the other; None without it."""
        host, own = self.host, open_repository(self.host, self._home.backup)
        backups = catalog.find_backups(own, guest)
        old, new = find_at(backups, old_at), find_at(backups, new_at)
        wanted = new or find_at(self._list_others(guest), new_at)
        if wanted is None:
            return None
        disks = self._find_disks(guest, wanted.disks)
        guest_disks.refuse_locked(host, disks)
        backup = new or differences.copy_backup(host, pull.open_other(host, self.settings), own, wanted, say=self.say)
        firmware = stored_disks.read_firmware(host, own, backup)

        def forget_last(root: Element) -> None:
            if kept_stopped.is_at_other_site(root, guest):
                kept_stopped.write_last_backup(root, guest, self._home.note, "")

        def write() -> None:
            # Otherwise the backup with which it has left would still count as what the disks hold.
            cib.apply_edit(host, forget_last)
            comparison = differences.Comparison(own, old, backup)
            with held_disks.hold_disks(host, (each.disk for each in disks)):
                for target, disk in ((each.target, each.disk) for each in disks):
                    if old is not None and old.disks.get(target) == backup.disks[target]:
                        change = comparison.plan(target)
                        differences.write_differences(host, own, old, backup, target, disk, change=change, say=self.say)
                    else:
                        stored_disks.restore_disk(host, own, backup, target, disk, say=self.say)
            for note in stored_disks.restore_firmware(host, guest, firmware):
                self.say(f"{guest}: {note}")
            record = BackupRecord(at=backup.at, id=backup.id, node=self._home.here, is_frozen=backup.is_frozen)
            cluster_records.record_backup(host, guest, record)

        return write


def find_at(backups: Iterable[Backup], at: float) -> Backup | None:
    """Return the backup of a time."""
    return next((backup for backup in backups if is_same_time(at, backup.at)), None)
