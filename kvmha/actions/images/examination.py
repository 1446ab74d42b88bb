"""The one examination of each disk that comes in: is it whole, and which firmware boots it?

Invariant: QEMU is told the format and the file of every layer, and no header that names another file gets that far.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kvmha.host import CommandError, Host, ending_with_us
from kvmha.policy.imports.boot_choice import DiskContent
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.policy.values.formats import format_bytes
from kvmha.storage.copier import Piece
from kvmha.tools.guest_images import boot_sectors
from kvmha.tools.qemu import qemu_block, qemu_img, qemu_io
from kvmha.tools.vmware import vmdk

HEAD = 2 << 20
"""Bytes in which qcow2 and VMDK name other files."""

LAYERED = ("qcow2", "vmdk", "qcow", "qed")
"""The formats that can have a backing file."""

CHECKED = ("qcow2", "vmdk", "qed", "vdi", "vhdx", "parallels")
"""Those that qemu-img check knows."""

TIMEOUT_S = 3600.0

BLOCK = 1 << 15
"""Bytes that are read at once to see what a disk boots."""


@contextlib.contextmanager
def about(subject: str) -> Iterator[None]:
    """Put a name before the errors of a source."""
    try:
        yield
    except (SourceError, CommandError) as error:
        raise SourceError(f"{subject}: {error}") from None


def run_tool(host: Host, *argv: str, ok: tuple[int, ...] = (0,)) -> str:
    """Return what qemu-img prints. Raises CommandError with its reason, which stands behind a name of many lines."""
    done = host.run(*argv, timeout=TIMEOUT_S, ok=None)
    if done.rc not in ok:
        reason = qemu_img.parse_error(done.err) or f"exited with {done.rc}"
        raise CommandError(argv[:1], f"says: {reason}")
    return done.out


def open_image(host: Host, storage: Mapping[str, Any], image_format: str, head: bytes, length: int = 0) -> Piece:
    """Return a disk that is all in one file or volume. Raises SourceError, CommandError.

    That begins with ``head``, and has ``length`` bytes; with 0 QEMU is asked.
    """
    if image_format == "qcow2":
        _refuse_dependent_qcow2(head)
    elif image_format == "vmdk":
        vmdk.parse_sparse_header(head)
    options = {"driver": image_format, "file": storage, **({"backing": None} if image_format in LAYERED else {})}
    name = qemu_block.format_name(options)
    size = qemu_img.parse_size(run_tool(host, *qemu_img.info_argv(name, image_format)))
    if not size:
        raise SourceError("is empty")
    if image_format in CHECKED:
        # What is cut off would be read as zeros.
        with about("is damaged or truncated"):
            run_tool(host, *qemu_img.check_argv(name, image_format), ok=qemu_img.CHECK_PASSED)
    if image_format != "raw":
        with about("is damaged or truncated"):
            _refuse_cut_end(host, options, head, length)
    return Piece(start=0, size=size, options=options)


def _refuse_cut_end(host: Host, options: Mapping[str, Any], head: bytes, length: int) -> None:
    """``qemu-img check`` only looks where a cluster or table begins."""
    name = qemu_block.format_name(options)
    image_format = options["driver"]
    raw = qemu_block.format_name({"driver": "raw", "file": options["file"]})
    length = length or qemu_img.parse_size(run_tool(host, *qemu_img.info_argv(raw, "raw")))
    end, last_compressed = _find_data_ends(host, name, image_format)
    if image_format == "qcow2":
        end = max(end, qemu_img.find_tables_end(head))
    elif image_format == "vmdk":
        end = max(end, vmdk.find_directory_end(head))
    # Compressed data are written in the order of the disk.
    if last_compressed and end <= length:
        if image_format == "vmdk":
            # A grain has a checksum.
            run_tool(host, *qemu_io.dump_argv(name, image_format, last_compressed - 1, 1))
        elif image_format == "qcow2" and (at := qemu_img.find_entry(head, last_compressed - 1)):
            entry = qemu_io.parse_dump(run_tool(host, *qemu_io.dump_argv(raw, "raw", at, 8)))
            end = qemu_img.parse_compressed_end(head, entry)
    if end > length:
        raise SourceError(f"has only {length} of at least {end} bytes (copy it again)")


def _find_data_ends(host: Host, name: str, image_format: str) -> tuple[int, int]:
    """The map of an old disk has millions of lines."""
    pid, fd = host.start_streaming(*ending_with_us(), *qemu_img.map_argv(name, image_format))
    with open(fd, encoding="utf-8", errors="replace") as lines:
        try:
            ends = host.call_with_timeout(lambda: qemu_img.parse_data_ends(lines), what="qemu-img", timeout=TIMEOUT_S)
        except BaseException:
            host.end(pid)
            raise
    if host.wait(pid, timeout=TIMEOUT_S) != 0:
        raise SourceError("the tables of the image cannot be read (copy it again)")
    return ends


def _refuse_dependent_qcow2(head: bytes) -> None:
    if not head.startswith(qemu_img.MAGIC):
        raise SourceError("is not a qcow2 image")
    if any(head[8:16]):
        remedy = "delete its snapshots, or make a full clone"
        raise SourceError(f"points outside of itself, to the backing file {qemu_img.parse_header(head)} ({remedy})")
    if data_file := qemu_img.parse_extension(head, qemu_img.DATA_FILE):
        raise SourceError(f"points outside of itself, to the data file {data_file} (expected an image in one file)")
    if any(head[32:36]):
        raise SourceError("is encrypted (expected an image that needs no key)")


def examine(host: Host, pieces: Sequence[Piece], size: int) -> DiskContent:
    """Return what a disk can boot, from a few of its sectors. Raises SourceError if it is cut off; CommandError."""

    @functools.cache
    def read_block(start: int) -> bytes:
        block = bytearray(BLOCK)
        for piece in pieces:
            first = max(start, piece.start)
            end = min(start + BLOCK, piece.start + piece.size)
            if first < end:
                name = qemu_block.format_name(piece.options)
                argv = qemu_io.dump_argv(name, piece.options["driver"], first - piece.start, end - first)
                data = qemu_io.parse_dump(run_tool(host, *argv))
                if len(data) != end - first:
                    raise CommandError(argv[:1], f"has read {len(data)} of {end - first} bytes at {first}")
                block[first - start : end - start] = data
        return bytes(block)

    def read(offset: int, count: int) -> bytes:
        skipped = offset % BLOCK
        return b"".join(map(read_block, range(offset - skipped, offset + count, BLOCK)))[skipped : skipped + count]

    content = boot_sectors.examine(read)
    if content.end > size:
        sizes = f"it has {format_bytes(size)}, and its last partition ends at {format_bytes(content.end)}"
        raise SourceError(f"is truncated: {sizes} (fetch or copy it again)")
    return content
