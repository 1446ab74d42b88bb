"""Give a guest the definition, the UEFI variables and the TPM that it had at a snapshot."""

from __future__ import annotations

from kvmha.actions.guest_config import change, renamed_definition
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.actions.guest_data import guest_files, live_cluster
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.snapshots.snapshot_records import SnapshotRecord
from kvmha.firmware import paths
from kvmha.host import CommandError, Host
from kvmha.policy.backups.disk_snapshots import UNDO, DiskSnapshot
from kvmha.remedy import about
from kvmha.tools.domain import boot_order, differences, drives, new_machine
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.domain.genid import follow_genid
from kvmha.tools.domain.pool_paths import follow_paths
from kvmha.tools.pacemaker.cib import Document, pool_disks


def find_definition(document: Document, guest: str, record: SnapshotRecord) -> str:
    """Return a snapshot's definition for the guest as it is called now; empty unless the cluster keeps that.

    A medium that has left its drive since does not come back: it may be an installer, or a file that is gone.
    """
    if not record.definition or not live_cluster.find_params(document, guest).get("definition"):
        return ""
    current = change.read_kept_text(document, guest)
    xml = follow_paths(record.definition, pool_disks.read(document.records))
    xml = boot_order.with_boot_once(renamed_definition.follow_rename(xml, current), "")
    loaded = {drive.source for drive in drives.list_drives(current)}
    for drive in (drive for drive in drives.list_drives(xml) if drive.source and drive.source not in loaded):
        xml = drives.with_medium(xml, drive.target, "")
    return follow_genid(xml, current)


def describe_changes(document: Document, guest: str, record: SnapshotRecord) -> list[str]:
    """Return what a snapshot's definition would change in the guest's."""
    xml = find_definition(document, guest, record)
    return differences.describe_differences(change.read_kept_text(document, guest), xml) if xml else []


class RestoredDefinition:
    """A snapshot's record, checked for a guest. Raises UserError."""

    def __init__(
        self, host: Host, document: Document, snapshot: DiskSnapshot, record: SnapshotRecord, options: ChangeOptions
    ) -> None:
        self._host = host
        self._guest = guest = snapshot.guest
        self._is_undo = snapshot.kind == UNDO
        self._record = record
        self._options = options
        self._params = live_cluster.find_params(document, guest)
        current = live_cluster.read_definition(host, document, guest)
        self._kept = find_definition(document, guest, record)
        self.is_kept = bool(self._kept)
        """Whether the definition is replaced, and not only the firmware."""
        self.xml = self._kept or current
        """What the guest is started from afterwards, as far as its disks are written."""
        now = parse_hard_disks(current)
        if self._is_undo:
            # The restore has detached them unchanged. The checks of the definition see to it that they are still free.
            detached = parse_hard_disks(self.xml).keys() - now.keys() - snapshot.disks.keys()
            self.xml = new_machine.with_storage(self.xml, dict.fromkeys(detached))
        for target, disk in parse_hard_disks(self.xml).items():
            # Its old source may be deleted, or another guest's by now.
            if target not in now or now[target].image.label != disk.image.label:
                expected = "a snapshot cannot be restored after a disk was moved or removed"
                raise UserError(
                    about(
                        guest,
                        f"{target} was {disk.image.label} at the time of the snapshot, and is not now ({expected})",
                    )
                )
        if self._kept:
            self._store = GuestStore(LiveCluster(host, document), options)
            self._store.check(self._plan())
        self._report(document)

    def _plan(self) -> GuestChange:
        return self._store.plan_update(self._guest, self._kept, source="the snapshot's definition")

    def _report(self, document: Document) -> None:
        report = self._options.report
        guest = self._guest
        if not self._kept and not self._is_undo:
            report(
                f"{guest}: its definition is not restored, as the cluster does not keep it, or did not keep it at "
                "that time"
            )
        for line in describe_changes(document, guest, self._record):
            report(f"    {line}")
        wanted = paths.parse_paths(self.xml).keys()
        if lacking := wanted - self._record.firmware.keys():
            report(f"{guest}: {paths.describe(lacking)}: not in the snapshot, and not changed")
        if self._options.is_dry_run and wanted - lacking:
            report(f"{guest}: {paths.describe(wanted - lacking)} would be restored")

    def write(self) -> None:
        """Give them to the guest, which the cluster keeps stopped. Raises CommandError, OSError."""
        guest = self._guest
        report = self._options.report
        try:
            if self._kept:
                self._store.read()
            if self._kept and (planned := self._plan()).stored != planned.previous:
                self._store.write(planned)
                report(f"{guest}: definition restored, revision {planned.stored.revision}")
        except UserError as error:
            # No refusal any more: its disks are written.
            raise CommandError((f"{guest}:",), f"its definition is not restored: {error}") from None
        if files := self._record.firmware:
            notes = guest_files.restore_firmware(self._host, guest, self._params, self.xml, files)
            # What the snapshot lacks was said before.
            for note in (*notes.restored, *notes.not_copied):
                report(f"{guest}: {note}")
