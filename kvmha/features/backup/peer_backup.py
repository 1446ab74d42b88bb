"""A backup that another node reads from its replica, so that the guest's own node has no work with it.

The guest's node makes a snapshot on all nodes, and has one of the others store it. The snapshot stays until the next
backup, which reads only what differs from it. Invariant: a snapshot that a backup names has exactly that backup's data.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.store import USUAL, BackupCost, BackupRequest, Preparation, store_view
from kvmha.actions.guest_data import snapshot_volumes, thin_replicas
from kvmha.actions.guest_data.freeze import FrozenGuest, has_agent
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.actions.guest_data.snapshot_create import SnapshotMaker
from kvmha.actions.guest_data.snapshot_volumes import StoredSnapshot
from kvmha.actions.pools import held_disks, replica_doubts
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.backup.backup_job import definition_files
from kvmha.host import CommandError, Host, system_log
from kvmha.host.interruption import Interruptible, Undisturbed
from kvmha.nodes import calls, own_name
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import GuestBackupSettings
from kvmha.policy.backups.disk_snapshots import BACKUP
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.disks.thin_room import KEEP_LIMIT_PERCENT
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools import drbd
from kvmha.tools.block import lvm
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.systemd import background

CHECKPOINT = "thin-"
"""Before the id of a snapshot, as the checkpoint of its backup. ``@NODE`` follows if the other nodes' may differ."""

WHEN_IDLE = ("nice", "-n", "15", "ionice", "--class", "idle")

STORE_LIMIT_S = 7 * 86_400.0


WATCH_INTERVAL_S = 1.0
POOL_INTERVAL_S = 30.0


class InterruptedBackup(Exception):
    """The cluster needed the node that read a backup for another one; it is made again as soon as it can be."""


class StoreRequest(Record):
    """A snapshot that another node is to store as a backup."""

    id: str
    uuid: str
    resources: tuple[str, ...]
    files: Mapping[str, str]
    """The content of each, in hexadecimal digits."""
    is_identical: bool
    backup: BackupRequest
    at: float
    is_prepared: bool


class StoreResult(Record):
    """The backup and its cost, or else why it was interrupted."""

    stored: tuple[Backup, BackupCost] | None = None
    interruption: str = ""


STORE_SNAPSHOT = Call("backup-from-snapshot", StoreRequest, StoreResult)


def back_up_by_peer(
    host: Host,
    guest: str,
    identity: GuestIdentity,
    uri: str,
    own: GuestBackupSettings,
    cluster_files: Callable[[bool], dict[str, bytes]],
    request: BackupRequest = USUAL,
    *,
    is_prepared: bool = False,
    on_planned: Callable[[], None] = lambda: None,
) -> tuple[str, Backup, BackupCost] | None:
    """Have another node back up a guest that runs here; return that node and the backup, or None if no node can.

    ``cluster_files`` is told whether the file systems were frozen; ``is_prepared`` says that the repository's index was
    just checked; ``on_planned`` is called before the first change. Raises InterruptedBackup.
    """
    try:
        libvirt = GuestBackup(host, uri, lambda: thin_replicas.TIMEOUT_S)
        prepared = _prepare_snapshot(host, libvirt, guest, identity, own)
        if prepared is None:
            return None
        maker, peers = prepared
        nodes = maker.nodes
        disks = maker.disks
        files = definition_files(host, libvirt, identity)
        frozen = FrozenGuest(host, libvirt, identity, uri) if own.freeze and has_agent(libvirt, identity) else None
        on_planned()
        at = host.wall_clock()
        new = maker.create(guest, BACKUP, frozen)
        with _only_base([nodes[name] for name in new.nodes], guest, new.snapshot.id):
            reader = _choose_reader(peers, maker)
            if len(disks) > 1 and not (new.is_identical or new.snapshot.is_frozen):
                raise UserError("its disks would be backed up at different moments (install the guest agent)")
            if not new.is_identical:
                for name in set(new.nodes) - {reader}:
                    snapshot_volumes.remove_by_id(nodes[name], new.snapshot.id)
            files.update(cluster_files(new.snapshot.is_frozen))
            wanted = StoreRequest(
                id=new.snapshot.id,
                uuid=identity.uuid,
                resources=tuple(disk.resource for disk in disks),
                files={name: content.hex() for name, content in files.items()},
                is_identical=new.is_identical,
                backup=request,
                at=at,
                is_prepared=is_prepared,
            )
            answer = STORE_SNAPSHOT.call(NodeAccess(host), reader, wanted, timeout=STORE_LIMIT_S, launcher=WHEN_IDLE)
            if answer.stored is None:
                raise InterruptedBackup(answer.interruption)
            return reader, *answer.stored
    except thin_replicas.NotThinError:
        return None
    except (CommandError, UserError) as error:
        text = f"{guest}: the guest's own node makes the backup, as no other node can: {error}"
        if not held_disks.is_dry_run():
            system_log.write("kvmha", text, fields={"EVENT": "backup", "GUEST": guest, "NODE": own_name(host)})
        return None


