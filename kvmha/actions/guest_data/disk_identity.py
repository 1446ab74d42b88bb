"""Words that tell whether a disk is the one of the last backup, and stands on the same images.

A bitmap knows only what was written through it. It says nothing of an image below that was changed or replaced.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Sequence

from kvmha.host import Host
from kvmha.storage.disks import read_chain
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.qemu import qemu_img


def identify_running(disk: Disk) -> str:
    """Return a word for a disk of a running definition, which lasts while the guest writes; empty in doubt."""
    try:
        status = os.stat(disk.path) if disk.path else None
        inode = status.st_ino if status is not None and stat.S_ISREG(status.st_mode) else 0
        # Not ctime: libvirt gives them to QEMU's user at each start.
        return _digest([(_describe(disk.image), inode), *(_describe_file(image)[:-1] for image in disk.chain)])
    except OSError:
        return ""


def identify_stopped(host: Host, disk: Disk) -> str:
    """Return a word for a disk that any write changes; empty where there is none, as for a device."""
    images = (*disk.images, *read_chain(host, disk))
    try:
        # To open a file also has a client of NFS ask for its times.
        heads = [host.read_bytes(image.path, limit=qemu_img.HEADER) for image in images]
        headers = [head if image.image_format == "qcow2" else b"" for image, head in zip(images, heads)]
        has_more = qemu_img.parse_header(headers[-1]) and not disk.is_chain_whole
        if has_more or any(qemu_img.parse_extension(header, qemu_img.DATA_FILE) for header in headers):
            return ""
        if any(image.image_format not in ("raw", "qcow2") or image.slice for image in images):
            return ""
        return _digest([_describe_file(images[0]), *(_describe_file(image)[:-1] for image in images[1:])])
    except (OSError, ValueError):
        return ""


def _describe(image: Image) -> tuple[object, ...]:
    return image.label, image.image_format, image.encryption, image.slice, image.servers


def _describe_file(image: Image) -> tuple[object, ...]:
    """Return what changes with a file's content, its ctime last. Raises OSError unless it is a regular file."""
    status = os.stat(image.path)
    if not stat.S_ISREG(status.st_mode):
        raise OSError("no file")
    return _describe(image), status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _digest(values: Sequence[object]) -> str:
    return hashlib.sha256(repr(values).encode(errors="backslashreplace")).hexdigest()[:16]
