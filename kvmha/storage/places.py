"""The places of a guest's written disks on this node (policy/disks/disk_places)."""

from __future__ import annotations

from kvmha.host import CommandTimeout
from kvmha.policy.disks.disk_places import OWN, SHARED
from kvmha.storage.disks import WrittenDisk, find_written_disks
from kvmha.storage.image_files import read_parts
from kvmha.tools.block import block_device
from kvmha.tools.block.block_device import BLOCK
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.linux import mountinfo

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.tools.linux.mountinfo import Mount

IN_CONTAINER = "/run/systemd/container"
"""A node that has this file is a container (systemd's docs/CONTAINER_INTERFACE.md)."""

ZFS_VOLUME = "zd"
"""How the names of ZFS's volumes begin. One node at a time has their pool."""


def find_places(host: Host, xml: str) -> dict[str, str]:
    """Return the place of each written disk by its path; empty where it is not known. Raises DomainXmlError.

    No storage is touched.
    """
    return {each.disk.path: _find_place(host, each) for each in find_written_disks(host, xml) if each.disk.path}


def read_places(host: Host, xml: str) -> dict[str, str]:
    """Return the same, and the unshared files and devices that shared disks lead to, by a link or an image's header.

    These have their own paths, so that they contradict no earlier record. Storage whose server is away makes it wait.
    """
    places = find_places(host, xml)
    mounts = mountinfo.read(host)
    for disk in (each.disk for each in find_written_disks(host, xml) if places.get(each.disk.path) == SHARED):
        for image in (disk.image, *read_parts(host, disk.image)):
            path, mount = mountinfo.resolve_path(host, image.path, mounts, may_hang=True)
            if path.startswith("/dev/"):
                # Each node numbers its devices itself.
                target = Image(kind="block", path=host.link(image.path) if image is disk.image else image.path)
            else:
                target = Image(kind="file", path=path)
            place = _find_place(host, WrittenDisk(disk=Disk(image=target), mount=mount))
            if place not in ("", SHARED):
                places[target.path] = place
    return places


def read_places_within(host: Host, xml: str, timeout: float) -> dict[str, str]:
    """Return what read_places does; if the storage does not answer in time, what find_places does.

    Raises CommandTimeout if not even the node's own folders answer.
    """
    places = host.call_with_timeout(lambda: find_places(host, xml), what="storage", timeout=timeout)
    if SHARED not in places.values():
        return places
    try:
        return host.call_with_timeout(lambda: read_places(host, xml), what="storage", timeout=timeout)
    except CommandTimeout:
        return places


def _find_place(host: Host, written: WrittenDisk) -> str:
    mount = written.mount
    if mount is None:
        return ""
    if mount.is_shared:
        return SHARED
    try:
        if written.disk.image.kind == "block":
            return _find_device_place(host, written.disk.path)
        return _find_file_system_place(host, mount) if mount.type in mountinfo.LOCAL else ""
    except OSError:
        return ""


def _find_file_system_place(host: Host, mount: Mount) -> str:
    # Containers have one kernel, so several of them can have one local file system, and its numbers identify it.
    if mount.point != "/" and mount.type != "overlay" and host.exists(IN_CONTAINER):
        return "the folder {}:{} of its machine".format(*host.inode(mount.point))
    return OWN


def _find_device_place(host: Host, path: str) -> str:
    """Return a volume's group, or a disk's WWID. DRBD tells by itself whether a replica is the disk. Raises OSError."""
    name = block_device.name_of_number(host, host.device_number(path))
    if not name or name.startswith(block_device.DRBD):
        return ""
    below = list(block_device.walk_down(host, name))
    if any(each.startswith(block_device.DRBD) for each in below):
        return ""
    # Hosts that were installed from one image have equal identities in their system disks.
    if set(below) & set(_list_system_devices(host)):
        return OWN
    for each in below:
        place = _identify(host, each)
        # An array is the same one when it has lost a disk, so its disks do not identify it.
        if place or host.exists(f"{BLOCK}/{each}/md") or len(host.list_names(f"{BLOCK}/{each}/slaves")) > 1:
            return place
    return ""


def _identify(host: Host, name: str) -> str:
    """Return the place of one device, whatever lies below it; empty for a partition, an encryption and their like."""
    if name.startswith(ZFS_VOLUME):
        return OWN
    if group := block_device.read_volume_group(host, name):
        return f"the volume group {group}"
    wwid = block_device.read_identity(host, name)
    return f"the disk {' '.join(wwid.split())}" if wwid else ""


def _list_system_devices(host: Host) -> Iterator[str]:
    root = mountinfo.mount_of(mountinfo.read(host), "/")
    if root is not None and root.device[0]:
        yield from block_device.walk_down(host, block_device.name_of_number(host, root.device))
