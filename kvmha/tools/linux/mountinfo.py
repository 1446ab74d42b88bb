"""/proc/self/mountinfo: which file system has a path (proc(5)). Reading it touches no file system.

psutil.disk_partitions is avoided: in 5.8 and 5.9 it calls pathconf on every mount point, which hangs on lost NFS.
"""

from __future__ import annotations

import re

from kvmha.host import Host, read_or_empty
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


PATH = "/proc/self/mountinfo"
STATISTICS = "/proc/self/mountstats"

MAX_LINKS = 40
"""Symbolic links in one path, as the kernel has it (path_resolution(7))."""

NFS = ("nfs", "nfs4")

NETWORK = (
    *NFS,
    "cifs",
    "smb3",
    "ceph",
    "fuse.ceph-fuse",
    "fuse.glusterfs",
    "fuse.sshfs",
    "9p",
    "virtiofs",
    "lustre",
    "beegfs",
    "afs",
)
"""File systems whose server may be away: looking at a file there may take for ever."""

CLUSTERED = ("gfs2", "ocfs2", "gpfs")
"""File systems that several nodes mount from one device."""

LOCAL = ("ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "bcachefs", "f2fs", "jfs", "vfat", "exfat", "tmpfs", "overlay")
"""File systems that one kernel at a time can mount."""

AUTOMOUNT = "autofs"
"""What is mounted here appears only when somebody looks, which may take for ever as well."""


class Mount(Record):
    """One mounted file system."""

    point: str
    device: tuple[int, int]
    """Major and minor number; the major number is 0 without a device."""
    type: str
    source: str
    options: Mapping[str, str]
    """Those of the file system itself; an option without a value has an empty one."""

    @property
    def may_hang(self) -> bool:
        """Whether a look at its files may wait for a server."""
        return self.type in NETWORK or self.type == AUTOMOUNT

    @property
    def is_shared(self) -> bool:
        """Whether other nodes may have the same files."""
        return self.may_hang or self.type in CLUSTERED


def parse(text: str) -> tuple[Mount, ...]:
    """Return the mounts in their order; lines of another form are left out."""
    mounts = []
    for line in text.splitlines():
        before, _, after = line.partition(" - ")
        left = before.split(" ")
        right = after.split(" ")
        major, _, minor = left[2].partition(":") if len(left) > 4 else ("", "", "")
        if len(right) < 3 or not (major.isdigit() and minor.isdigit()):
            continue
        pairs = (option.partition("=") for option in right[2].split(","))
        mounts.append(
            Mount(
                point=_unescape(left[4]),
                device=(int(major), int(minor)),
                type=right[0],
                source=_unescape(right[1]),
                options={name: value for name, _, value in pairs},
            )
        )
    return tuple(mounts)


def _unescape(text: str) -> str:
    """Return a name in which blanks and the like stand as three octal digits."""
    return re.sub(r"\\([0-7]{3})", lambda digits: chr(int(digits[1], 8)), text)


def mount_of(mounts: Sequence[Mount], path: str) -> Mount | None:
    """Return the mount that a path without symbolic links is on; the last one at a point hides those before it."""
    found = None
    for mount in mounts:
        is_below = path == mount.point or path.startswith(f"{mount.point.rstrip('/')}/")
        if is_below and (found is None or len(mount.point) >= len(found.point)):
            found = mount
    return found


def resolve_path(host: Host, path: str, mounts: Sequence[Mount], *, may_hang: bool = False) -> tuple[str, Mount | None]:
    """Return a path without symbolic links, and its mount; links on a server are followed only with may_hang."""
    parts = path.split("/")[::-1]
    real = ""
    links = 0
    while parts:
        part = parts.pop()
        if part in ("", "."):
            continue
        if part == "..":
            real = real.rpartition("/")[0]
            continue
        mount = mount_of(mounts, f"{real}/{part}")
        if mount is not None and mount.may_hang and not may_hang:
            return "/".join((real, part, *parts[::-1])), mount
        link = host.link(f"{real}/{part}")
        links += bool(link)
        if not link or links > MAX_LINKS:
            real = f"{real}/{part}"
            continue
        real = "" if link.startswith("/") else real
        parts += link.split("/")[::-1]
    return real or "/", mount_of(mounts, real or "/")


def read(host: Host) -> tuple[Mount, ...]:
    """Return the mounts of this process; none where /proc does not show them."""
    return parse(read_or_empty(host, PATH))


def read_nfs_leases(host: Host) -> dict[str, int]:
    """Return the lease in seconds of each NFS 4 mount, by its mount point; Linux shows it since 5.3."""
    return parse_nfs_leases(read_or_empty(host, STATISTICS))


def parse_nfs_leases(text: str) -> dict[str, int]:
    """Return the same from the text of /proc/self/mountstats."""
    leases = {}
    for block in f"\n{text}".split("\ndevice ")[1:]:
        point = re.match(r"\S+ mounted on (\S+)", block)
        lease = re.search(r"\blease_time=([0-9]+)", block)
        if point and lease:
            leases[_unescape(point[1])] = int(lease[1])
    return leases
