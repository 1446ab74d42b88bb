"""A guest's disks on this node: the paths of volumes, the file systems that they are on, and the images below them."""

from __future__ import annotations

import os
from xml.etree import ElementTree

from kvmha import DRBD_MAJOR
from kvmha.record import Record
from kvmha.tools.domain.disks import Disk, Image, parse_disks
from kvmha.tools.linux import mountinfo
from kvmha.tools.linux.mountinfo import Mount
from kvmha.tools.qemu import qemu_img

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host

POOL_FOLDERS = ("/run/libvirt/storage", "/etc/libvirt/storage")
"""Where libvirt has the definitions of pools that are active, and of those that are persistent."""

MAX_IMAGES = 100
"""How many images that stand on each other are looked at; a chain may be a ring by mistake."""

POOL_KINDS = {"dir": "file", "fs": "file", "netfs": "file", "logical": "block"}
"""The types of pools whose volumes lie under their names in the pool's folder, and what these are."""


class WrittenDisk(Record):
    """A disk that no other guest may open, and the mount of its path."""

    disk: Disk
    mount: Mount | None

    @property
    def is_on_server(self) -> bool:
        """Whether it is a file of a server."""
        return self.mount is not None and self.mount.may_hang


def find_written_disks(host: Host, xml: str) -> tuple[WrittenDisk, ...]:
    """Return these disks of a definition or status file; no file system is touched. Raises DomainXmlError."""
    mounts = mountinfo.read(host)
    return tuple(
        WrittenDisk(disk=disk, mount=mountinfo.resolve_path(host, disk.path, mounts)[1] if disk.path else None)
        for disk in find_disks(host, xml)
        if disk.is_written and not disk.is_shareable and disk.target and disk.image.label
    )


def find_drbd_minor(host: Host, disk: Disk) -> int | None:
    """Return the minor number of a disk that is a device of DRBD; None for any other."""
    # A file's server may hang.
    if not disk.path.startswith("/dev/"):
        return None
    try:
        major, minor = host.device_number(disk.path)
    except OSError:
        return None
    return minor if major == DRBD_MAJOR else None


def find_disks(host: Host, xml: str) -> tuple[Disk, ...]:
    """Return the disks of a definition, with the paths of volumes as far as the files of their pools tell them.

    libvirt is not asked, so a monitor can do this. Raises DomainXmlError.
    """
    return tuple(
        disk.replace(image=_locate(host, disk.image), chain=tuple(_locate(host, image) for image in disk.chain))
        for disk in parse_disks(xml)
    )


def _locate(host: Host, image: Image) -> Image:
    if image.pool:
        for folder in POOL_FOLDERS:
            try:
                pool = next(ElementTree.fromstring(host.read(f"{folder}/{image.pool}.xml")).iter("pool"))
            except (OSError, ElementTree.ParseError, StopIteration):
                continue
            if pool.get("type") in POOL_KINDS:
                path = f"{(pool.findtext('target/path') or '').rstrip('/')}/{image.volume}"
                return image.replace(kind=POOL_KINDS[pool.get("type", "")], path=path)
    return image


def read_chain(host: Host, disk: Disk) -> Iterator[Image]:
    """Yield the files below a disk that its definition leaves to the headers, as far as these can be read.

    A header is read only where the image above says qcow2: a raw image's first bytes are the guest's.
    """
    image = disk.images[-1]
    for _ in range(0 if disk.is_chain_whole else MAX_IMAGES):
        try:
            if image.image_format != "qcow2" or image.slice or host.kind(image.path) != "file":
                return
            head = host.read_bytes(image.path, limit=qemu_img.HEADER)
        except (OSError, ValueError):
            return
        backing = qemu_img.parse_header(head)
        # A name with a protocol, such as nbd://, json: or fat:, is not a path (QEMU's path_has_protocol).
        if not backing or ":" in backing.partition("/")[0]:
            return
        image = Image(
            path=os.path.join(os.path.dirname(image.path), backing),
            image_format=qemu_img.parse_extension(head, qemu_img.BACKING_FORMAT),
        )
        yield image
