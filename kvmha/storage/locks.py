"""How long a storage server keeps the locks of a node that has died.

Fencing ends the node, and tells the server nothing. Until the server gives the node up, QEMU on another node cannot
lock the guest's images, nor swtpm its state. kvmha waits for that, and never breaks a lock.
"""

from __future__ import annotations

from kvmha.policy.guests.start_checks import NFS_LEASE_S
from kvmha.storage.disks import find_written_disks
from kvmha.tools.linux import mountinfo

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.tools.linux.mountinfo import Mount

FILE_SYSTEMS_S = {"ceph": 300, "fuse.ceph-fuse": 300, "fuse.glusterfs": 42}
"""Defaults that a client cannot read: session_autoclose of CephFS, server.tcp-user-timeout of GlusterFS."""

PROTOCOLS_S = {"rbd": 30, "gluster": 42}
"""The same for disks that QEMU reaches itself. With RBD the start succeeds, and the first write waits for
osd_client_watch_timeout."""


def guest_lock_s(host: Host, xml: str, others: Iterable[str] = ()) -> int:
    """Return the seconds for which the disks of a definition, or these other files, stay locked; 0 if they do not."""
    disks = find_written_disks(host, xml)
    mounts = mountinfo.read(host)
    below = [*(disk.mount for disk in disks), *(mountinfo.resolve_path(host, path, mounts)[1] for path in others)]
    times = [mount_lock_s(host, mount) for mount in below if mount is not None]
    return max((0, *times, *(PROTOCOLS_S.get(each.disk.image.protocol, 0) for each in disks)))


def has_disk_with_endless_locks(host: Host, xml: str) -> bool:
    """Tell whether a disk of a definition stays locked until its dead node has booted."""
    return any(disk.mount is not None and has_endless_locks(disk.mount) for disk in find_written_disks(host, xml))


def mount_lock_s(host: Host, mount: Mount) -> int:
    """Return the same for a file system. An unknown server is taken for one like NFS."""
    if not mount.may_hang or has_local_locks(mount):
        return 0
    if mount.type in mountinfo.NFS:
        return mountinfo.read_nfs_leases(host).get(mount.point) or NFS_LEASE_S
    return FILE_SYSTEMS_S.get(mount.type, NFS_LEASE_S)


def has_local_locks(mount: Mount) -> bool:
    """Tell whether the server never hears of a lock; NFS 4 ignores these options (nfs(5))."""
    return mount.type == "nfs" and ("nolock" in mount.options or mount.options.get("local_lock") in ("all", "posix"))


def has_endless_locks(mount: Mount) -> bool:
    """Tell whether the server keeps the locks of a dead node until that has booted again: NFS 3 has no lease."""
    return mount.type == "nfs" and mount.options.get("vers", "3") in ("2", "3") and not has_local_locks(mount)