def _prepare_snapshot(
    host: Host, libvirt: GuestBackup, guest: str, identity: GuestIdentity, own: GuestBackupSettings
) -> tuple[SnapshotMaker, list[str]] | None:
    """Return the maker of the snapshot, and the nodes that may read it; None if the guest's node has to read.

    Raises NotThinError, UserError, CommandError.
    """
    # A snapshot can fill a pool that could not run full before: only where the administrator wants snapshots.
    description = cluster_records.read_description(host) if host.exists(drbd.LOADED) else None
    if description is None or description.snapshots is None:
        return None
    definition = libvirt.live_definition(identity) or "<domain/>"
    disks = thin_replicas.find_disks(host, guest, definition, own.without)
    if not all(parse_hard_disks(definition)[disk.target].image.is_plain for disk in disks):
        # The other node would read the volume, below encryption and slices.
        return None
    if replica_doubts.find(LiveCluster(host).records).keys() & {disk.resource for disk in disks}:
        # The other node's replica may not have what the guest reads.
        return None
    thin_replicas.find_volumes(host, disks)
    cluster = cluster_source.gather_live_snapshot(host)
    nodes = thin_replicas.node_hosts(host, cluster)
    peers = [name for name in nodes if nodes[name] is not host and not backup_plan.node_obstacle(cluster, name)]
    maker = SnapshotMaker(host, nodes, disks)
    _choose_reader(peers, maker)
    return maker, peers


def _choose_reader(peers: Sequence[str], maker: SnapshotMaker) -> str:
    reader = next((name for name in peers if name in maker.origins), None)
    if reader is None:
        raise UserError("; ".join(maker.problems) or "no other node has a replica in use")
    return reader


@contextlib.contextmanager
def _only_base(nodes: Iterable[Host], guest: str, new_id: str) -> Iterator[None]:
    """Remove the snapshots of older backups if the body succeeds, and the new one if it fails."""
    is_stored = False
    try:
        yield
        is_stored = True
    finally:
        for node in nodes:
            # The next backup removes what stays.
            with Undisturbed(), contextlib.suppress(CommandError):
                by_id = snapshot_volumes.find_snapshots(node, guest)
                outdated = [by_id[name] for name in by_id if (name != new_id if is_stored else name == new_id)]
                snapshot_volumes.remove_snapshots(node, (old for old in outdated if old.snapshot.kind == BACKUP))


# --------------------------------------------------------------- on the other node


@STORE_SNAPSHOT.answered_by
def store_snapshot(host: Host, request: StoreRequest) -> StoreResult:
    """Store a snapshot of this node as the guest's node asks. Raises UserError, CommandError."""
    background.yield_to_guests(host)
    restic = repository.open_repository(host, cluster_records.read_known(host).settings)
    by_id = snapshot_volumes.find_snapshots(host)
    if request.id not in by_id:
        raise UserError(about(own_name(host), f"no such snapshot: {request.id}"))
    stored = by_id[request.id]
    prepared = Preparation() if request.is_prepared else None
    suffix = "" if request.is_identical else f"@{own_name(host)}"
    snapshot = stored.snapshot
    by_checkpoint = {
        f"{CHECKPOINT}{name}{end}": older
        for name, older in by_id.items()
        if older.snapshot.is_complete
        for end in ("", f"@{own_name(host)}")
    }
    backups = reversed(find_backups(restic, snapshot.guest))
    base = next((backup for backup in backups if backup.checkpoint in by_checkpoint), None)
    older = by_checkpoint[base.checkpoint].volumes if base is not None else {}
    view = GuestView(
        guest=snapshot.guest,
        uuid=request.uuid,
        files={name: bytes.fromhex(content) for name, content in request.files.items()},
        frozen=snapshot.is_frozen,
        base=base.id if base else None,
        checkpoint=CHECKPOINT + snapshot.id + suffix,
        disks=tuple(_disk_views(host, stored, older)),
        at=request.at,
    )
    try:
        with Interruptible(), lvm.activated(host, stored.volumes.values()):
            watch = _Watch(host, stored, request.resources)
            backup, cost = store_view(host, restic, view, watch=watch.check, request=request.backup, prepared=prepared)
    except InterruptedBackup as error:
        return StoreResult(interruption=str(error))
    return StoreResult(stored=(backup, cost))


def _disk_views(host: Host, stored: StoredSnapshot, older: Mapping[str, lvm.ThinVolume]) -> Iterator[DiskView]:
    volumes = lvm.query_thin_volumes(host)
    for target, volume in sorted(stored.volumes.items()):
        size = stored.snapshot.disks[target]
        has_base = target in older and older[target].origin == volume.origin
        delta = lvm.query_delta(host, older[target] if has_base else volume, volume, size)
        yield DiskView(
            target=target,
            size=size,
            source=volume.device,
            changed=delta.changed if delta and has_base else None,
            zeros=delta.unmapped if delta and not lvm.has_external_origin(volume, volumes) else (),
        )


class _Watch:
    """Ends the backup when the cluster needs this node, or a pool needs the room."""

    def __init__(self, host: Host, stored: StoredSnapshot, resources: Collection[str]) -> None:
        self._host = host
        self._resources = set(resources)
        self._guest = stored.snapshot.guest
        self._pools = {volume.pool.name for volume in stored.volumes.values()}
        self._next_check = 0.0
        self._next_pool_check = host.now() + POOL_INTERVAL_S

    def check(self) -> None:
        """Raise InterruptedBackup, or UserError for a pool."""
        now = self._host.now()
        if now < self._next_check:
            return
        self._next_check = now + WATCH_INTERVAL_S
        # Printing fails once the connection from the guest's node is gone.
        calls.say("")
        replicas = drbd.replicas(self._host, timeout=thin_replicas.TIMEOUT_S)
        if not self._resources <= {replica.resource for replica in replicas if not replica.is_promoted}:
            reason = f"the cluster needs {own_name(self._host)}"
            raise InterruptedBackup(about(self._guest, f"backup interrupted: {reason} (run the backup again)"))
        if now >= self._next_pool_check:
            self._next_pool_check = now + POOL_INTERVAL_S
            for pool in {volume.pool for volume in lvm.query_thin_volumes(self._host)}:
                if pool.name in self._pools and pool.used_percent > KEEP_LIMIT_PERCENT:
                    raise UserError(f"thin pool {pool.name} is {pool.used_percent:.0f} % full")
