"""Make a local snapshot of a guest, by hand or for the timer."""

from __future__ import annotations

import contextlib
import functools
import secrets
from collections.abc import Callable, Sequence

from kvmha.actions.admission.author import list_author_variables
from kvmha.actions.backup_store import cluster_records
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_data import snapshot_volumes, thin_replicas
from kvmha.actions.guest_data.freeze import FrozenGuest, has_agent, may_freeze
from kvmha.actions.guest_data.snapshot_create import NewSnapshot, SnapshotMaker, choose_date
from kvmha.actions.pools import held_disks
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.snapshots import snapshot_images, snapshot_records
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.features.snapshots.snapshot_records import SnapshotRecord, SnapshotRecords
from kvmha.host import CommandError, Host, system_log
from kvmha.host.interruption import Undisturbed
from kvmha.nodes import own_name
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.nodes.calls import hand_over
from kvmha.nodes.lock import HeldError
from kvmha.policy.backups import disk_snapshots
from kvmha.policy.backups.disk_snapshots import CREATE_LIMIT_PERCENT, UNDO, DiskSnapshot
from kvmha.policy.cluster.claims import READ
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.disks.thin_room import KEEP_LIMIT_PERCENT
from kvmha.store.files import BEGUN_SNAPSHOTS
from kvmha.tools.domain.disks import parse_hard_disks

NO_LABEL = SnapshotRecord()


def snapshot_guest(
    host: Host,
    cluster: ClusterSnapshot,
    guest: str,
    kind: str,
    *,
    is_dry_run: bool = False,
    label: SnapshotRecord = NO_LABEL,
    warn: Callable[[str], None] = lambda _line: None,
) -> tuple[NewSnapshot, list[str]]:
    """Make a snapshot of a guest that runs here, or is stopped; return it, and a message on each part that it lacks.

    ``warn`` is told what its record lacks, and which nodes lack that.
    Raises NotThinError if a disk can have none, HeldError, UserError, CommandError.
    """
    with (
        operate(
            host,
            "snapshot create",
            guest,
            kind=READ,
            remedy="the same command makes a new snapshot",
            is_dry_run=is_dry_run,
            is_background=kind == disk_snapshots.TIMER,
        ) as operation,
        contextlib.ExitStack() as held,
    ):
        document = operation.check_unfinished(LiveCluster(host).document)
        images = GuestImages(host, document, guest)
        frozen = None
        if images.identity is not None and _may_freeze(host, guest) and has_agent(images.libvirt, images.identity):
            frozen = FrozenGuest(host, images.libvirt, images.identity, images.uri)
        if images.identity is None:
            # So that no other node writes to them between the volumes of two disks, or of two nodes.
            held.enter_context(held_disks.hold_disks(host, parse_hard_disks(images.definition).values()))
        try:
            volumes = prepare_volumes(host, cluster, images, kind)
            if images.disks:
                images.refuse_busy(operation, cluster)
            maker = ImageMaker(host, images, volumes, kind) if images.disks or volumes is None else volumes
            new = maker.plan(guest, kind)
        except (thin_replicas.NotThinError, HeldError):
            if kind == disk_snapshots.TIMER:
                # It comes back every minute.
                operation.drop_task()
            raise
        unrecorded = []
        if operation.proceed():
            record = snapshot_records.read_state(host, document, images, label, warn)
            new = maker.create(guest, kind, frozen)
            log_snapshot(host, guest, f"snapshot {new.snapshot.id} made {format_place(new.nodes)}")
            try:
                # Any node can restore a snapshot that is within shared images.
                records = SnapshotRecords(host, cluster, document, guest)
                for node, reason in records.write(new.snapshot.id, record, new.nodes or None).items():
                    warn(f"{guest}: {node} has no copy of the snapshot's name and definition: {reason}")
            except OSError as error:
                unrecorded.append(
                    f"{guest}: snapshot {new.snapshot.id} lacks its name and the guest's definition: {error}"
                )
        problems = [f"{guest}: no snapshot on {problem}" for problem in volumes.problems] if volumes else []
        problems += unrecorded
        operation.end(int(bool(problems)))
        return new, problems


def format_place(nodes: Sequence[str]) -> str:
    """Return where a snapshot is, given the nodes that have thin volumes of it."""
    return f"on {', '.join(nodes)}" if nodes else "in its images"


