"""The replica of a pair whose other node is absent: it is made, grown and taken for the current one alone."""

from __future__ import annotations

from kvmha.actions.admission import safety
from kvmha.actions.pools import absent_nodes, drbd_resources, held_disks, replica_bans
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.holds import TOO_SMALL
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd.peer_data import EQUAL, is_same_node
from kvmha.policy.drbd.replica import CONNECTED, DISK_OLDER, Replica
from kvmha.resources.drbd import peer_data_store
from kvmha.tools import drbd
from kvmha.tools.drbd import commands
from kvmha.tools.pacemaker.cib import Cib, pool_disks
from kvmha.tools.pacemaker.crm_mon import ClusterStatus


def is_alone(replica: Replica) -> bool:
    """Tell whether a replica has its data, and no connection. One that a host has left running is connected."""
    is_connected = any(peer.connection == CONNECTED for peer in replica.peers)
    return replica.is_up_to_date and replica.suspended == "no" and not is_connected


def declare_current(node: DrbdNode, disk: PoolDisk) -> None:
    """Make a replica with new metadata UpToDate, and leave it down. Raises CommandError.

    A promotion by force also writes into the metadata that the peer is Outdated, without the handler, as the disk is
    Inconsistent (drbd_set_role in 8.4.11 and 9.2). By that the replica has a score after each start. Its bitmap is
    cleared, as all of it would be compared with a new replica (``new_replica``).
    """
    node.bring_up_alone(disk)
    replica = node.query_replica(disk)
    if replica is None:
        raise CommandError((f"{disk.name}:",), "its new replica has not come up (see dmesg)")
    clear = () if commands.is_version_9(replica) else (commands.clear_bitmap_argv(disk.name),)
    for argv in (*commands.primary_argvs(replica, force=True), *clear, commands.down_argv(disk.name)):
        node.run_when_closed(*argv)


def ban_smaller(host: Host, disk: PoolDisk, absent: str) -> None:
    """Keep the absent node from starting its replica, before the other one grows. Raises CommandError."""
    LiveCluster(host).edit(lambda root: replica_bans.write(root, disk, absent, TOO_SMALL))
    safety.confirm_majority(host)
    if absent in _list_running(LiveCluster(host).status, disk.name):
        raise CommandError((f"{disk.name}:",), f"{absent} has just started its replica (repeat the command)")


def _list_running(status: ClusterStatus, name: str, *, is_managed: bool = False) -> set[str]:
    devices = drbd_resources.find_devices(status, name)
    return {node for each in devices if each.is_managed or not is_managed for node in each.nodes}


def list_parted(host: Host, live: Cib) -> dict[str, str]:
    """Return this node's unused replicas that have lost an equal peer, with its name. Raises CommandError.

    DRBD has nothing on disk that tells them from older ones: after a reboot they would wait for that peer.
    """
    held = set(primary_role.list_held(live).values())
    if not held or not host.exists(drbd.LOADED):
        return {}
    parted = {}
    for replica in drbd.replicas(host):
        if replica.resource in held and is_alone(replica) and not replica.is_promoted:
            known = peer_data_store.try_to_read(host, replica.resource)[0].peers
            is_outdated = any(volume.disk in DISK_OLDER for peer in replica.peers for volume in peer.volumes)
            if [peer.standing for peer in known] == [EQUAL] and not is_outdated:
                parted[replica.resource] = known[0].name
    return parted


def outdate_peer(live: LiveCluster, name: str, peer: str) -> bool:
    """Promote a replica for a moment if its peer is absent or banned, and tell whether it was. Raises as ``hold``."""
    disk = pool_disks.read(live.records).get(name)
    away = absent_nodes.list_absent(live.status).union(replica_bans.read(live.records, disk) if disk else ())
    is_absent = any(is_same_node(peer, node) for node in away)
    if not is_absent or live.here not in _list_running(live.status, name, is_managed=True):
        return False
    with held_disks.hold(live.host, [name]):
        return True
