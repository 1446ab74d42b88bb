"""The disks of a source as QEMU is to read them.

Invariant: QEMU is told the format and the file of every layer, and no header that names another file gets that far.
"""

from __future__ import annotations

import posixpath
import tempfile
from collections.abc import Mapping
from typing import Any

from kvmha.actions.images import examination
from kvmha.actions.images.examination import HEAD, about, run_tool
from kvmha.features.imports.source_files import Folder, SourceFile
from kvmha.host import Host
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.storage.copier import Piece
from kvmha.tools.qemu import qemu_block, qemu_img
from kvmha.tools.vmware import vmdk

MOST_FIRMWARE = 256 << 20


class SourceDisk(Record):
    """A disk; what is in none of its pieces is zeros."""

    size: int
    pieces: tuple[Piece, ...] = ()
    files: tuple[SourceFile, ...] = ()
    """All that it was found in."""
    knows_holes: bool = True


def open_image(host: Host, storage: Mapping[str, Any], image_format: str, head: bytes, length: int = 0) -> SourceDisk:
    """Return a disk that is all in one file or volume. Raises as ``examination.open_image`` does."""
    piece = examination.open_image(host, storage, image_format, head, length)
    return SourceDisk(size=piece.size, pieces=(piece,))


def open_file(host: Host, folder: Folder, file: SourceFile, image_format: str) -> SourceDisk:
    """Return the disk of a file of a folder. Raises SourceError, OSError."""
    with about(file.name):
        head = b"" if image_format == "raw" else folder.read_head(file, HEAD)
        if image_format == "vmdk" and not head.startswith(vmdk.MAGIC):
            disk = _open_extents(host, folder, file)
        else:
            disk = open_image(host, folder.reach(file), image_format, head, file.size)
    return disk.replace(files=(file, *disk.files), knows_holes=folder.is_local)


def _open_extents(host: Host, folder: Folder, descriptor: SourceFile) -> SourceDisk:
    pieces = []
    files = []
    start = 0
    for extent in vmdk.parse_descriptor(folder.read_text(descriptor)):
        if extent.kind != vmdk.ZERO and extent.size:
            file = folder.find(posixpath.join(posixpath.dirname(descriptor.name), extent.name))
            with about(file.name):
                if extent.kind == vmdk.SPARSE:
                    head = folder.read_head(file, HEAD)
                    storage = folder.reach_sparse_extent(file, vmdk.parse_sparse_header(head))
                    (whole,) = open_image(host, storage, "vmdk", head, file.size).pieces
                else:
                    whole = Piece(start=0, size=file.size, options=folder.reach(file))
                if whole.size < extent.offset + extent.size:
                    raise SourceError(f"the file is truncated at {format_bytes(whole.size)} (copy it again)")
            options = qemu_block.format_slice(whole.options, extent.offset, extent.size)
            pieces.append(Piece(start=start, size=extent.size, options=options))
            files.append(file)
        start += extent.size
    return SourceDisk(size=start, pieces=tuple(pieces), files=tuple(files))


def measure_data(host: Host, disk: SourceDisk) -> int:
    """Return the bytes that a copy takes at most; 0 if only the copy will show. Raises CommandError."""
    commands = (qemu_img.measure_argv(p.options["driver"], qemu_block.format_name(p.options)) for p in disk.pieces)
    return sum(qemu_img.parse_required(run_tool(host, *argv)) for argv in commands) if disk.knows_holes else 0


def read_small_disk(host: Host, disk: SourceDisk) -> bytes:
    """Return all of a disk with UEFI variables or a TPM, by way of a file in memory. Raises CommandError."""
    (piece,) = disk.pieces
    size = min(piece.size, MOST_FIRMWARE)
    with tempfile.NamedTemporaryFile(prefix="kvmha-", dir="/dev/shm") as file:
        name = qemu_block.format_name(qemu_block.format_slice(piece.options, 0, size))
        run_tool(host, *qemu_img.extract_argv(name, file.name))
        return file.read()
