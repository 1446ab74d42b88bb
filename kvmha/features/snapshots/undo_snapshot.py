"""The snapshot that a restore makes of what it is about to overwrite.

Its record has the definition and the firmware only as far as the restore replaces them, and they come back with it.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data import thin_replicas
from kvmha.actions.guest_data.snapshot_create import SnapshotMaker
from kvmha.actions.pools import held_disks
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.snapshots import new_snapshot, snapshot_records, snapshot_restore
from kvmha.features.snapshots.new_snapshot import ImageMaker
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.features.snapshots.snapshot_records import SnapshotRecord, SnapshotRecords
from kvmha.host import CommandError, Host, dates
from kvmha.nodes import own_name
from kvmha.policy.backups.disk_snapshots import UNDO, UNDO_DAYS, UNDO_KEPT_S
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, without_subject
from kvmha.storage import thin_blocks
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker import node_clocks
from kvmha.tools.pacemaker.cib import undo_snapshots
from kvmha.tools.pacemaker.cib.kept_stopped import Undo

KEPT_FOR = f"{UNDO_DAYS} days"


class Replaced(Record):
    """What a restore replaces beside the disks."""

    definition: bool = False
    firmware: bool = False
    xml: str = ""
    """A definition with the disks that are written, if those are not all of the guest."""


class KeptState(Record):
    """The state before a restore that has succeeded."""

    snapshot: str
    until: float
    command: str
    """What brings it back."""

    def describe(self) -> str:
        """Return the sentence for people."""
        until = dates.format_local(self.until, dates.MINUTE)
        return with_remedy(f"its state before the restore is kept until {until}", advise(self.command, "undoes it"))


class NoRoomError(UserError):
    """The storage cannot hold both what a restore writes, and what it overwrites."""


class UndoSnapshot:
    """That of one restore, whose command has claimed the guest."""

    def __init__(self, host: Host, guest: str, origin: str, replaced: Replaced, options: ChangeOptions) -> None:
        """``origin`` is what is restored, such as ``backup 5e1f0c2a``."""
        self._host = host
        self._guest = guest
        self._origin = origin
        self._replaced = replaced
        self._options = options
        self.kept: KeptState | None = None

    def check(self, written: Mapping[str, int], *, is_exact: bool) -> None:
        """Raise unless it can be made before so many bytes of these disks are written; change nothing.

        Unless that ``is_exact``, a disk that has more data now counts with those, as they get zeros.
        Raises NoRoomError, UserError, CommandError.
        """
        cluster = cluster_source.gather_live_snapshot(self._host)
        images = self._find_images()
        maker, volumes = self._prepare(cluster, images)
        if others := written.keys() - maker.plan(self._guest, UNDO).snapshot.disks.keys():
            raise UserError(about(self._guest, f"{', '.join(sorted(others))}: a read-only disk is in no snapshot"))
        if not is_exact:
            written = {target: max(size, self._count_data(images, volumes, target)) for target, size in written.items()}
        try:
            images.check_room({target: written[target] for target in written.keys() & images.disks.keys()})
            if volumes is not None:
                sizes = {disk: written.get(disk.target, 0) for disk in volumes.disks}
                snapshot_restore.check_room(self._host, cluster, sizes)
        except UserError as error:
            raise NoRoomError(error.statement, *error.remedies) from None

    def keep(self, earlier: Undo) -> Undo | None:
        """Make it of the guest, which is kept stopped. Raises CommandError; with --override it returns None instead.

        If an earlier restore has half written the disks, its snapshot stays the way back.
        """
        try:
            undo = self._complete(earlier) if earlier.snapshot else self._make()
        except (CommandError, UserError, OSError) as error:
            problem = f"its present state cannot be kept: {without_subject(self._guest, error)}"
            if not self._options.is_overridden:
                remedy = "--override restores all the same"
                raise CommandError((f"{self._guest}:",), with_remedy(problem, remedy)) from None
            self._options.warn(about(self._guest, problem))
            return earlier if earlier.snapshot else None
        command = f"kvmha snapshot restore {self._guest} {undo.snapshot}"
        self.kept = KeptState(snapshot=undo.snapshot, until=undo.at + UNDO_KEPT_S, command=command)
        return undo

    def _count_data(self, images: GuestImages, volumes: SnapshotMaker | None, target: str) -> int:
        if volumes is None or target in images.disks:
            info = images.query(target)
            return min(info.allocated, info.size)
        zeros = thin_blocks.find_zeros(self._host, parse_hard_disks(images.definition)[target])
        size = next(disk.size for disk in volumes.disks if disk.target == target)
        return size - sum(length for _start, length in zeros)

    def _find_images(self) -> GuestImages:
        document = LiveCluster(self._host).document
        return GuestImages(self._host, document, self._guest, as_defined=True, xml=self._replaced.xml)

    def _prepare(
        self, cluster: ClusterSnapshot, images: GuestImages
    ) -> tuple[ImageMaker | SnapshotMaker, SnapshotMaker | None]:
        volumes = new_snapshot.prepare_volumes(self._host, cluster, images, UNDO)
        if volumes is None or images.disks:
            return new_snapshot.ImageMaker(self._host, images, volumes, UNDO), volumes
        return volumes, volumes

    def _make(self) -> Undo:
        host = self._host
        guest = self._guest
        cluster = cluster_source.gather_live_snapshot(host)
        images = self._find_images()
        record = self._read_state()
        with held_disks.hold_disks(host, parse_hard_disks(images.definition).values()):
            maker, volumes = self._prepare(cluster, images)
            if images.disks:
                # First, so that the timer also finds what a kill leaves.
                note = undo_snapshots.Note(at=int(node_clocks.read_latest(host)) + 1, node=own_name(host))
                LiveCluster(host).edit(lambda root: undo_snapshots.write(root, guest, note))
            new = maker.create(guest, UNDO, None)
        new_snapshot.log_snapshot(
            host, guest, f"snapshot {new.snapshot.id} made {new_snapshot.format_place(new.nodes)}"
        )
        for problem in volumes.problems if volumes is not None else ():
            self._options.warn(f"{guest}: its present state is not kept on {problem}")
        nodes = new.nodes or tuple(thin_replicas.node_hosts(host, cluster))
        records = SnapshotRecords(host, cluster, LiveCluster(host).document, guest)
        lacking = records.write(new.snapshot.id, record, nodes)
        nodes = tuple(node for node in nodes if node not in lacking)
        return Undo(snapshot=new.snapshot.id, at=int(new.snapshot.at), nodes=nodes)

    def _complete(self, earlier: Undo) -> Undo:
        """Add to an earlier restore's snapshot what only this one replaces."""
        host = self._host
        cluster = cluster_source.gather_live_snapshot(host)
        records = SnapshotRecords(host, cluster, LiveCluster(host).document, self._guest)
        now = self._read_state()
        then = records.read([earlier.snapshot]).get(earlier.snapshot, now)
        both = then.replace(definition=then.definition or now.definition, firmware=then.firmware or now.firmware)
        if both != then:
            records.write(earlier.snapshot, both, earlier.nodes)
        return earlier

    def _read_state(self) -> SnapshotRecord:
        replaced = self._replaced
        record = SnapshotRecord(note=f"before the restore of {self._origin}; kept for {KEPT_FOR}")
        if not replaced.definition and not replaced.firmware:
            return record
        document = LiveCluster(self._host).document
        images = GuestImages(self._host, document, self._guest, as_defined=True)
        problems: list[str] = []
        record = snapshot_records.read_state(self._host, document, images, record, problems.append)
        for problem in problems:
            if not self._options.is_overridden:
                raise UserError(problem)
            self._options.warn(problem)
        return record if replaced.definition else record.replace(definition="")
