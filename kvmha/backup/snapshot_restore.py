"""Bring a guest's disks back to a snapshot.

What differs is written through DRBD, so that both sides stay current all the time. A merge by LVM would bring back
DRBD's old metadata too, and the other side would have to be copied completely.
"""

from __future__ import annotations

import contextlib
import os

from kvmha.backup import restore_in_place, stopped_disks, thin_replicas
from kvmha.backup.run import find_params, read_definition
from kvmha.cluster import merge
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.interruption import Undisturbed
from kvmha.policy.disk_snapshots import KEEP_LIMIT_PERCENT
from kvmha.storage import layers
from kvmha.tools import cib, lvm, qemu_nbd
from kvmha.tools.qemu_nbd import STEP

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from kvmha.backup.restore_in_place import GuestDisk
    from kvmha.backup.snapshot_volumes import StoredSnapshot
    from kvmha.backup.thin_replicas import ReplicatedDisk
    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.tools.lvm import ThinPool, ThinVolume

STOP_LIMIT_S, POLL_S = 1800.0, 2.0

LOCKS = "/run/kvmha/snapshot-restore"

MIB = 1 << 20


def restore_snapshot(host: Host, cluster: ClusterSnapshot, stored: StoredSnapshot, say: Callable[[str], None]) -> None:
    """Have the cluster stop the guest, restore its disks on this node, and let the cluster start it again.

    Raises UserError before anything is written. After any other error the cluster keeps it stopped if it has to.
    """
    lock = host.lock(f"{LOCKS}/{stored.snapshot.guest}", timeout=0.0)
    if lock is None:
        raise UserError(f"{stored.snapshot.guest}: another restore is under way (wait for its end)")
    try:
        _restore(host, cluster, stored, say)
    finally:
        host.unlock(lock)


def _restore(host: Host, cluster: ClusterSnapshot, stored: StoredSnapshot, say: Callable[[str], None]) -> None:
    guest = stored.snapshot.guest
    root = cib.parse_tree(cib.query(host))
    replicated = {
        disk.target: disk for disk in thin_replicas.find_disks(host, guest, read_definition(host, root, guest))
    }
    origins = _find_origins(host, stored, list(replicated.values()))
    if find_params(root, guest).get("snapshot") and stopped_disks.obstacle(cluster, guest):
        raise UserError(f"{guest}: its memory is saved at each stop (first: pcs resource disable {guest})")
    note = merge.read_stop_note(root, guest)
    with lvm.activated(host, stored.volumes.values()), contextlib.ExitStack() as stack:
        # Nobody can remove a snapshot that is open.
        sources = {target: host.open_to_read(volume.device) for target, volume in stored.volumes.items()}
        for source in sources.values():
            stack.callback(host.close, source)
        sizes = {}
        for target, disk in replicated.items():
            parts = _find_changes(host, stored, origins, disk)
            # What a failed restore has written has other blocks than the snapshot, and needs no room again.
            sizes[disk] = _count_differences(sources[target], disk, parts) if note else sum(part[1] for part in parts)
        _check_room(host, cluster, sizes)
        try:
            say(f"{guest}: waiting until the cluster has stopped it")
            restore_in_place.keep_stopped(host, guest, note or ",".join(origins))
            _wait_for_stop(host, guest)
            disks = restore_in_place.find_guest_disks(host, guest, stored.snapshot.disks, without_layers=True)
        except BaseException:
            with Undisturbed():
                restore_in_place.keep_stopped(host, guest, note)
            raise

        def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
            parts = _find_changes(host, stored, origins, replicated[disk.target])
            say(f"{guest}: restoring {-(-sum(length for _, length in parts) // MIB)} MiB of {disk.target}")
            _copy_parts(host, sources[disk.target], disk, parts, watch)

        restore_in_place.write_disks(host, guest, disks, write)


def _find_origins(host: Host, stored: StoredSnapshot, disks: Sequence[ReplicatedDisk]) -> dict[str, ThinVolume]:
    """Return this node's volumes below the disks. Raises UserError if the snapshot is of others."""
    snapshot = stored.snapshot
    origins = thin_replicas.find_volumes(host, disks)
    for target in sorted({*origins, *stored.volumes}):
        if (
            target not in origins
            or target not in stored.volumes
            or stored.volumes[target].origin != origins[target].name
        ):
            raise UserError(f"{snapshot.guest}: {target} is not the same disk in the guest and in {snapshot.id}")
    return origins


def _check_room(host: Host, cluster: ClusterSnapshot, sizes: Mapping[ReplicatedDisk, int]) -> None:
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
                    f"{name}: thin pool {pool.name} is {pool.data_percent:.0f} % full, and the restore writes up to "
                    f"{size // MIB} MiB (extend it with lvextend); nothing was changed"
                )


def _wait_for_stop(host: Host, guest: str) -> None:
    """Wait while the cluster stops the guest."""
    deadline = host.now() + STOP_LIMIT_S
    while host.now() < deadline:
        resource = stopped_disks.gather_snapshot(host, guest).resource(guest)
        if resource is None or not resource.is_managed or not (resource.nodes or resource.pending):
            return
        host.sleep(POLL_S)


def _find_changes(
    host: Host, stored: StoredSnapshot, origins: Mapping[str, ThinVolume], disk: ReplicatedDisk
) -> tuple[tuple[int, int], ...]:
    """Return the parts of a disk that may differ from the snapshot: all, unless this node's volume is current."""
    target, size = disk.target, stored.snapshot.disks[disk.target]
    is_current = thin_replicas.is_current(host, disk)
    delta = lvm.query_delta(host, stored.volumes[target], origins[target], size) if is_current else None
    return ((0, size),) if delta is None else delta.changed


def _copy_parts(
    host: Host, source: int, disk: GuestDisk, parts: Sequence[tuple[int, int]], watch: Callable[[], None]
) -> None:
    with layers.reach(host, disk.disk, write=True) as access, qemu_nbd.open_image(host, access) as image:
        for offset, size in _split(parts):
            watch()
            image.write_if_other(_read(source, disk.target, offset, size), offset)


def _count_differences(source: int, disk: ReplicatedDisk, parts: Sequence[tuple[int, int]]) -> int:
    """Return how many bytes of these parts would be written."""
    with open(f"/dev/drbd{disk.minor}", "rb") as device:
        return sum(
            size
            for offset, size in _split(parts)
            if _read(source, disk.target, offset, size) != _read(device.fileno(), disk.target, offset, size)
        )


def _split(parts: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    for start, length in parts:
        yield from ((offset, min(STEP, start + length - offset)) for offset in range(start, start + length, STEP))


def _read(fd: int, target: str, offset: int, size: int) -> bytes:
    with contextlib.suppress(OSError):
        data = os.pread(fd, size, offset)
        if len(data) == size:
            return data
    raise CommandError((f"{target}:",), f"read error at byte {offset} (see dmesg)")
