"""Check a guest's disks on this node: whether they exist, are of the right kind and can be opened."""

from __future__ import annotations

import contextlib
import errno
import os
from functools import partial

from kvmha import DRBD_MAJOR
from kvmha.host import CommandError, CommandTimeout
from kvmha.policy.guests import start_checks
from kvmha.policy.guests.start_checks import DiskCheck
from kvmha.storage.disks import find_disks
from kvmha.tools import drbd
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.qemu import qemu_img, qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host
    from kvmha.policy.drbd.replica import Replica
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.domain.disks import Disk

LIMIT = 5.0
"""Seconds to find all disks, and again to open them; a storage whose server is away never answers."""

START_RESERVE = 20.0
"""Seconds of the action that a wait for a file server leaves to the start itself."""

MERGE_TOLERANCE = 1.0
"""Seconds by which the times of two images may differ at the end of a merge, when the guest writes both."""

TABLE_LIMIT = 1024 * 1024
"""Largest mapping table, in bytes, that is read to see whether anything was written to an image."""

KINDS = {"file": "file", "block": "block device", "dir": "folder"}
"""The kind of file that each type of disk needs on the node. Other types of disk are not checked here."""


def gather_disks(agent: VirtualDomain, needs: tuple[Disk, ...]) -> list[DiskCheck]:
    """Return the state of each disk. A DRBD device is opened only if it is promoted here: opening may promote it."""
    local_needs = [need for need in needs if need.path and need.image.kind in KINDS and not need.is_optional]
    # The start itself makes this one, after all checks.
    overlay_path = qemu_img.overlay_path(agent.param("config")) if agent.param("backingfile") else ""
    local_needs = [need for need in local_needs if need.path != overlay_path]
    disks = _for_each_disk(agent, local_needs, partial(_find_disk, agent.host))
    if any(disk.minor >= 0 and not disk.error for disk in disks):
        # The kernel of this node answers at once, unless the node is busy: a start that fails bans the guest from it.
        disks = _with_drbd_roles(agent.host, disks, limit=max(drbd.TIMEOUT, agent.time_left() / 4))
    usable_needs = [need for need, disk in zip(local_needs, disks) if start_checks.disk_error(disk) is None]
    opened = {disk.path: disk.error for disk in _for_each_disk(agent, usable_needs, partial(_try_open, agent.host))}
    overlays = _newer_overlays(agent, usable_needs)
    return [
        disk.replace(error=opened.get(disk.path, disk.error), overlay=overlays.get(disk.path, "")) for disk in disks
    ]


def _for_each_disk(agent: VirtualDomain, needs: list[Disk], act: Callable[[Disk], DiskCheck]) -> list[DiskCheck]:
    """Call a function for all disks at the same time; a disk that does not answer gets that as its error."""
    if not needs:
        return []
    limit = min(LIMIT, agent.time_left() / 4)
    answers = agent.host.call_in_parallel([partial(act, need) for need in needs], what="storage", timeout=limit)
    silent = [need for need, answer in zip(needs, answers) if isinstance(answer, CommandTimeout)]
    if silent and agent.time_left(START_RESERVE) > limit and all(_has_server(agent, need, limit) for need in silent):
        # A server that answers lets a call wait while a lost node has a delegation of the file, and after its restart.
        agent.report.log(f"{silent[0].path}: waiting for its server to release it", warning=True)
        limit = agent.time_left(START_RESERVE)
        answers = agent.host.call_in_parallel([partial(act, need) for need in needs], what="storage", timeout=limit)
    disks = []
    for need, disk in zip(needs, answers):
        if isinstance(disk, CommandTimeout):
            disks.append(
                DiskCheck(path=need.path, wanted=KINDS[need.image.kind], error=f"no answer within {limit:.0f} s")
            )
        elif isinstance(disk, BaseException):
            raise disk
        else:
            disks.append(disk)
    return disks


def _has_server(agent: VirtualDomain, need: Disk, limit: float) -> bool:
    """Tell whether a disk is a file of a server that answers."""

    def query() -> bool:
        mount = mountinfo.resolve_path(agent.host, need.path, mountinfo.read(agent.host))[1]
        if mount is not None and mount.may_hang:
            agent.host.query_file_system(mount.point)
        return mount is not None and mount.may_hang

    try:
        return agent.host.call_with_timeout(query, what=need.path, timeout=limit)
    except (CommandTimeout, OSError):
        return False


def _find_disk(host: Host, need: Disk) -> DiskCheck:
    disk = DiskCheck(path=need.path, wanted=KINDS[need.image.kind])
    try:
        kind = host.kind(need.path)
        major, minor = host.device_number(need.path) if kind == "block device" else (0, 0)
    except PermissionError:
        return disk.replace(found=disk.wanted)
    except OSError as error:
        return disk.replace(error=_error_message(host, need.path, error))
    return disk.replace(found=kind, minor=minor if major == DRBD_MAJOR else -1)


