"""A guest's disks on DRBD, and the thin volumes below them on each node."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from kvmha import DRBD_MAJOR
from kvmha.actions.pools import held_disks
from kvmha.errors import UserError
from kvmha.host import CommandMissing, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drbd.replica import IN_STEP, PRIMARY
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools import drbd
from kvmha.tools.block import lvm
from kvmha.tools.block.lvm import ThinVolume
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.drbd import commands, generation

TIMEOUT_S = 30.0

# In /sys/block/*/stat: requests and sectors that were written and discarded; requests that are not finished.
WRITE_FIELDS = (4, 6, 11, 13)
IN_FLIGHT_FIELD = 8


class NotThinError(UserError):
    """A disk is not on DRBD, or a node has no thin volume below it."""


class ReplicatedDisk(Record):
    """A disk of a guest that is a volume of a DRBD resource."""

    target: str
    resource: str
    volume: int
    minor: int
    size: int
    """Bytes. The thin volume is longer: DRBD's metadata are at its end."""
    is_closed: bool = False
    """No node is its Primary, and a command can hold it on this one."""


def node_hosts(host: Host, cluster: ClusterSnapshot) -> dict[str, Host]:
    """Return what runs commands on each node that is online, by name, this node first."""
    access = NodeAccess(host)
    others = sorted(node.name for node in cluster.members if node.is_online and node.name != access.here)
    return {name: access.host_of(name) for name in (access.here, *others)}


def find_disks(host: Host, guest: str, definition: str, without: Sequence[str] = ()) -> tuple[ReplicatedDisk, ...]:
    """Return the disks of a guest, which this node alone may write. Raises NotThinError, UserError, CommandError."""
    minors = {}
    paths = {}
    for target, disk in parse_hard_disks(definition).items():
        if target in without:
            continue
        path = disk.path
        image_format = disk.image.image_format
        paths[target] = path
        is_device = host.exists(path) and host.kind(path) == "block device"
        major, minors[target] = host.device_number(path) if is_device else (0, 0)
        if major != DRBD_MAJOR or image_format != "raw":
            raise NotThinError(about(guest, f"{target} is not a raw disk on DRBD, a qcow2 image or an RBD image"))
    if not minors:
        raise NotThinError(about(guest, "has no disk"))
    replicas = drbd.parse_events(host.run(*drbd.events_argv(statistics=True), timeout=TIMEOUT_S).out)
    by_minor = {volume.minor: (replica, volume) for replica in replicas for volume in replica.volumes}
    disks = []
    for target, minor in minors.items():
        is_closed = minor not in by_minor or not by_minor[minor][0].is_promoted
        can_be_held = is_closed and bool(held_disks.query_closed(host, [paths[target]]))
        if is_closed and (not can_be_held or any(peer.role == PRIMARY for peer in by_minor[minor][0].peers)):
            raise UserError(
                about(guest, f"{target} is not primary on this node"),
                "run the command on the primary node",
                "see " + advise("kvmha drbd status"),
            )
        replica, volume = by_minor[minor]
        if any(peer.role == PRIMARY for peer in replica.peers):
            raise UserError(
                about(guest, f"{replica.resource} is primary on two nodes (wait for the end of the migration)")
            )
        size = (volume.size_kib or 0) * 1024
        disks.append(
            ReplicatedDisk(
                target=target,
                resource=replica.resource,
                volume=volume.number,
                minor=minor,
                size=size,
                is_closed=is_closed,
            )
        )
    return tuple(disks)


def is_current(host: Host, disk: ReplicatedDisk) -> bool:
    """Tell whether the volume below a disk on this node has all its data. Raises CommandError."""
    replica = drbd.replica(host, disk.resource, timeout=TIMEOUT_S)
    return replica is not None and replica.is_up_to_date


def find_volumes(node: Host, disks: Sequence[ReplicatedDisk]) -> dict[str, ThinVolume]:
    """Return the thin volumes below the disks on a node, by target. Raises NotThinError, CommandError."""
    numbers = {}
    for disk in disks:
        path = node.run(*commands.lower_device_argv(disk.resource, disk.volume), timeout=TIMEOUT_S, ok=None).out.strip()
        if not path.startswith("/"):
            raise NotThinError(f"no replica of {disk.resource}")
        number = node.run("stat", "--dereference", "--format=%t %T", path, timeout=TIMEOUT_S).out
        numbers[disk.target] = path, tuple(int(part, 16) for part in number.split())
    by_number: dict[tuple[int, ...], ThinVolume] = {}
    with contextlib.suppress(CommandMissing):
        by_number = {volume.device_number: volume for volume in lvm.query_thin_volumes(node)}
    for path, device_number in numbers.values():
        if device_number not in by_number:
            raise NotThinError(f"{path} is not a thin volume (snapshots need DRBD on thin volumes)")
    return {target: by_number[device_number] for target, (_path, device_number) in numbers.items()}


def read_generations(node: Host, disks: Sequence[ReplicatedDisk]) -> list[str]:
    """Return the generations of a node's replicas: DRBD begins a new one whenever a side misses a write.

    Raises UserError unless they have every write that the guest takes for finished; CommandError.
    """
    generations = []
    for resource in sorted({disk.resource for disk in disks}):
        replica = drbd.replica(node, resource, timeout=TIMEOUT_S)
        if replica is None or not replica.is_up_to_date:
            raise UserError(f"its replica of {resource} is not up to date", "see " + advise("kvmha drbd status"))
        if not replica.is_promoted and not any(disk.is_closed for disk in disks if disk.resource == resource):
            volumes = [volume for peer in replica.peers if peer.role == PRIMARY for volume in peer.volumes]
            if not volumes or any(volume.replication not in IN_STEP for volume in volumes):
                raise UserError(f"its replica of {resource} is not connected", "see " + advise("kvmha drbd status"))
            if not drbd.is_synchronous(node.run(*drbd.show_argv(resource), timeout=TIMEOUT_S).out):
                raise UserError(f"its replica of {resource} may lag behind (snapshots need DRBD's protocol C)")
        generations += [volume.current for volume in generation.read(node, resource, timeout=TIMEOUT_S)]
    return generations


def count_writes(host: Host, disks: Sequence[ReplicatedDisk]) -> int | None:
    """Return a number that grows with each write to the disks; None while a request is pending, or none is counted."""
    total = 0
    for disk in disks:
        try:
            fields = [int(field) for field in host.read(f"/sys/block/drbd{disk.minor}/stat").split()]
            total += sum(fields[index] for index in WRITE_FIELDS)
        except (OSError, ValueError, IndexError):
            return None
        if fields[IN_FLIGHT_FIELD] or not any(fields):
            return None
    return total
