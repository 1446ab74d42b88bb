"""External metadata of DRBD 8.4 with a chosen bitmap, and the format of dump-md and restore-md (drbdmeta(8)).

restore-md of drbd-utils 8.9.0 to 9.36.1 writes only the first 32 MiB of a bitmap, which is 1 TiB of a disk, and reports
success. So it only gets the size, the bitmap is written in its place, and dump-md reads that back.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.byte_ranges import Ranges

BITMAP_RATIO = 32_768
"""Bytes of a disk for each byte of a peer's bitmap: a bit for 4 KiB."""

WORD = 8 * BITMAP_RATIO
"""Bytes of the disk for each word of the bitmap."""

BITMAP_OFFSET = 36 * 1024
"""It follows the superblock, and an activity log of the size that HEAD names."""

MOST_PARTS = 25_000
"""Neighbours are joined, so that the dump is shorter than a command's output may be."""

SET = "0xFFFFFFFFFFFFFFFF"

# As create-md leaves them, but for the size. The generation 4 is that of new metadata.
HEAD = """\
version "v08";
uuid {{ 0x0000000000000004; 0x0000000000000000; 0x0000000000000000; 0x0000000000000000; flags 0x00000000; }}
la-size-sect {sectors};
bm-byte-per-bit 4096;
device-uuid 0x0000000000000000;
la-peer-max-bio-size 0;
al-stripes 1;
al-stripe-size-4k 8;
bm {{ }}
"""


def format_dump(size: int) -> str:
    """Return the metadata of a replica without data. Without a size, DRBD would mark all of it."""
    return HEAD.format(sectors=size // 512)


def format_bits(size: int, parts: Iterable[tuple[int, int]]) -> str:
    """Return the input of ``mark_argv`` that marks at least these parts of a disk."""
    # A line of the dump has four words.
    lines = byte_ranges.merge(byte_ranges.widen(parts, 4 * WORD), gap=size // MOST_PARTS)
    return "".join(
        f"write -q -P 255 {BITMAP_OFFSET + start // BITMAP_RATIO} {length // BITMAP_RATIO}\n" for start, length in lines
    )


def parse_bits(dump: str) -> Ranges:
    """Return the parts of a disk that whole words of a dump's bitmap mark."""
    bitmap = re.sub("#.*", "", dump).partition("bm {")[2]
    marked = []
    start = 0
    for count, word in re.findall(r"(?:(\d+) times )?(0x\w+);", bitmap):
        length = int(count or 1) * WORD
        if word == SET:
            marked.append((start, length))
        start += length
    return byte_ranges.merge(marked)


def restore_argv(minor: int, device: str) -> tuple[str, ...]:
    """Return the command that writes a dump, whose file follows. drbdmeta refuses a replica that is attached."""
    return _drbdmeta_argv(minor, device, "restore-md")


def mark_argv(device: str) -> tuple[str, ...]:
    """Return the command that sets bits of the bitmap."""
    return ("qemu-io", "-f", "raw", device)


def dump_argv(minor: int, device: str) -> tuple[str, ...]:
    """Return the command that prints the metadata."""
    return _drbdmeta_argv(minor, device, "dump-md")


def set_generation_argv(minor: int, device: str, current: str) -> tuple[str, ...]:
    """Return the command that changes only the current generation."""
    return _drbdmeta_argv(minor, device, "set-gi", current)


def _drbdmeta_argv(minor: int, device: str, *words: str) -> tuple[str, ...]:
    return ("drbdmeta", "--force", str(minor), "v08", device, "flex-external", *words)
