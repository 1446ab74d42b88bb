"""Find out whether the storage of a disk has room for its next write, and what that storage is called."""

from __future__ import annotations

import errno
import os

from kvmha.host import CommandError
from kvmha.policy.guests.guest_state import IS_FULL, OVER_QUOTA
from kvmha.storage import guest_user
from kvmha.tools.block import block_device, dmsetup
from kvmha.tools.ceph import cluster, health
from kvmha.tools.libvirt import secret_value
from kvmha.tools.qemu import qemu_block

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.storage.disks import WrittenDisk
    from kvmha.tools.domain.disks import Image

TRY_WRITE = 'dd if=/dev/urandom of="$0" bs=1M count=1 iflag=fullblock conv=fsync status=none; rm -f -- "$0"'
"""Writes a MiB that no file system can compress. Free space alone would miss quotas, and what is reserved for root."""


def name_storage(written: WrittenDisk) -> str:
    """Return the file system of an image, or else the device or the image itself."""
    mount = written.mount
    if mount is None or written.disk.path.startswith("/dev/"):
        return written.disk.image.label
    return f"{mount.point} ({mount.source})"


def find_lack_of_room(host: Host, written: WrittenDisk, *, timeout: float) -> str:
    """Return a sentence that names the storage if it is known to be full; else nothing."""
    deadline = host.now() + timeout
    try:
        if written.disk.image.protocol == "rbd":
            return _find_full_ceph_pool(host, written.disk.image, timeout)
        pool = _find_full_thin_pool(host, written, timeout / 2)
        if pool:
            return f"thin pool {pool} is full"
        number = _try_write(host, written.disk.path, max(deadline - host.now(), 0.2))
    except (CommandError, OSError):
        return ""
    problems = {errno.ENOSPC: IS_FULL, errno.EDQUOT: OVER_QUOTA}
    return f"{name_storage(written)} {problems[number]}" if number else ""


def _find_full_ceph_pool(host: Host, image: Image, timeout: float) -> str:
    """Ask Ceph with the guest's login: librbd lets writes to a full pool wait, so QEMU meets no error."""
    pool = image.name.partition("/")[0]
    servers = ",".join(map(qemu_block.format_address, image.servers))
    config = image.config or ("" if not servers or host.exists(cluster.CONFIG) else "/dev/null")
    options = {"--conf": config, "--id": image.user, "-m": servers}
    argv = ("ceph", *(word for pair in options.items() if pair[1] for word in pair), *health.LIST_POOLS)
    done = host.run(
        *(secret_value.as_ceph_key_argv(image.password, *argv) if image.password else argv), timeout=timeout
    )
    return f"Ceph pool {pool} is full" if pool in health.parse_full_pools(done) else ""


def _find_full_thin_pool(host: Host, written: WrittenDisk, timeout: float) -> str:
    path = written.disk.path
    mount = written.mount
    if mount is None:
        return ""
    number = host.device_number(path) if path.startswith("/dev/") else mount.device
    below = block_device.walk_down(host, block_device.name_of_number(host, number))
    mapped = [host.read(f"{block_device.BLOCK}/{name}/dm/name").strip() for name in below if name.startswith("dm-")]
    if not mapped:
        return ""
    pools = dmsetup.parse_thin_pools(host.run(*dmsetup.THIN_POOLS_ARGV, timeout=timeout).out)
    return next((name.removesuffix("-tpool") for name in mapped if name in pools and pools[name].is_full), "")


def _try_write(host: Host, path: str, timeout: float) -> int:
    """Write beside an image as QEMU's user; return ENOSPC or EDQUOT if that is why it fails, else 0."""
    if not path or path.startswith("/dev/"):
        return 0
    folder, name = os.path.split(host.call_with_timeout(lambda: _follow(host, path), what=path, timeout=timeout / 2))
    user = guest_user.find_guest_user(host)
    argv = (*(user.server_launcher if user.uid else ()), "sh", "-c", TRY_WRITE, f"{folder}/.kvmha-room-{name[:200]}")
    errors = host.run(*argv, timeout=timeout / 2, ok=None).err
    return next((number for number in (errno.ENOSPC, errno.EDQUOT) if os.strerror(number) in errors), 0)


def _follow(host: Host, path: str) -> str:
    """Return the path of an image that may be a link. Raises OSError if there is none."""
    host.kind(path)
    return os.path.join(os.path.dirname(path), host.link(path) or path)
