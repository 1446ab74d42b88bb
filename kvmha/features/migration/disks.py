"""The disks of a guest, as its node and a target have them: files and devices, and replicas on DRBD."""

from __future__ import annotations

import functools
import os
from collections.abc import Collection, Iterator

from kvmha import DRBD_MAJOR
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.actions.pools import replica_doubts
from kvmha.cluster.facts.records import DRBD_AGENTS
from kvmha.cluster.state.missing_needs import SshView, find_missing, list_needs
from kvmha.cluster.state.resources import replica_scores
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.policy.cluster.cluster_snapshot import ReplicaScore
from kvmha.policy.disks import disk_places
from kvmha.policy.migration import disk_copy_plan
from kvmha.policy.migration.disk_copy_plan import DiskCopyContext, DiskCopyPlan, DiskFile
from kvmha.policy.migration_preflight import DrbdDisk
from kvmha.remedy import about
from kvmha.storage.disks import find_disks
from kvmha.storage.places import read_places_within
from kvmha.store import decision_journal
from kvmha.tools import drbd
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.disks import Disk, parse_disks
from kvmha.tools.domain.start_needs import StartNeeds, parse_start_needs
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.linux import stat
from kvmha.tools.pacemaker.cib import disk_records
from kvmha.tools.qemu import qemu_img

MISSING_FILES_TIMEOUT_S = 10.0
"""Seconds to check whether files exist; one on storage that hangs takes all of them."""

IMAGE_INFO_TIMEOUT_S = 30.0
"""Seconds for qemu-img info of one image."""

# ----------------------------------------------------------------------- files


def plan_disk_copy(context: MigrationContext, guest: GuestResource, target: str) -> DiskCopyPlan:
    """Return which disks are copied, and record that. Raises UserError with all reasons against a copy."""
    view = gather_copy_view(context, guest, target)
    plan = disk_copy_plan.plan_disk_copy(view)
    reasons = "; ".join(reason.said for reason in plan.reasons)
    if not context.is_dry_run:
        decision_journal.record(
            context.host,
            "copy-disks",
            {"view": view},
            plan,
            subject=f"migrate {view.guest} {view.target}",
            summary=reasons or f"copies {', '.join(file.path for file in plan.files)}",
            guests=(view.guest,),
        )
    if reasons:
        raise UserError(reasons)
    return plan


def gather_copy_view(context: MigrationContext, guest: GuestResource, target: str) -> DiskCopyContext:
    """Return what the plan of a disk copy is made from. Raises UserError if one of the nodes cannot be queried."""
    xml, _state = guest.read_definition()
    is_here = context.here == guest.source
    target_libvirt = guest.reusable_libvirt(target)
    config = str(guest.param("config"))
    files = tuple(_gather_file(context.host, disk) for disk in _local_disks(context.host, xml)) if is_here else ()
    try:
        folders = sorted({os.path.dirname(path) for path in (config, *(file.path for file in files))})
        rooms = {folder: target_libvirt.read_folder(folder) for folder in folders}
        present = {(folder, name) for folder, room in rooms.items() if room is not None for name in room.names}
        if guest.param("definition"):
            has_definition = True
        elif guest.param("domain"):
            has_definition = target_libvirt.persistent_domain(guest.identity) is not None
        else:
            has_definition = os.path.split(config) in present
    except LibvirtError as error:
        raise UserError(about(guest.name, f"disks cannot be copied to {target}: {error}")) from None
    return DiskCopyContext(
        guest=guest.name,
        source=guest.source,
        target=target,
        is_on_source=is_here,
        files=tuple(file.replace(is_there=os.path.split(file.path) in present) for file in files),
        free_bytes={folder: room.free_bytes if room is not None else None for folder, room in rooms.items()},
        has_definition=has_definition,
    )


def _local_disks(host: Host, xml: str) -> Collection[Disk]:
    """Return the disks that are files or devices, each once. UEFI variables and the TPM follow by themselves."""
    return {
        disk.path: disk for disk in find_disks(host, xml) if disk.path and disk.image.kind in ("file", "block")
    }.values()


def _gather_file(host: Host, disk: Disk) -> DiskFile:
    path = disk.path
    is_read_only = not disk.is_written
    try:
        kind = host.kind(path)
        if kind != "file":
            return DiskFile(path=path, kind=kind, is_read_only=is_read_only)
        facts = stat.query(host, path)
        info = host.run(*qemu_img.info_argv(path, disk.image.image_format or "raw"), timeout=IMAGE_INFO_TIMEOUT_S).out
    except (OSError, CommandError) as error:
        raise UserError(about(path, f"cannot be read on this node: {error}")) from None
    return DiskFile(
        path=path,
        size=facts.size,
        allocated=facts.allocated,
        owner=(facts.mode, facts.user, facts.group),
        is_read_only=is_read_only,
        backing=qemu_img.parse_backing(info),
    )


def missing_files(context: MigrationContext, xml: str, target: str, *, except_for: Collection[str]) -> tuple[str, ...]:
    """Return the files and devices of a definition that a target does not have; none if that cannot be checked.

    Another node is checked by ssh, if root can log in there. ``except_for`` need not exist.
    """
    try:
        paths = _list_needed_files(context.host, xml, except_for)
        return find_missing(StartNeeds(files=paths), SshView(context.access, target, MISSING_FILES_TIMEOUT_S))
    except (DomainXmlError, CommandError):
        return ()


