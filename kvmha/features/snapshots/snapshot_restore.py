"""Bring a guest's disks back to a snapshot.

An image goes back to its own snapshot. On thin volumes, what differs is written through DRBD, so that both
sides stay current all the time. A merge by LVM would bring back DRBD's old metadata too, and the other side would have
to be copied completely. A disk that has grown since keeps its size, and has zeros in its new part.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from kvmha.actions.command_frame import guest_watch
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data import overwritten_disks, snapshot_volumes, thin_replicas
from kvmha.actions.guest_data.guest_shutdown import GuestShutdown, advise_power_cut
from kvmha.actions.guest_data.live_cluster import find_params
from kvmha.actions.guest_data.overwritten_disks import GuestDisk
from kvmha.actions.guest_data.thin_replicas import ReplicatedDisk
from kvmha.actions.pools import held_disks, waiting_writes
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, advise_again
from kvmha.features.snapshots import snapshot_images
from kvmha.features.snapshots.cluster_snapshots import ClusterSnapshots, ListedSnapshot, find_node
from kvmha.features.snapshots.restored_definition import RestoredDefinition
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.host import CommandError, CommandMissing, Host
from kvmha.host.interruption import Undisturbed
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.nodes.calls import hand_over
from kvmha.policy.backups.disk_snapshots import DiskSnapshot, join_parts
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.disks.thin_room import KEEP_LIMIT_PERCENT
from kvmha.policy.values.units import MIB
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import layers
from kvmha.tools.block import lvm
from kvmha.tools.block.lvm import ThinPool
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker.cib import Document, kept_stopped, move_constraint, pool_disks
from kvmha.tools.pacemaker.cib.kept_stopped import Undo
from kvmha.tools.qemu import qemu_nbd
from kvmha.tools.qemu.qemu_nbd import STEP

STOP_LIMIT_S = 1800.0

WITH_DEFINITION = "--with-definition"


def choose_snapshot(
    host: Host, cluster: ClusterSnapshot, listed: ClusterSnapshots, guest: str, snapshot_id: str | None
) -> ListedSnapshot:
    """Return the snapshot with this id or name, or the newest. Raises UserError unless this node can restore it."""
    node = find_node(host, cluster, guest)
    chosen = listed.choose(snapshot_id)
    snapshot = chosen.snapshot
    nodes = chosen.nodes
    if chosen.missing:
        lost = f"{', '.join(chosen.missing)} (a snapshot cannot be restored after a disk was moved or removed)"
        raise UserError(about(guest, f"snapshot {snapshot.id} lacks {lost}"))
    if nodes and node not in nodes:
        is_running = any(each.nodes for each in cluster.guests if each.name == guest)
        remedy = (
            "run " + advise(f"kvmha migrate {guest} {nodes[0]}") + " first"
            if is_running
            else advise_again(f"run the command on {nodes[0]}", node=nodes[0])
        )
        raise UserError(about(guest, f"snapshot {snapshot.id} is not on {node}"), remedy)
    if listed.hosts[node] is not host:
        raise UserError(about(guest, f"runs on {node}"), advise_again("run the command there", node=node))
    return chosen


def restore_on_node(host: Host, node: str, guest: str, words: Sequence[str]) -> int:
    """Have the guest's node run kvmha snapshot restore, and return its exit code. Raises CommandError."""
    unknown = with_remedy(
        "the restore may have begun there, and may go on", advise(f"kvmha log --guest {guest}", "shows it")
    )
    try:
        code = hand_over(NodeAccess(host), node, ("snapshot", "restore", guest, *words))
    except KeyboardInterrupt:
        raise CommandError((f"{node}:",), "stopped waiting for the restore: " + unknown) from None
    if code == UNREACHED:
        raise CommandError((f"{node}:",), "cannot log in as root, or the connection broke: " + unknown)
    return code


