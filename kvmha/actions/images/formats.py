"""What a file is: an ISO image, a disk image that can be copied to a guest's disk, or neither."""

from __future__ import annotations

import os
import shlex

from kvmha.actions.images import downloads, examination
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.imports.boot_choice import DiskContent
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.storage.copier import Piece
from kvmha.tools.qemu import qemu_img
from kvmha.tools.vmware import vmdk

SECTOR = 2048

DESCRIPTORS = 16 * SECTOR
"""Where the volume descriptors of ISO 9660 and UDF begin (ECMA-119, ECMA-167)."""

HEAD_BYTES = DESCRIPTORS + SECTOR
"""How much of a file the functions here need."""

BOOT_SIGNATURE = b"\x55\xaa"
"""What the first sector of a disk ends with that can be booted, also by UEFI."""

INFO_TIMEOUT_S = 30.0


class DiskFile(Record):
    """A disk image that is whole."""

    image_format: str
    size: int
    """Bytes of its disk."""
    content: DiskContent


def is_iso(head: bytes) -> bool:
    """Tell whether a file that begins so is the image of a CD or DVD."""
    return head[DESCRIPTORS + 1 : DESCRIPTORS + 6] in (b"CD001", b"BEA01")


def parse_iso_size(head: bytes) -> int:
    """Return the bytes that an ISO image says it has; 0 if it does not."""
    descriptor = head[DESCRIPTORS:]
    return int.from_bytes(descriptor[80:84], "little") * SECTOR if descriptor[:6] == b"\x01CD001" else 0


def read_disk_image(host: Host, path: str, head: bytes, subject: str, *, expected: str = "qcow2 or raw") -> DiskFile:
    """Return what a disk image is, if it is whole. Raises UserError, which begins with ``subject``."""
    if downloads.is_packed(head):
        raise UserError(
            f"{subject} is compressed", "run " + advise(f"kvmha image add {shlex.quote(path)}") + ", then give its name"
        )
    if unpacker := downloads.find_unpacker(head):
        raise UserError(f"{subject} is compressed (unpack it first: {unpacker} FILE | kvmha image add - --name NAME)")
    # qemu-img would open what a header names, and copy a file of this host into the guest.
    other = qemu_img.parse_header(head) or qemu_img.parse_extension(head, qemu_img.DATA_FILE)
    try:
        info = "" if other else host.run(*qemu_img.probe_argv(path), timeout=INFO_TIMEOUT_S).out
    except CommandError as error:
        raise UserError(about(subject, error)) from None
    if other := other or qemu_img.parse_backing(info):
        remedy = "if you trust the image, merge it into one file with qemu-img convert, and use that file"
        raise UserError(f"{subject} keeps part of its data in {other!r} too ({remedy})")
    image_format = qemu_img.parse_format(info)
    if qemu_img.is_encrypted(info):
        remedy = "use an unencrypted image; if the disk must stay encrypted, write the guest's XML for kvmha guest add"
        raise UserError(f"{subject} is encrypted, and kvmha cannot copy it to a guest's disk ({remedy})")
    if not image_format or (image_format == "raw" and head[510:512] != BOOT_SIGNATURE):
        raise UserError(f"{subject} is not a disk image (expected {expected})")
    try:
        piece = _open_whole(host, path, image_format, qemu_img.parse_size(info))
        content = examination.examine(host, [piece], piece.size)
    except (SourceError, CommandError) as error:
        raise UserError(f"{subject} {error}") from None
    return DiskFile(image_format=image_format, size=piece.size, content=content)


def _open_whole(host: Host, path: str, image_format: str, size: int) -> Piece:
    """Raises SourceError, CommandError."""
    head = b"" if image_format == "raw" else host.read_bytes(path, examination.HEAD)
    storage = {"driver": "file" if host.kind(path) == "file" else "host_device", "filename": os.path.abspath(path)}
    # A descriptor of VMDK has no data; qemu-img has just opened the files that it names.
    if image_format == "raw" or (image_format == "vmdk" and not head.startswith(vmdk.MAGIC)):
        return Piece(start=0, size=size, options={"driver": image_format, "file": storage})
    return examination.open_image(host, storage, image_format, head)
