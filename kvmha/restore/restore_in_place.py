"""Restore a backup onto the disks of the guest itself, which the cluster keeps stopped."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.guest_data import guest_disks
from kvmha.guest_data.live_cluster import read_definition
from kvmha.repositories import repository, restore_checks, stored_disks
from kvmha.repositories.stored_pieces import PieceReader
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from kvmha.guest_data.guest_disks import GuestDisk
    from kvmha.host import Host
    from kvmha.operations.progress import Say
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic


class InPlaceRestore:
    """One restore, before and after a person has confirmed it."""

    def __init__(
        self, host: Host, restic: Restic, backup: Backup, named: Sequence[str], *, override: bool, is_dry_run: bool
    ) -> None:
        """Check the restore of the named disks, or without names of all. Raises UserError, CommandError."""
        self._host, self._restic, self._backup, self._named, self._is_dry_run = host, restic, backup, named, is_dry_run
        self._targets = stored_disks.choose_targets(backup, named)
        kept_stopped.refuse_at_other_site(cib.query_document(host).root, backup.guest)
        self.objections = [f"{backup.guest}: {text}" for text in _find_objections(host, restic, backup, self._targets)]
        self.disks = self._find_disks()
        if self.objections and not override:
            remedy = "--as FOLDER writes the disks to files; --override continues"
            raise UserError("\n".join((*self.objections, f"nothing was changed ({remedy})")))
        self._firmware = (
            stored_disks.read_firmware(host, restic, backup) if len(self.disks) == len(backup.disks) else None
        )

    def _find_disks(self) -> tuple[GuestDisk, ...]:
        guest, sizes = self._backup.guest, {target: self._backup.disks[target] for target in self._targets}
        disks = guest_disks.find_guest_disks(self._host, guest, sizes, is_dry_run=self._is_dry_run)
        for disk in disks:
            if disk.disk.is_shareable and disk.target not in self._named:
                remedy = "stop those, and name each disk that is to be restored by --disk"
                raise UserError(f"{guest}: other guests may write to {disk.target} too ({remedy}); nothing was changed")
        return disks

    def check_again(self, say: Say, *, verify: bool) -> None:
        """Make the last checks; ``verify`` reads the whole backup first. Raises UserError, CommandError."""
        for disk in self.disks:
            is_secret = bool(disk.disk.image.encryption)
            reader = PieceReader(self._host, self._restic, self._backup, disk.target, is_secret=is_secret, say=say)
            if verify:
                reader.read(lambda _data, _offset: None, "verifying")
            elif self._is_dry_run:
                reader.check()
        # The question may have stood there for an hour.
        if self._find_disks() != self.disks:
            raise UserError(f"{self._backup.guest}: its disks have changed in the meantime; nothing was changed")
        # While old backups are removed, this is refused before anything is written.
        self._restic.can_lock()

    def overwrite(self, say: Say) -> list[str]:
        """Write the disks; return what to know of the guest's firmware. Raises what ``write_disks`` raises.

        With all disks of the backup go its UEFI variables and its TPM, which may hold the keys of those disks.
        """
        host, restic, backup, notes = self._host, self._restic, self._backup, []

        def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
            stored_disks.restore_disk(host, restic, backup, disk.target, disk.disk, watch=watch, say=say)
            if disk == self.disks[-1]:
                notes.extend(stored_disks.restore_firmware(host, backup.guest, self._firmware))

        guest_disks.write_disks(host, backup.guest, self.disks, write)
        return notes

    def record(self) -> None:
        """Have the cluster go on from the backups of a guest whose disks were all restored. Raises CommandError."""
        if len(self.disks) == len(self._backup.disks):
            repository.record_restore(self._host, self._restic, self._backup.guest)


def _find_objections(host: Host, restic: Restic, backup: Backup, targets: Sequence[str]) -> list[str]:
    """Return how the guest, or these disks of it, are not those of a backup. Raises UserError, CommandError."""
    try:
        definition = read_definition(host, cib.query_document(host), backup.guest)
    except UserError as error:
        remedy = "--as FOLDER writes its disks and its definition to files, for kvmha guest add"
        raise UserError(f"{error}; --add adds it from the backup, if it runs nowhere else; {remedy}") from None
    return restore_checks.find_objections(host, restic, backup, targets, definition)