class SnapshotRestore:
    """The restore of one snapshot of this node."""

    def __init__(
        self,
        host: Host,
        operation: Operation,
        document: Document,
        snapshot: DiskSnapshot,
        earlier: RestoredDefinition | None,
    ) -> None:
        """Raise UserError for all that is known before the guest is stopped, except a lack of room."""
        self._host = host
        self._operation = operation
        self._earlier = earlier
        self._cluster = cluster = cluster_source.gather_live_snapshot(host)
        self._guest = guest = snapshot.guest
        self._defined = GuestImages(host, document, guest, as_defined=True).disks
        self._images = images = GuestImages(host, document, guest, as_defined=True, xml=earlier.xml if earlier else "")
        without = snapshot_images.list_not_replicated(images.definition)
        replicated = parse_hard_disks(images.definition).keys() - set(without)
        disks = thin_replicas.find_disks(host, guest, images.definition, without) if replicated else ()
        # The question may have stood there for an hour.
        self._in_images = images.find_snapshots().get(snapshot.id)
        stored = None
        if disks or self._in_images is None:
            with contextlib.suppress(CommandMissing):
                stored = snapshot_volumes.find_snapshots(host, guest).get(snapshot.id)
        if stored is None and self._in_images is None:
            raise UserError(about(guest, f"snapshot {snapshot.id} was removed meanwhile"))
        self._volumes = stored.volumes if stored is not None else {}
        self._snapshot = snapshot = join_parts(stored.snapshot, snapshot) if stored is not None else snapshot
        self._replicated = {disk.target: disk for disk in disks}
        self._origins = thin_replicas.find_volumes(host, disks) if disks else {}
        self._refuse_other_disks()
        self._image_sizes = self._read_image_sizes(pool_disks.read(document.records).values())
        if find_params(document, guest).get("snapshot") and guest_watch.obstacle(cluster, guest):
            raise UserError(
                about(
                    guest,
                    "cannot be restored while it runs, as it would resume from saved memory that does not "
                    "match the restored disks",
                ),
                "run " + advise(f"kvmha guest stop {guest}") + ", then restore again",
            )
        self._least_sizes = {name: size if name in replicated else 0 for name, size in sorted(snapshot.disks.items())}
        overwritten_disks.check_before_stop(host, guest, self._least_sizes)
        self._shutdown = self._plan_shutdown(document)
        self._note = kept_stopped.read_stop_note(document.root, guest)
        """The disks that an earlier restore has left half written."""
        self._earlier_undo = kept_stopped.read_undo(document.root, guest)
        self._undo = kept_stopped.find_way_back(document.root, guest)
        self._earlier_order = kept_stopped.read_snapshot(document.root, guest)
        self._order = f"{snapshot.id} {WITH_DEFINITION}" if earlier else snapshot.id

    def _plan_shutdown(self, document: Document) -> GuestShutdown | None:
        """Return the shutdown of a guest that runs: the state that the restore keeps has all that it wrote."""
        guest = self._guest
        resource = self._cluster.resource(guest)
        node = move_constraint.find_running_node(document.root, guest, resource.nodes if resource else ())
        if not node:
            return None
        waiting_writes.refuse_guest_stop(self._host, document, guest, node)
        power_cut = advise_power_cut("guest", "stop", guest, "--force")
        shutdown = GuestShutdown(self._host, document, guest, node, power_cut=power_cut)
        shutdown.refuse_paused()
        return shutdown

    def _refuse_other_disks(self) -> None:
        """Raise UserError unless the snapshot is of exactly the disks that the guest has."""
        snapshot = self._snapshot
        origins = self._origins
        same = {
            target for target in origins.keys() & self._volumes if self._volumes[target].origin == origins[target].name
        }
        same.update(self._in_images.snapshot.disks if self._in_images is not None else ())
        for target in sorted({*origins, *self._images.disks, *snapshot.disks} - same):
            raise UserError(
                about(
                    self._guest,
                    f"{target} is not the same disk in the guest and in snapshot {snapshot.id} (a disk was "
                    f"added, moved or removed since; if it was added, give {WITH_DEFINITION} to take it out)",
                )
            )
        for disk in self._replicated.values():
            if disk.size < snapshot.disks[disk.target]:
                sizes = f"{disk.size} bytes (the snapshot has {snapshot.disks[disk.target]})"
                raise UserError(about(self._guest, f"{disk.target} is too small: {sizes}"))

    def _read_image_sizes(self, in_pools: Collection[PoolDisk]) -> dict[str, int]:
        """Return the bytes that each image keeps."""
        # An interrupted restore may have left an image with the snapshot's size.
        recorded = {disk.source: disk.size for disk in in_pools}
        return {
            target: max(self._images.query(target).size, recorded.get(disk.path or disk.image.name, 0))
            for target, disk in self._images.disks.items()
        }

    def plan(self) -> dict[str, int]:
        """Return by target the bytes that ``run`` would write at most. Raises UserError if a pool lacks the room."""
        with contextlib.ExitStack() as stack:
            sources = stack.enter_context(self._open_sources()) if self._note else {}
            return {**self._measure(sources), **self._image_sizes}

    def run(
        self, say: Say, keep: Callable[[Undo], Undo | None], finish: Callable[[], None] = lambda: None
    ) -> dict[str, int]:
        """Restore the disks, and return by target the bytes that were compared.

        ``keep`` is called before the first write, and ``finish`` after the last; the guest is stopped for both.
        """
        host = self._host
        guest = self._guest
        sizes = dict(self._image_sizes)
        with self._open_sources() as sources:
            with self._shutdown.shut_down(say) if self._shutdown else contextlib.nullcontext():
                say(f"{guest}: waiting until the cluster has stopped it")
                disks = self._stop_guest()

            def write_disk(disk: GuestDisk, watch: Callable[[], None]) -> None:
                if self._in_images is not None and disk.target in self._images.disks:
                    watch()
                    say(f"{guest}: restoring {disk.target}")
                    self._images.restore(disk.target, self._in_images, sizes[disk.target])
                    return
                parts = self._find_changes(disk.target)
                sizes[disk.target] = sum(length for _, length in parts)
                say(f"{guest}: restoring {-(-sizes[disk.target] // MIB)} MiB of {disk.target}")
                _copy_parts(host, sources[disk.target], disk, parts, watch)

            def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
                write_disk(disk, watch)
                # While the cluster still keeps it stopped: an encrypted system does not boot with another TPM.
                if disk is disks[-1]:
                    if self._earlier is not None:
                        self._earlier.write()
                    finish()

            overwritten_disks.write_disks(host, self._operation, guest, disks, write, self._order, keep=keep)
        return sizes

    @contextlib.contextmanager
    def _open_sources(self) -> Iterator[dict[str, _Source]]:
        """Give the snapshot's volumes by target. Nobody can remove a snapshot that is open."""
        with contextlib.ExitStack() as stack:
            if self._volumes:
                stack.enter_context(lvm.activated(self._host, self._volumes.values()))
            sources = {}
            for target, volume in self._volumes.items():
                fd = self._host.open_to_read(volume.device)
                stack.callback(self._host.close, fd)
                sources[target] = _Source(fd=fd, target=target, size=self._snapshot.disks[target])
            yield sources

    def _find_changes(self, target: str) -> tuple[tuple[int, int], ...]:
        """Return the parts of a disk that may differ from the snapshot: all, unless this node's volume is current."""
        host = self._host
        disk = self._replicated[target]
        is_current = thin_replicas.is_current(host, disk)
        delta = lvm.query_delta(host, self._volumes[target], self._origins[target], disk.size) if is_current else None
        return ((0, disk.size),) if delta is None else delta.changed

    def _measure(self, sources: Mapping[str, _Source]) -> dict[str, int]:
        """Return by target the bytes that need room in the pools. Raises UserError if a pool lacks the room."""
        sizes = {}
        for target, disk in self._replicated.items():
            parts = self._find_changes(target)
            sizes[disk] = sum(length for _, length in parts)
            # What a failed restore has written has other blocks than the snapshot, and needs no room again.
            if self._note and not (disk.is_closed and self._operation.is_dry_run):
                with held_disks.hold(self._host, [disk.resource]):
                    sizes[disk] = _count_differences(self._host, sources[target], f"/dev/drbd{disk.minor}", parts)
            elif self._note and thin_replicas.is_current(self._host, disk):
                sizes[disk] = _count_differences(self._host, sources[target], self._origins[target].device, parts)
        if sizes:
            check_room(self._host, self._cluster, sizes)
        return {disk.target: size for disk, size in sizes.items()}

    def _stop_guest(self) -> tuple[GuestDisk, ...]:
        """Return the guest's disks once the cluster has stopped it; after an error the cluster may start it again."""
        host = self._host
        guest = self._guest
        try:
            note = self._note or ",".join([*self._origins, *self._images.disks])
            overwritten_disks.keep_stopped(host, guest, note, self._order, self._undo)
            guest_watch.wait_until_stopped(host, guest, timeout=STOP_LIMIT_S, for_disks=True)
            # The agent writes it into the definition if the guest has come to other images.
            if GuestImages(host, LiveCluster(host).document, guest, as_defined=True).disks != self._defined:
                raise UserError(
                    about(guest, "not restored: its disks have changed in the meantime (run the command again)")
                )
            return overwritten_disks.find_guest_disks(host, guest, self._least_sizes, without_layers=True)
        except BaseException:
            with Undisturbed():
                overwritten_disks.keep_stopped(host, guest, self._note, self._earlier_order, self._earlier_undo)
            if not self._note:
                self._operation.remedy = (
                    "its disks are as they were; the cluster starts it again, unless it is disabled"
                )
            if not overwritten_disks.stop_error(self._cluster, guest):
                self._operation.note_reverted()
            raise


