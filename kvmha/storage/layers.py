"""Reach a disk outside of its guest, through the same layers as the guest: volume, slice, encryption, format, chain.

Invariants: what cannot be reached that way is refused before a byte of it is read or written. What is given for
writing changes only where it is written, so a writer may skip zeros and equal blocks.
"""

from __future__ import annotations

import base64
import contextlib
import tempfile
from collections.abc import Iterator

from kvmha.host import CommandError, Host
from kvmha.remedy import advise, with_remedy
from kvmha.storage.disks import read_chain
from kvmha.storage.guest_user import launcher_for
from kvmha.tools.block import block_device, thin_pools
from kvmha.tools.domain.disks import Disk, Image, Secret
from kvmha.tools.libvirt.connection import LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.start_objects import POOL_LIMIT, StartObjects, secret_path
from kvmha.tools.qemu import qemu_block
from kvmha.tools.qemu.qemu_block import BlockAccess

URI = "qemu:///system"

IN_MEMORY = "/run"


class LayerError(CommandError):
    """A layer of a disk cannot be opened outside of its guest."""

    def __init__(self, message: str) -> None:
        super().__init__(("disk",), message)
        self.args = (message,)


def plain_disk(host: Host, path: str) -> Disk:
    """Return a file or device as a disk without any layer."""
    return Disk(image=Image(kind="block" if _is_device(host, path) else "file", path=path))


def locate(host: Host, disk: Disk) -> Disk:
    """Return a disk with the paths of its volumes, as libvirt tells them. Raises LibvirtError."""
    image, *chain = (_libvirt(host).locate_volume(each) if each.volume else each for each in disk.images)
    return disk.replace(image=image, chain=tuple(chain))


@contextlib.contextmanager
def reach(host: Host, disk: Disk, *, write: bool) -> Iterator[BlockAccess]:
    """Give what a program of QEMU opens a disk with. Raises LayerError, LibvirtError.

    QEMU's program reads a secret from libvirt's own file. One that has none is in a file of root's in memory meanwhile.
    """
    error = qemu_block.layers_error(disk)
    if error:
        raise LayerError(error)
    disk = locate(host, disk)
    if any(image.kind == "volume" for image in disk.images):
        raise LayerError("its volume is neither a file nor a device")
    unnamed = next((image for image in read_chain(host, disk) if not image.image_format), None)
    if unnamed is not None:
        remedy = "record it with qemu-img rebase -u -b BACKING_FILE -F FORMAT IMAGE"
        raise LayerError(f"the format of its backing file {unnamed.path} is not recorded in the image ({remedy})")
    secrets = tuple(dict.fromkeys(each for image in disk.images for each in (image.key, image.password) if each))
    # QEMU's drivers for files and for devices each refuse the other.
    image, *chain = (each.replace(kind=plain_disk(host, each.path).image.kind) for each in disk.images)
    # Other formats, and encryption, count on no zeros of the device.
    is_raw_device = image.kind == "block" and image.image_format == "raw" and not image.encryption
    if write and is_raw_device and (error := find_zeroing_error(host, image.path)):
        raise LayerError(error)
    with contextlib.ExitStack() as stack:
        yield BlockAccess(
            options=qemu_block.format_options(disk.replace(image=image, chain=tuple(chain)), secrets),
            secret_files=tuple(_secret_file(host, secret, stack) for secret in secrets),
            launcher=launcher_for(host, disk.path, write=write) if disk.path else (),
            is_device=image.kind == "block",
            is_secret=any(each.encryption for each in disk.images),
        )


def find_zeroing_error(host: Host, path: str) -> str:
    """Return why a write to a device would change the zeros beside it; or nothing. Raises CommandError, OSError."""
    name = block_device.name_of_number(host, host.device_number(path))
    for pool in thin_pools.query_without_zeroing(host, [name]):
        problem = f"thin pool {pool} does not zero its blocks, so the disk would get old data of other volumes"
        return with_remedy(problem, "run " + advise(" ".join(thin_pools.zeroing_argv(pool))))
    return ""


def _is_device(host: Host, path: str) -> bool:
    try:
        return host.kind(path) == "block device"
    except OSError:
        return False


def _secret_file(host: Host, secret: Secret, stack: contextlib.ExitStack) -> str:
    path = secret_path(_libvirt(host).secret_uuid(secret))
    if host.exists(path):
        return path
    try:
        value = _libvirt(host).secret_value(secret)
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        raise LayerError(f"its secret {secret.label} cannot be read: {error}") from None
    file = stack.enter_context(tempfile.NamedTemporaryFile(prefix="kvmha-secret-", dir=IN_MEMORY))  # noqa: SIM115
    file.write(base64.b64encode(value))
    file.flush()
    return file.name


def _libvirt(host: Host) -> StartObjects:
    return StartObjects(host, URI, lambda: POOL_LIMIT)
