"""Local snapshots by hand and by the timer: make one of a guest, and remove those that are not to be kept."""

from __future__ import annotations

import contextlib

from kvmha import system_log
from kvmha.backup import cluster_records, run, schedule, snapshot_volumes, thin_replicas
from kvmha.backup.disk_picture import URI, FrozenGuest, has_agent
from kvmha.backup.snapshot_create import SnapshotMaker
from kvmha.cluster import merge
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy import backup_plan, disk_snapshots
from kvmha.policy.disk_snapshots import KEEP_LIMIT_PERCENT
from kvmha.tools import cib
from kvmha.tools.libvirt.backup import GuestBackup

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.backup.snapshot_create import NewSnapshot
    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot


def snapshot_guest(host: Host, cluster: ClusterSnapshot, guest: str, kind: str) -> tuple[NewSnapshot, list[str]]:
    """Make a snapshot of a guest whose disks are primary here; return it, and why nodes were left out.

    Raises NotThinError, UserError, CommandError.
    """
    root = cib.parse_tree(cib.query(host))
    if merge.is_kept_stopped(root, guest):
        raise UserError(f"{guest}: a restore of its disks is under way, or has failed (restore them first)")
    identity, frozen = run.find_running_guest(host, root, guest), None
    if identity is None:
        definition = run.read_definition(host, root, guest)
    else:
        uri = run.find_params(root, guest).get("hypervisor") or URI
        libvirt = GuestBackup(host, uri, lambda: thin_replicas.TIMEOUT_S)
        definition = libvirt.live_definition(identity) or run.read_definition(host, root, guest)
        if _may_freeze(host, guest) and has_agent(libvirt, identity):
            frozen = FrozenGuest(host, libvirt, identity, uri)
    disks = thin_replicas.find_disks(host, guest, definition)
    # Without thin volumes here nothing could be restored, and the other nodes need not be asked.
    thin_replicas.find_volumes(host, disks)
    maker = SnapshotMaker(host, thin_replicas.node_hosts(host, cluster), disks)
    if kind == disk_snapshots.TIMER and own_name(host) not in maker.origins:
        # This node's snapshots say what is due: the others would get a new one every minute, and lose their old ones.
        raise CommandError((f"{guest}:",), f"no snapshot made: {'; '.join(maker.problems)}")
    new = maker.create(guest, kind, frozen)
    log_snapshot(host, guest, f"snapshot {new.snapshot.id} made on {', '.join(new.nodes)}")
    return new, maker.problems


def _may_freeze(host: Host, guest: str) -> bool:
    description = cluster_records.read_description(host)
    guests = description.guests if description is not None else ()
    return all(own.backup.freeze for own in guests if own.name == guest and own.backup is not None)


def find_due(host: Host, cluster: ClusterSnapshot, every_s: int) -> list[str]:
    """Return the guests of which this node makes a snapshot now. Raises CommandError."""
    if schedule.are_guests_moved(cluster):
        return []
    snapshots = [stored.snapshot for stored in snapshot_volumes.find_snapshots(host).values()]
    here, now = own_name(host), host.wall_clock()
    guests = [guest.name for guest in cluster.guests if backup_plan.choose_node(cluster, guest)[0] == here]
    return [guest for guest in guests if disk_snapshots.is_due(snapshots, guest, every_s, now=now)]


def remove_expired(host: Host, keep: int | None) -> None:
    """Remove this node's snapshots that are not to be kept. Raises CommandError."""
    by_id = snapshot_volumes.find_snapshots(host)
    expired = disk_snapshots.choose_expired([stored.snapshot for stored in by_id.values()], keep, now=host.wall_clock())
    snapshot_volumes.remove_snapshots(host, (by_id[snapshot.id] for snapshot in expired))


def make_room(host: Host) -> Iterator[tuple[str, str]]:
    """Remove snapshots from this node's pools that are nearly full; yield the guest and a sentence for each."""
    by_id = snapshot_volumes.find_snapshots(host)
    for snapshot in disk_snapshots.order_for_removal(stored.snapshot for stored in by_id.values()):
        volumes = by_id[snapshot.id].volumes.values() if snapshot.id in by_id else ()
        pool = next((volume.pool for volume in volumes if volume.pool.used_percent > KEEP_LIMIT_PERCENT), None)
        if pool is None:
            continue
        # One that is being read cannot be removed.
        with contextlib.suppress(CommandError):
            snapshot_volumes.remove_snapshots(host, [by_id[snapshot.id]])
            reason = f"thin pool {pool.name} is {pool.used_percent:.0f} % full (extend it with lvextend)"
            yield snapshot.guest, f"{snapshot.guest}: snapshot {snapshot.id} removed on {own_name(host)}: {reason}"
        by_id = snapshot_volumes.find_snapshots(host)


def log_snapshot(host: Host, guest: str, text: str) -> None:
    """Write to the journal what was done with a snapshot."""
    system_log.write("kvmha", f"{guest}: {text}", fields={"EVENT": "snapshot", "GUEST": guest, "NODE": own_name(host)})
