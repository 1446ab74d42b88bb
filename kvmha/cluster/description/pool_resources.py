"""The DRBD resources of pools, which no cluster.yaml lists: the cluster's records add them to a description."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from kvmha.cluster.description.fields import ClusterDescription, DrbdResource
from kvmha.policy.disks.pools import MADE, READY, PoolDisk

Replicated = TypeVar("Replicated", DrbdResource, PoolDisk)


def data_volume(disk: PoolDisk) -> str:
    """Return the volume with a disk's data, with its volume group."""
    return f"{disk.place.partition('/')[0]}/{disk.name}"


def metadata_volume(disk: PoolDisk) -> str:
    """Return the volume with DRBD's metadata of a disk. No disk has such a name, as none has a dot.

    At the end of the data they would be copied into clones, and a disk that grows would have old ones inside it.
    """
    return f"{data_volume(disk)}.meta"


def drbd_resource(disk: PoolDisk) -> DrbdResource:
    """Return a disk of a DRBD pool as cluster.yaml would describe it."""
    return DrbdResource(
        name=disk.name,
        minor=disk.minor,
        port=disk.port,
        nodes=disk.nodes,
        diskless=disk.diskless,
        options={},
        disk=f"/dev/{data_volume(disk)}",
        metadata=f"/dev/{metadata_volume(disk)}",
    )


def list_resources(disks: Iterable[PoolDisk]) -> list[DrbdResource]:
    """Return the DRBD resources that the cluster should run: not those that are still being made, or deleted."""
    return [drbd_resource(disk) for disk in disks if disk.kind == "drbd" and disk.state in (MADE, READY)]


def keep_nodes(disk: Replicated, nodes: Collection[str]) -> Replicated:
    """Return a replicated disk with only these of its nodes."""
    return disk.replace(
        nodes=tuple(node for node in disk.nodes if node in nodes),
        diskless=tuple(node for node in disk.diskless if node in nodes),
    )


def with_pool_disks(description: ClusterDescription, disks: Iterable[PoolDisk]) -> ClusterDescription:
    """Return a description with the DRBD resources of its pools."""
    added = {resource.name: resource for resource in list_resources(disks)}
    others = (resource for resource in description.drbd if resource.name not in added)
    return description.replace(drbd=(*others, *added.values()))


def fill_in(values: dict[str, Any], disks: Iterable[PoolDisk]) -> Iterator[tuple[str, str]]:
    """Add the DRBD resources of pools to the reader's values; yield where these contradict the disks."""
    disks = list(disks)
    if "drbd" in values:
        nodes = {node.get("name") for node in values.get("nodes") or ()}
        resources = [keep_nodes(each, nodes) for each in list_resources(disks)]
        alone = [each.name for each in resources if len(each.nodes) < 2]
        if alone and nodes:
            remedy = "first move them to a pool of the described nodes with kvmha disk move, and run kvmha pool prune"
            yield "nodes", f"a node is missing that has one of the two replicas of {', '.join(alone)} ({remedy})"
        added = (
            {field: getattr(each, field) for field in each._fields} for each in resources if each.name not in alone
        )
        values["drbd"] = (*values["drbd"], *added)
    for number, guest in enumerate(values.get("guests") or ()):
        # The text is read again without the cluster's records, once it is applied.
        for name in (disk.name for disk in disks if disk.kind == "drbd" and disk.name in (guest.get("disks") or ())):
            yield (
                f"guests[{number}].disks",
                f"a disk of a pool: {name} (leave disks out: the guest's definition names them)",
            )
    yield from (("pools", error) for error in lost_pool_errors(values["pools"], disks))


def keep_leaving(values: dict[str, Any], disks: Collection[PoolDisk]) -> None:
    """Leave guests tied to the disks that kvmha disk remove has taken from their definitions, and not yet from QEMU."""
    for guest in values.get("guests") or ():
        leaving = list_resources(disk for disk in disks if (disk.guest, disk.work) == (guest.get("name"), "remove"))
        if leaving and "disks" in guest:
            guest["disks"] = tuple(dict.fromkeys((*guest["disks"], *(each.name for each in leaving))))


def lost_pool_errors(pools: Sequence[Mapping[str, Any]], disks: Collection[PoolDisk]) -> Iterator[str]:
    """Yield an error for each pool that has disks, and is not among these, or is elsewhere and no folder."""
    for name, kind, place in sorted({(disk.pool, disk.kind, disk.place) for disk in disks}):
        if not any(pool.get("name") == name and _can_be_place(kind, pool.get(kind, place), place) for pool in pools):
            names = ", ".join(disk.name for disk in disks if disk.pool == name)
            remedy = f"keep {{name: {name}, {kind}: {place}}} under pools until kvmha pool prune has deleted them"
            yield f"the cluster has disks in {name}: {names} ({remedy})"


def _can_be_place(kind: str, given: str | None, place: str) -> bool:
    return given is not None and (kind == "folder" or given.rstrip("/") == place.rstrip("/"))
