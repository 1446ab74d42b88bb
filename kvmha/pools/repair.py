"""Give a replaced host, or one that has lost its disks, all that it needs of the pools."""

from __future__ import annotations

from kvmha.description.pool_resources import data_volume
from kvmha.description.resource_ids import drbd_clone_id, drbd_primary_id
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.operations.frame import operate
from kvmha.policy.formats import format_bytes
from kvmha.policy.pools import MADE, READY
from kvmha.policy.replica import DISKLESS
from kvmha.pools import drbd_resources
from kvmha.pools.drbd_storage import DrbdStorage
from kvmha.tools.pacemaker import crm_resource

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.pools import PoolDisk
    from kvmha.pools.cluster_pools import ClusterPools
    from kvmha.pools.drbd_node import DrbdNode
    from kvmha.tools.block.lvm import Volume

MOST_PERCENT = 95
"""How full a repair may leave a thin pool."""


def repair_node(pools: ClusterPools, node: str, *, is_dry_run: bool) -> tuple[str, ...]:
    """Return the names of the disks of which a node gets a replica. Raises UserError, CommandError.

    DRBD copies their data once the cluster runs there. A replica that the node has is never touched.
    """
    nodes = [each.name for each in pools.described.nodes] if pools.described else []
    if pools.names and node not in nodes:
        raise no_such("node", node, nodes)
    with operate(pools.host, "pool repair", details=node, is_dry_run=is_dry_run) as operation:
        storages = [pools.storage(name) for name in pools.names]
        plans = [(each, _plan(pools, each, node)) for each in storages if isinstance(each, DrbdStorage)]
        names = tuple(disk.name for _storage, missing in plans for disk, _source in missing)
        if not operation.proceed():
            for name in names:
                pools.report(f"{name}: would get a replica on {node}")
            return names
        for storage in storages:
            storage.prepare_node(node)
        for storage, missing in plans:
            for disk, source in missing:
                pools.report(f"{disk.name}: making a replica on {node}")
                with pools.hold(disk.guest):
                    _make_replica(storage, disk, source, node)
            _start_replicas(pools, storage, node)
    return names


def _list_disks(pools: ClusterPools, storage: DrbdStorage, node: str) -> list[PoolDisk]:
    own = (disk for disk in pools.disks.values() if disk.pool == storage.pool.name and disk.state in (MADE, READY))
    return [disk for disk in own if node in (*disk.nodes, *disk.diskless)]


def _plan(pools: ClusterPools, storage: DrbdStorage, node: str) -> list[tuple[PoolDisk, Volume]]:
    """Return the disks that a node lacks, each with a volume that has its data. Raises UserError."""
    part, disks = storage.parts[node], _list_disks(pools, storage, node)
    if not disks:
        return []
    try:
        if lack := storage.on_each([node], storage.find_lack)[0]:
            raise UserError(f"pool {storage.pool.name}: {lack}")
        lacking = (each for each in disks if each.name not in part.survey.resources or _needs_data(part, each))
        missing = [(disk, _find_source(storage, disk, node)) for disk in lacking]
    except CommandError as error:
        raise UserError(f"pool {storage.pool.name}: {error}") from None
    needed = sum(source.size * source.data_percent / 100 for disk, source in missing if _needs_data(part, disk))
    if needed:
        thin_pool = part.volumes[storage.thin_pool]
        free = thin_pool.size * (MOST_PERCENT - thin_pool.data_percent) / 100
        if needed > free:
            sizes = f"need {format_bytes(round(needed))}, and {node} has room for {format_bytes(max(round(free), 0))}"
            raise UserError(f"pool {storage.pool.name}: the replicas {sizes} (lvextend)")
    return missing


def _needs_data(part: DrbdNode, disk: PoolDisk) -> bool:
    return part.name in disk.nodes and not part.has_metadata(disk)


def _find_source(storage: DrbdStorage, disk: PoolDisk, node: str) -> Volume:
    """Return the volume of another node's current replica. Raises UserError, CommandError."""
    online = {each.name for each in storage.status.nodes if each.is_online} - {node}
    for part in (storage.parts[other] for other in disk.nodes if other in online):
        replica = part.query_replica(disk)
        if replica is not None and replica.is_up_to_date:
            return part.volumes[data_volume(disk)]
    raise UserError(f"{disk.name}: no other node has current data (see kvmha drbd status)")


def _make_replica(storage: DrbdStorage, disk: PoolDisk, source: Volume, node: str) -> None:
    rendered = storage.render_resource(disk)

    def make(part: DrbdNode) -> None:
        part.write_resource(disk, rendered)
        if not _needs_data(part, disk):
            return
        replica = part.query_replica(disk)
        if replica is not None and replica.volumes[0].disk != DISKLESS:
            # An interrupted repair has written them, and the cluster has attached them since.
            part.mark_metadata(disk)
        else:
            part.make_volumes(disk, source.size)
            part.create_metadata(disk)

    storage.on_each([node], make)


def _start_replicas(pools: ClusterPools, storage: DrbdStorage, node: str) -> None:
    """Have a node that is online use its replicas, also those that an interrupted repair has made."""
    status, part = storage.status.node(node), storage.parts[node]
    if status is None or not status.is_online:
        return
    for disk in _list_disks(pools, storage, node):
        replica = part.query_replica(disk)
        if replica is None:
            # Its probe may have answered "not installed", which no cleanup forgets.
            for resource in (drbd_clone_id(disk.name), drbd_primary_id(disk.name)):
                crm_resource.refresh(pools.host, resource, node=node, timeout=drbd_resources.TIMEOUT_S)
        elif node in disk.nodes and replica.volumes[0].disk == DISKLESS:
            part.bring_up(disk)
