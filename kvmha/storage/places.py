"""The places of a guest's written disks on this node (policy/disk_places). No storage is touched."""

from __future__ import annotations

from kvmha.policy.disk_places import OWN, SHARED
from kvmha.storage.disks import find_written_disks
from kvmha.tools.block import block_device
from kvmha.tools.block.block_device import BLOCK
from kvmha.tools.linux import mountinfo

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.storage.disks import WrittenDisk
    from kvmha.tools.linux.mountinfo import Mount

IN_CONTAINER = "/run/systemd/container"
"""A node that has this file is a container (systemd's docs/CONTAINER_INTERFACE.md)."""

ZFS_VOLUME = "zd"
"""How the names of ZFS's volumes begin. One node at a time has their pool."""


def find_places(host: Host, xml: str) -> dict[str, str]:
    """Return the place of each written disk by its path; empty where it is not known. Raises DomainXmlError."""
    return {each.disk.path: _find_place(host, each) for each in find_written_disks(host, xml) if each.disk.path}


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
