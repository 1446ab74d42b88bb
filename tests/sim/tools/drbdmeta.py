"""drbdmeta of drbd-utils 9.22 on external metadata of DRBD 8.4, and writes to the bitmap in them."""

from __future__ import annotations

import re

from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools.drbd_metadata import BIT, WORD, Metadata

BITMAP_OFFSET = 36_864

BYTE = 8 * BIT
"""Bytes of the disk for a byte of the bitmap."""


@program("drbdmeta")
def drbdmeta(process):
    """Play what kvmha asks of it: a dump with only a size is restored, one is printed, and a generation is set."""
    _program, _force, minor, _version, path, _index, verb, *arguments = process.argv
    disk = process.node.files.get(path).content
    if disk.is_attached:
        raise Exit(20, f"Device '{minor}' is configured!")
    if disk.has_failed:
        raise Exit(10, "pread(5,...,4096,0) in v08_md_disk_to_cpu failed: Input/output error")
    if verb == "dump-md":
        return _format_bitmap(disk.drbd_metadata)
    if verb == "restore-md":
        disk.drbd_metadata = _parse_dump(process.node.host.read(*arguments))
    elif verb == "set-gi":
        disk.drbd_metadata.current = int(*arguments, 16)
    else:
        raise NotPlayed(process.argv)
    return process.world.changed()


def _parse_dump(text):
    if not re.search(r"bm \{\s*\}", text):
        raise NotPlayed("restore-md with a bitmap, of which it writes only the part for the first TiB")
    metadata = Metadata()
    metadata.size = int(re.search(r"la-size-sect (\d+);", text)[1]) * 512
    return metadata


def _format_bitmap(metadata):
    lines = []
    words = 0
    for start, end in metadata.bitmap.ranges:
        first, last = -(-start // WORD), (end if end < metadata.size else end + -end % WORD) // WORD
        runs = ((first - words, "0"), (last - first, "F"))
        lines += [f"    {count} times 0x{digit * 16};\n" for count, digit in runs if count > 0]
        words = max(first, last)
    return f"la-size-sect {metadata.size // 512};\nbm {{\n{''.join(lines)}}}\n"


def write_bitmap(process, path):
    """Play the commands of qemu-io that set whole bytes of the bitmap."""
    metadata = process.node.files.get(path).content.drbd_metadata
    for line in process.read_input().splitlines():
        command = re.fullmatch(r"write -q -P 255 (\d+) (\d+)", line)
        if command is None or int(command[1]) < BITMAP_OFFSET:
            raise NotPlayed(f"qemu-io on DRBD's metadata: {line}")
        start = (int(command[1]) - BITMAP_OFFSET) * BYTE
        metadata.bitmap.add(start, min(start + int(command[2]) * BYTE, metadata.size))
    process.world.changed()
