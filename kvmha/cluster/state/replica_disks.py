"""The disks below this host's DRBD resources, by their configuration: a replica that has detached has none in /sys."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.host import Host
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.policy.hosts.host_facts import ReplicaDisk
from kvmha.tools.block import block_device, lvm, thin_pools
from kvmha.tools.drbd import drbd_conf

TIMEOUT_S = 20.0


def gather_replica_disks(host: Host, conf: str) -> tuple[ReplicaDisk, ...]:
    """Return those that are there, for what ``drbdadm dump`` has printed. Raises CommandError, OSError, ValueError."""
    numbers = dict(_list_devices(host, conf))
    names = {resource: block_device.name_of_number(host, number) for resource, number in numbers.items()}
    has_volumes = any(block_device.read_volume_group(host, name) for name in names.values())
    pools = {each.device_number: each.pool.name for each in lvm.query_thin_volumes(host)} if has_volumes else {}
    layouts = thin_pools.query_layouts(host) if pools else {}
    held = lvm.query_foreign_snapshots(host) if pools else []
    disks = []
    for resource, name in names.items():
        disk = ReplicaDisk(resource=resource, sector_size=block_device.read_sector_size(host, name))
        pool = pools.get(numbers[resource], "")
        if pool in layouts:
            disk = disk.replace(thin_pool=pool, chunk_size=layouts[pool].chunk_size, has_foreign_snapshot=pool in held)
        disks.append(disk)
    return tuple(disks)


def _list_devices(host: Host, conf: str) -> Iterator[tuple[str, tuple[int, int]]]:
    """Yield each volume of a resource with the number of its disk."""
    for resource in drbd_conf.parse(conf):
        if not any(is_same_node(name, host.name()) for name in resource.hosts):
            continue
        paths = resource.disks
        if len(paths) > 1:
            paths = tuple(host.run("drbdadm", "sh-ll-dev", resource.name, timeout=TIMEOUT_S).out.split())
        for volume, path in enumerate(paths):
            if path.startswith("/") and host.exists(path):
                yield (f"{resource.name}/{volume}" if len(paths) > 1 else resource.name), host.device_number(path)