class _Source(Record):
    """An open volume of a snapshot."""

    fd: int
    target: str
    size: int
    """Bytes of the disk as it was. After them the volume has DRBD's metadata, and then ends."""

    def read(self, offset: int, size: int) -> bytes:
        """Return what the disk is to have at an offset: zeros where it has grown since."""
        return _read(self.fd, self.target, offset, max(min(size, self.size - offset), 0)).ljust(size, b"\0")


def check_room(host: Host, cluster: ClusterSnapshot, sizes: Mapping[ReplicatedDisk, int]) -> None:
    """Raise UserError if a pool on any node lacks the room for so many bytes of each disk."""
    changed = {disk.target: size for disk, size in sizes.items()}
    for name, node in thin_replicas.node_hosts(host, cluster).items():
        needed: dict[ThinPool, int] = {}
        with contextlib.suppress(thin_replicas.NotThinError, CommandError):
            for target, volume in thin_replicas.find_volumes(node, list(sizes)).items():
                needed[volume.pool] = needed.get(volume.pool, 0) + changed[target]
        for pool, size in needed.items():
            if pool.data_percent + 100 * size / pool.size > KEEP_LIMIT_PERCENT:
                raise UserError(
                    about(
                        name,
                        f"thin pool {pool.name} is {pool.data_percent:.0f} % full, and the restore writes up to "
                        f"{size // MIB} MiB (extend the pool with lvextend)",
                    )
                )


def _copy_parts(
    host: Host, source: _Source, disk: GuestDisk, parts: Sequence[tuple[int, int]], watch: Callable[[], None]
) -> None:
    with layers.reach(host, disk.disk, write=True) as access, qemu_nbd.open_image(host, access) as image:
        for offset, size in _split(parts):
            watch()
            image.write_if_other(source.read(offset, size), offset)


def _count_differences(host: Host, source: _Source, path: str, parts: Sequence[tuple[int, int]]) -> int:
    """Return how many bytes of these parts would be written."""
    device = host.open_to_read(path)
    try:
        return sum(
            size
            for offset, size in _split(parts)
            if source.read(offset, size) != _read(device, source.target, offset, size)
        )
    finally:
        host.close(device)


def _split(parts: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    for start, length in parts:
        yield from ((offset, min(STEP, start + length - offset)) for offset in range(start, start + length, STEP))


def _read(fd: int, target: str, offset: int, size: int) -> bytes:
    with contextlib.suppress(OSError):
        data = os.pread(fd, size, offset)
        if len(data) == size:
            return data
    raise CommandError((f"{target}:",), f"read error at byte {offset} (see dmesg)")