def _list_needed_files(host: Host, xml: str, except_for: Collection[str]) -> tuple[str, ...]:
    """Return those of a start, and the devices of DRBD: a migration brings no replica up."""
    read = functools.partial(list_needs, host, xml, without=except_for)
    try:
        needs = host.call_with_timeout(read, what="storage", timeout=MISSING_FILES_TIMEOUT_S)
    except CommandTimeout:
        needs = parse_start_needs(xml)
    files = {*needs.files, *(disk.path for disk in parse_disks(xml) if not disk.is_optional)}
    return tuple(sorted(files - {"", *except_for}))


def find_own_disks(context: MigrationContext, guest: GuestResource, xml: str, target: str) -> tuple[str, ...]:
    """Return the disks of a guest that a target's agent would not start it from, by the cluster's record."""
    records = disk_records.read(context.document.root)
    names = map(disk_places.property_name, (guest.identity.uuid, guest.identity.name))
    record = next(filter(None, map(records.get, names)), None)
    if record is None or not xml or "--copy-storage" in guest.param("migrate_options"):
        return ()
    places = read_places_within(context.host, xml, MISSING_FILES_TIMEOUT_S)
    return disk_places.find_other_disks(record, target, places if target == context.here else dict.fromkeys(places, ""))


def disks_on_local_file_systems(context: MigrationContext, xml: str) -> dict[str, str]:
    """Return the disks of a definition that are on a file system of this node alone, with its type."""
    file_systems = {}
    try:
        disks = find_disks(context.host, xml)
    except DomainXmlError:
        return {}
    for disk in disks:
        if disk.image.kind != "file" or not disk.path or not disk.is_written:
            continue
        try:
            kind = stat.local_file_system(context.host, disk.path)
        except CommandError:
            continue
        if kind:
            file_systems[disk.path] = kind
    return file_systems


# ------------------------------------------------------------------------ DRBD


def list_up_to_date(context: MigrationContext) -> list[ReplicaScore]:
    """Return the replicas that are up to date on the nodes that are online, by their promotion scores."""
    attributes = {node.name: node.attributes for node in context.status.nodes if node.is_online}
    return [replica for replica in replica_scores(context.records, attributes) if replica.is_up_to_date]


def gather_drbd_disks(
    context: MigrationContext, guest: str, devices: list[str], *, source: str, target: str
) -> tuple[DrbdDisk, ...]:
    """Return the disks of a guest on DRBD; ``devices`` are the paths of its block devices."""
    if context.here in (source, target):
        return _query_drbd(context, devices, target)
    there = {replica.disk: replica for replica in list_up_to_date(context) if replica.node == target}
    return tuple(
        DrbdDisk(
            name=disk,
            is_connected=disk not in there or not there[disk].is_alone,
            disk_there="UpToDate" if disk in there else "not known to be UpToDate",
        )
        for disk in sorted(set(_drbd_resources(context, guest)))
    )


def list_doubts(context: MigrationContext, guest: str) -> tuple[str, ...]:
    """Return why the replicas of a guest's disks may not have the same data. Raises UserError."""
    names = sorted(set(_drbd_resources(context, guest)))
    doubts = replica_doubts.find(context.records) if names else {}
    return tuple(doubts[name] for name in names if name in doubts)


def _drbd_resources(context: MigrationContext, guest: str) -> Iterator[str]:
    """Yield the DRBD resources that a guest runs with, by DRBD's names."""
    colocated = {pair.with_resource for pair in context.records.colocations if pair.resource == guest}
    for resource in context.records.primitives():
        effective = context.records.effective(resource)
        if effective.agent in DRBD_AGENTS and {resource.id, resource.parent} & colocated:
            yield effective.params.get("drbd_resource", "")


def _query_drbd(context: MigrationContext, devices: list[str], target: str) -> tuple[DrbdDisk, ...]:
    """Return the guest's disks as DRBD itself reports them; this node must be the source or the target."""
    numbers = {path: _device_number(context.host, path) for path in devices}
    minors = {minor: path for path, (major, minor) in numbers.items() if major == DRBD_MAJOR}
    guest_disks: list[DrbdDisk] = []
    if minors:
        for replica in drbd.replicas(context.host):
            for minor in set(replica.minors) & set(minors):
                peers = [peer for peer in replica.peers if peer.name == target or len(replica.peers) == 1]
                if context.here == target:
                    disks = tuple(volume.disk for volume in replica.volumes)
                    is_connected = any(peer.connection == "Connected" for peer in replica.peers)
                else:
                    disks = tuple(volume.disk for peer in peers for volume in peer.volumes)
                    is_connected = any(peer.connection == "Connected" for peer in peers)
                worst = next((disk for disk in disks if disk != "UpToDate"), "UpToDate" if disks else "unknown")
                guest_disks.append(DrbdDisk(name=minors[minor], is_connected=is_connected, disk_there=worst))
    return tuple(guest_disks)


def _device_number(host: Host, path: str) -> tuple[int, int]:
    try:
        return host.device_number(path)
    except OSError:
        return 0, 0