def prepare_volumes(host: Host, cluster: ClusterSnapshot, images: GuestImages, kind: str) -> SnapshotMaker | None:
    """Return the maker of the thin volumes; None for a guest that has only images."""
    guest = images.guest
    without = snapshot_images.list_not_replicated(images.definition)
    if images.disks and parse_hard_disks(images.definition).keys() == set(without):
        return None
    disks = thin_replicas.find_disks(host, guest, images.definition, without)
    # Without thin volumes here nothing could be restored, and the other nodes need not be asked.
    thin_replicas.find_volumes(host, disks)
    drained = {node.name for node in cluster.members if node.is_standby}
    hosts = thin_replicas.node_hosts(host, cluster).items()
    nodes = {name: node for name, node in hosts if node is host or name not in drained}
    # A restore has counted the room that it needs.
    maker = SnapshotMaker(host, nodes, disks, KEEP_LIMIT_PERCENT if kind == UNDO else CREATE_LIMIT_PERCENT)
    if kind == disk_snapshots.TIMER and own_name(host) not in maker.origins:
        # This node's snapshots say what is due: the others would get a new one every minute, and lose their old ones.
        raise CommandError((f"{guest}:",), f"no snapshot made: {'; '.join(maker.problems)}")
    return maker


class ImageMaker:
    """Makes one snapshot of a guest that has images, and maybe thin volumes too."""

    def __init__(self, host: Host, images: GuestImages, volumes: SnapshotMaker | None, kind: str) -> None:
        self._host = host
        self._images = images
        self._volumes = volumes
        self._mark = f"{BEGUN_SNAPSHOTS.path}/{images.guest}"
        sizes = images.prepare(kind)
        self._part = DiskSnapshot(id="", guest=images.guest, at=choose_date(host, kind), kind="", disks=sizes)

    def plan(self, guest: str, kind: str) -> NewSnapshot:
        """Return the snapshot that ``create`` would make, without an id."""
        if self._volumes is None:
            return NewSnapshot(snapshot=self._part.replace(kind=kind), nodes=(), is_identical=False)
        return self._join(self._volumes.plan(guest, kind))

    def create(self, guest: str, kind: str, frozen: FrozenGuest | None) -> NewSnapshot:
        """Make it, and remove what an interrupted command has left."""
        self._remove_unfinished()
        create_images = functools.partial(self._create_images, frozen)
        try:
            if self._volumes is not None:
                new = self._volumes.create(guest, kind, frozen, create_images)
            else:
                with frozen or contextlib.nullcontext():
                    create_images(self._part.replace(id=secrets.token_hex(4), kind=kind))
                new = NewSnapshot(snapshot=self._part, nodes=(), is_identical=False)
        except BaseException:
            with Undisturbed(), contextlib.suppress(CommandError):
                self._remove_unfinished()
            raise
        self._host.remove(self._mark)
        return self._join(new)

    def _join(self, new: NewSnapshot) -> NewSnapshot:
        return new.replace(snapshot=disk_snapshots.join_parts(new.snapshot, self._part))

    def _create_images(self, frozen: FrozenGuest | None, snapshot: DiskSnapshot) -> str:
        self._host.write(self._mark, snapshot.id)
        # Once QEMU has begun, it lets no write through until it has ended: a later thaw does not matter.
        is_frozen = frozen is not None and frozen.is_held
        self._part = snapshot.replace(disks=self._part.disks, is_frozen=is_frozen, is_complete=True)
        first_volume = self._volumes.disks[0].target if self._volumes is not None else ""
        self._images.create(disk_snapshots.format_image_names(self._part, first_volume))
        return next(iter(self._part.disks))

    def _remove_unfinished(self) -> None:
        if not self._host.exists(self._mark):
            return
        snapshot_id = self._host.read(self._mark)
        stored = self._images.find_snapshots().get(snapshot_id)
        thin = snapshot_volumes.find_snapshots(self._host).get(snapshot_id) if self._volumes is not None else None
        volumes = thin.volumes if thin is not None and thin.snapshot.is_complete else {}
        if stored is not None and stored.expected - {*stored.names, *volumes}:
            self._images.remove(stored)
        self._host.remove(self._mark)


def run_on_node(host: Host, node: str, words: Sequence[str]) -> int:
    """Have the guest's node run kvmha snapshot and print the result; return its exit code. Raises CommandError."""
    as_author = ("env", *variables) if (variables := list_author_variables()) else ()
    code = hand_over(NodeAccess(host), node, ("snapshot", *words), launcher=as_author)
    if code == UNREACHED:
        raise CommandError((f"{node}:",), "cannot log in as root (run the command there)")
    return code


def _may_freeze(host: Host, guest: str) -> bool:
    return may_freeze(cluster_records.read_description(host), guest)


def log_snapshot(host: Host, guest: str, text: str) -> None:
    """Write to the journal what was done with a snapshot."""
    system_log.write("kvmha", f"{guest}: {text}", fields={"EVENT": "snapshot", "GUEST": guest, "NODE": own_name(host)})
