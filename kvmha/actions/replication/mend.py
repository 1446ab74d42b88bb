"""End the differences that a comparison has found, by a resync from the replica with the right data.

Invariant: the other replicas have no disk, or are Inconsistent, from the first step on. So whatever interrupts it, no
guest starts on them, and DRBD never copies from them. The comparison's record names the source of a mend that
detaches a replica, so that the watch can continue it.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.pools import new_replica
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.actions.replication import verify
from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import Host
from kvmha.nodes import lock
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.claims import READ
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd import replica_comparison
from kvmha.policy.drbd.replica import CONNECTED, DISKLESS, PRIMARY
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.remedy import about, advise, join, with_remedy
from kvmha.resources.drbd.local_replica import LocalReplica
from kvmha.store.files import CLUSTER_LOCKS
from kvmha.tools import drbd
from kvmha.tools.block import lvm
from kvmha.tools.drbd import commands
from kvmha.tools.pacemaker.cib import Cib, comparisons, pool_disks

TIMEOUT_S = 60.0


def list_guests(live: Cib, resource: str) -> list[str]:
    """Return the guests that have a DRBD resource for a disk."""
    return [guest for guest, disks in primary_role.list_ties(live).items() if resource in disks]


def mend(
    host: Host,
    resource: str,
    source: str = "",
    *,
    say: Callable[[str], None],
    confirm: Callable[[str], None],
    is_dry_run: bool = False,
    is_background: bool = False,
) -> str:
    """Start the resync, and return the node that it copies from. Raises UserError, CommandError.

    ``confirm`` gets the question before data are overwritten by zeros.
    """
    guests = list_guests(LiveCluster(host).records, resource)
    with operate(
        host, "drbd mend", *guests, kind=READ, details=resource, is_dry_run=is_dry_run, is_background=is_background
    ) as operation:
        live = operation.check_unfinished(LiveCluster(host).document).records
        local = LocalReplica(host, resource)
        last = comparisons.read(live).get(resource)
        if last is None or not last.differs_kib:
            raise UserError(about(resource, "no difference is known"), advise(f"kvmha drbd verify {resource}"))
        say(about(resource, replica_comparison.describe_difference(last)))
        source = _choose_source(local, last, source, guests)
        targets = [node for node in _list_nodes(local) if node != source]
        if source in last.lacking_kib:
            confirm(f"The data of {resource} that only {', '.join(targets)} has will be lost.")
        say(f"{resource}: {'would copy' if is_dry_run else 'copying'} from {source} to {', '.join(targets)}")
        disk = pool_disks.read(live).get(resource)
        if disk is not None and not is_dry_run:
            _hold_lock(operation, disk)
        if operation.proceed():
            access = NodeAccess(host, local.node)
            if disk is not None and last.lacking_kib.keys() - {source}:
                _remove_snapshots(access, disk, source, sorted(last.lacking_kib.keys() - {source}), say)
            if disk is not None and not commands.is_version_9(local.replica):
                verify.store_result(host, resource, last.replace(mend_source=source))
                _renew_metadata(access, disk, source, *targets)
            else:
                _invalidate(access.host_of(source), resource, targets)
            verify.store_result(host, resource, ReplicaComparison())
    return source


def is_under_way(access: NodeAccess, disk: PoolDisk) -> bool:
    """Tell whether a mend of a disk runs on one of its nodes. Raises CommandError."""
    return any(lock.is_held_on(access, node, f"{CLUSTER_LOCKS.path}/{_name_lock(disk)}") for node in disk.nodes)


def continue_mend(host: Host, disk: PoolDisk, say: Callable[[str], None]) -> None:
    """Attach this node's replica, if a dead mend has left it detached. Raises UserError, CommandError.

    One that is attached may have served a guest since, so the choice of the source is a person's again.
    """
    guests = list_guests(LiveCluster(host).records, disk.name)
    with operate(host, "drbd mend", *guests, kind=READ, details=disk.name, is_background=True) as operation:
        _hold_lock(operation, disk)
        last = comparisons.read(operation.check_unfinished(LiveCluster(host).document).records).get(disk.name)
        if last is None or not last.mend_source:
            return
        local = LocalReplica(host, disk.name)
        if local.replica.volumes[0].disk != DISKLESS or local.replica.is_promoted:
            say(about(disk.name, with_remedy("its mend was interrupted", advise(f"kvmha drbd mend {disk.name}"))))
            verify.store_result(host, disk.name, last.replace(mend_source=""))
            return
        _choose_source(local, last, last.mend_source, guests)
        operation.proceed()
        _renew_metadata(NodeAccess(host, local.node), disk, last.mend_source, local.node)
        verify.store_result(host, disk.name, ReplicaComparison())
        say(f"{disk.name}: its interrupted mend goes on, and copies from {last.mend_source} to {local.node}")


def _name_lock(disk: PoolDisk) -> str:
    return f"mend-{disk.name}"


def _hold_lock(operation: Operation, disk: PoolDisk) -> None:
    operation.hold_lock(_name_lock(disk), disk.nodes, about(disk.name, "another command mends it"))


def _list_nodes(local: LocalReplica) -> list[str]:
    return [node for node in (local.node, *local.peers) if node not in local.clients]


def _choose_source(local: LocalReplica, last: ReplicaComparison, source: str, guests: list[str]) -> str:
    """Return the node to copy from, by default that with the right data. Raises UserError if that is not possible."""
    resource = local.resource
    nodes = _list_nodes(local)
    peers = local.replica.peers
    if source and source not in nodes:
        raise no_such("replica", source, nodes)
    if away := [peer.name for peer in peers if peer.connection != CONNECTED and peer.name in nodes]:
        raise UserError(about(resource, f"{away[0]} is not connected"), "see " + advise("kvmha drbd status"))
    promoted = [local.node] * local.replica.is_promoted + [peer.name for peer in peers if peer.role == PRIMARY]
    source = source or replica_comparison.choose_source(last, nodes, next(iter(promoted), ""))
    if not source:
        choices = (advise(f"kvmha drbd mend {resource} --from {node}") for node in nodes)
        raise UserError(about(resource, "nothing tells which replica is right"), "choose: " + join(" or ", choices))
    current = [local.node] * local.replica.is_up_to_date + [peer.name for peer in peers if peer.is_up_to_date]
    if source not in current:
        raise UserError(about(resource, f"not up to date on {source}"), "see " + advise("kvmha drbd status"))
    for node in (node for node in promoted if node != source and node in nodes):
        stops = join(" and ", (advise(("kvmha", "guest", "stop", guest)) for guest in guests)) or "demote it"
        keep = advise(f"kvmha drbd mend {resource} --from {node}")
        raise UserError(
            about(resource, f"in use on {node}: the latest writes are on all replicas, but may rest on the data there"),
            f"to go on with the data of {source}: " + stops + ", repeat this command, and check the file systems",
            f"to go on with those of {node}: " + keep,
        )
    return source


def _remove_snapshots(
    access: NodeAccess, disk: PoolDisk, source: str, lacking: list[str], say: Callable[[str], None]
) -> None:
    """Remove the snapshots of replicas that lack data, as they lack them too; not one that the source does not have."""

    def list_snapshots(node: str) -> set[str]:
        return DrbdNode(node, access.host_of(node), disk.place).list_snapshots(disk)

    for node in lacking:
        if names := sorted(list_snapshots(node) & list_snapshots(source)):
            lvm.remove_volumes(access.host_of(node), names)
            say(f"{disk.name}: removed on {node}, and kept on {source}: {', '.join(names)}")


def _renew_metadata(access: NodeAccess, disk: PoolDisk, source: str, target: str) -> None:
    """Give a replica of DRBD 8.4 new metadata, by which only the blocks in use are compared and copied."""
    right, wrong = (DrbdNode(node, access.host_of(node), disk.place) for node in (source, target))
    replica = wrong.query_replica(disk)
    if replica is not None and replica.volumes[0].disk != DISKLESS:
        wrong.run(*commands.detach_argv(disk.name))
    wrong.create_metadata(disk)
    new_replica.limit_first_resync(access, disk, wrong, right)
    wrong.bring_up(disk)


def _invalidate(source: Host, resource: str, targets: list[str]) -> None:
    """Have DRBD compare and copy the whole disk."""
    replica = drbd.parse_events(source.run(*drbd.events_argv(resource), timeout=TIMEOUT_S).out)[0]
    for name in (f"{resource}:{target}" for target in targets) if commands.is_version_9(replica) else (resource,):
        source.run(*commands.invalidate_remote_argv(name), timeout=TIMEOUT_S)