def _try_open(host: Host, need: Disk) -> DiskCheck:
    disk = DiskCheck(path=need.path, wanted=KINDS[need.image.kind])
    if need.image.kind == "dir":
        return disk
    try:
        host.try_open(need.path, write=need.is_written)
    except PermissionError:
        # QEMU runs as a user of its own, and a file server may refuse root what it allows that user (root_squash).
        return disk
    except OSError as error:
        return disk.replace(error=_error_message(host, need.path, error))
    return disk


def _newer_overlays(agent: VirtualDomain, needs: list[Disk]) -> dict[str, str]:
    """Return, by the path of a disk, the newer image on top of it; a storage that is too slow is skipped."""
    images = [need.path for need in needs if need.image.kind == "file" and need.is_written]
    if not images or not agent.param("overlay_check"):
        return {}
    calls = [partial(_newer_overlay, agent.host, path) for path in images]
    answers = agent.host.call_in_parallel(calls, what="storage", timeout=min(LIMIT, agent.time_left() / 4))
    overlays = {path: answer for path, answer in zip(images, answers) if answer and isinstance(answer, str)}
    raw_disks = _find_raw_disks(agent) if overlays else set()
    return {path: overlay for path, overlay in overlays.items() if overlay not in raw_disks}


def _find_raw_disks(agent: VirtualDomain) -> set[str]:
    """Return the raw disks of the guests that the cluster keeps or this node runs: any header there is a guest's."""
    host = agent.host
    folder = qemu_process.STATUS_FOLDER
    texts = []
    paths = set[str]()
    with contextlib.suppress(CommandError, guest_definitions.DefinitionsError, OSError):
        texts += [host.read(f"{folder}/{name}") for name in host.list_names(folder) if name.endswith(".xml")]
        if agent.param("definition"):
            texts += [each.xml for each in guest_definitions.query(host, timeout=LIMIT).values()]
    for xml in texts:
        with contextlib.suppress(DomainXmlError):
            paths.update(disk.path for disk in find_disks(host, xml) if disk.image.image_format == "raw")
    return paths


def _newer_overlay(host: Host, path: str) -> str:
    """Return the image in the same folder that was made on top of this one and written after it, or nothing.

    One that was merged into it and left behind is older, for the guest has written the lower one since, or is empty.
    """
    folder = os.path.dirname(path)
    written_at = host.changed_at(path)
    for name in host.list_names(folder):
        other = os.path.join(folder, name)
        try:
            if other == path or host.kind(other) != "file" or host.changed_at(other) <= written_at + MERGE_TOLERANCE:
                continue
            head = host.read_bytes(other, limit=qemu_img.HEADER)
            backing = qemu_img.parse_header(head)
            if not backing or not host.is_same_file(os.path.join(folder, backing), path):
                continue
            table_start, table_end = qemu_img.parse_table(head)
            if table_end > TABLE_LIMIT or any(host.read_bytes(other, limit=table_end)[table_start:]):
                return other
        except OSError:
            # It has just gone, or cannot be read, and the guest does not start from it anyway.
            continue
    return ""


def _error_message(host: Host, path: str, error: OSError) -> str:
    """Return an error message for a path."""
    folder = os.path.dirname(path)
    if error.errno == errno.ENOENT and path.startswith("/dev/drbd"):
        return "is not there: its DRBD resource is down here"
    if error.errno == errno.ENOENT and not host.exists(folder):
        return f"no such folder: {folder}"
    return error.strerror or str(error)


def _with_drbd_roles(host: Host, disks: list[DiskCheck], *, limit: float) -> list[DiskCheck]:
    """Add, to each device of DRBD that cannot be written here, the resource and its role."""
    try:
        replicas = drbd.replicas(host, timeout=limit)
    except CommandError as error:
        message = f"cannot tell whether it is promoted here: {error}"
        return [disk if disk.minor < 0 else disk.replace(error=message) for disk in disks]
    updated = []
    for disk in disks:
        replica = next((replica for replica in replicas if disk.minor in replica.minors), None)
        if disk.minor < 0 or (replica is not None and _is_writable(host, replica)):
            updated.append(disk)
        elif replica is None:
            updated.append(disk.replace(error=f"DRBD has no resource with the minor number {disk.minor} here"))
        else:
            updated.append(disk.replace(resource=replica.resource, role=replica.role or "in no known role"))
    return updated


def _is_writable(host: Host, replica: Replica) -> bool:
    if replica.role == drbd.PROMOTED:
        return True
    if not replica.may_promote:
        return False
    try:
        shown = host.run(*drbd.show_argv(replica.resource), timeout=drbd.TIMEOUT).out
    except CommandError:
        return False
    return drbd.has_auto_promote(shown)
