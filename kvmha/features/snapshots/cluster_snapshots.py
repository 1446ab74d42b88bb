"""The snapshots on all nodes and in the guests' images: list them, choose one, and remove it."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_data import removed_snapshots, snapshot_volumes, thin_replicas
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.features.snapshots.snapshot_records import SnapshotRecord, SnapshotRecords
from kvmha.host import CommandError, CommandMissing, Host
from kvmha.nodes import own_name
from kvmha.policy.backups.disk_snapshots import BACKUP, UNDO, DiskSnapshot, ImageSnapshot, join_parts
from kvmha.policy.cluster.claims import READ
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.record import Record
from kvmha.remedy import about, advise, without_subject
from kvmha.tools.pacemaker.cib import Document


class ListedSnapshot(Record):
    """A snapshot, and where its parts are."""

    snapshot: DiskSnapshot
    nodes: tuple[str, ...] = ()
    """Those with thin volumes of it."""
    is_in_images: bool = False
    expected: frozenset[str] = frozenset()
    record: SnapshotRecord | None = None
    """None for one of an older kvmha, and of a backup."""

    @property
    def name(self) -> str:
        """What a person has called it; mostly empty."""
        return self.record.name if self.record is not None else ""

    @property
    def missing(self) -> list[str]:
        """The disks that it is known to have lost."""
        return sorted(self.expected - self.snapshot.disks.keys())


class ClusterSnapshots:
    """The snapshots of a guest, or of all, on the nodes that are online and in the images; the oldest first."""

    def __init__(self, host: Host, cluster: ClusterSnapshot, guest: str) -> None:
        self._host = host
        self._cluster = cluster
        self._guest = guest
        self.hosts = thin_replicas.node_hosts(host, cluster)
        self.problems: list[str] = []
        self._by_key: dict[tuple[str, str], ListedSnapshot] = {}
        """By guest and id: a copy of an image has the same snapshots."""
        self._document = document = LiveCluster(host).document
        for name, node in sorted(self.hosts.items()):
            try:
                self._add_volumes(name, node, removed_snapshots.read(document.records, name))
            except CommandMissing:
                continue
            except CommandError as error:
                self.problems.append(f"{name}: cannot list its snapshots: {error}")
        for resource in (resource for resource in cluster.guests if guest in ("", resource.name)):
            try:
                for stored in self._find_in_images(document, resource).values():
                    self._add_images(stored)
            except (CommandError, UserError) as error:
                reason = without_subject(resource.name, error)
                self.problems.append(f"{resource.name}: cannot list the snapshots in its images: {reason}")
        for name in sorted({name for name, _id in self._by_key}):
            self._add_records(SnapshotRecords(host, cluster, document, name), name)
        self.snapshots = sorted(self._by_key.values(), key=lambda listed: listed.snapshot.at)

    def _add_volumes(self, name: str, node: Host, removed: set[str]) -> None:
        for stored in snapshot_volumes.find_snapshots(node, self._guest).values():
            if stored.snapshot.is_complete and stored.snapshot.id not in removed:
                key = stored.snapshot.guest, stored.snapshot.id
                nodes = (*(self._by_key[key].nodes if key in self._by_key else ()), name)
                expected = frozenset(filter(None, [stored.image]))
                self._by_key[key] = ListedSnapshot(snapshot=stored.snapshot, nodes=nodes, expected=expected)

    def _add_records(self, records: SnapshotRecords, guest: str) -> None:
        ids = [key[1] for key, listed in self._by_key.items() if key[0] == guest and listed.snapshot.kind != BACKUP]
        for snapshot_id, record in records.read(ids).items():
            self._by_key[guest, snapshot_id] = self._by_key[guest, snapshot_id].replace(record=record)

    def refuse_taken_name(self, name: str) -> None:
        """Raise UserError if a snapshot has this name."""
        for listed in (listed for listed in self.snapshots if listed.name == name):
            remedy = "choose another name, or run " + advise(f"kvmha snapshot remove {self._guest} {name}")
            raise UserError(
                about(self._guest, f"its snapshot {listed.snapshot.id} already has the name {name}"), remedy
            )

    def _find_in_images(self, document: Document, guest: Resource) -> dict[str, ImageSnapshot]:
        images = GuestImages(self._host, document, guest.name)
        node = self.hosts.get(guest.nodes[0]) if guest.nodes else None
        return images.find_snapshots(None if node is self._host else node)

    def _add_images(self, stored: ImageSnapshot) -> None:
        key = stored.snapshot.guest, stored.snapshot.id
        known = self._by_key.get(key) or ListedSnapshot(snapshot=stored.snapshot)
        snapshot = join_parts(known.snapshot, stored.snapshot)
        self._by_key[key] = known.replace(
            snapshot=snapshot, is_in_images=True, expected=known.expected | stored.expected
        )

    def choose(self, snapshot_id: str | None) -> ListedSnapshot:
        """Return the snapshot with this id or name, or the newest that no backup or restore made. Raises UserError."""
        chosen = [
            listed
            for listed in self.snapshots
            if snapshot_id in (listed.snapshot.id, listed.name or listed.snapshot.id)
            or (snapshot_id is None and listed.snapshot.kind not in (BACKUP, UNDO))
        ]
        if not self.snapshots or (not chosen and snapshot_id is None):
            raise UserError(about(self._guest, "no snapshot"))
        if not chosen:
            raise no_such(
                "snapshot", str(snapshot_id), [listed.name or listed.snapshot.id for listed in self.snapshots]
            )
        return chosen[-1]

    def remove(
        self, listed: ListedSnapshot, on_removed: Callable[[tuple[str, ...]], None], *, is_dry_run: bool
    ) -> None:
        """Remove a snapshot; ``on_removed`` gets each node on which that is done, and none for the images.

        Only the guest's node can remove it from images. Raises UserError, CommandError.
        """
        host = self._host
        guest = listed.snapshot.guest
        name = listed.snapshot.id
        # No claim keeps a thin pool full: LVM refuses a volume that is being read.
        claimed = [guest] if listed.is_in_images else []
        with operate(host, "snapshot remove", *claimed, kind=READ, details=name, is_dry_run=is_dry_run) as operation:
            operation.name_guests(guest)
            if listed.is_in_images:
                images = GuestImages(host, LiveCluster(host).document, guest)
                images.refuse_busy(operation, self._cluster)
                stored = images.find_snapshots().get(name)
                if stored is not None and operation.proceed():
                    images.remove(stored)
                on_removed(())
            away = [node.name for node in self._cluster.members if node.name not in self.hosts]
            if away and listed.nodes and operation.proceed():
                removed_snapshots.note(host, name, away)
            for node in listed.nodes:
                if operation.proceed():
                    snapshot_volumes.remove_by_id(self.hosts[node], name)
                on_removed((node,))
            if listed.record is not None and operation.proceed():
                SnapshotRecords(host, self._cluster, self._document, guest).remove(name)


def find_node(host: Host, cluster: ClusterSnapshot, name: str) -> str:
    """Return the node of a guest; this one for a guest that is stopped. Raises UserError."""
    guest = next((guest for guest in cluster.guests if guest.name == name), None)
    if guest is None:
        raise no_such("guest", name, [guest.name for guest in cluster.guests])
    return guest.nodes[0] if guest.nodes else own_name(host)
