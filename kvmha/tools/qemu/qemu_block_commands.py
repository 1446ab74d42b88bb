"""The commands of qemu-img for a guest's disk with all its layers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.tools.qemu.qemu_img import PROGRAM

if TYPE_CHECKING:
    from kvmha.tools.qemu.qemu_block import BlockAccess


def info_argv(disk: BlockAccess) -> tuple[str, ...]:
    """Return the command that tells of a disk, also of one that a guest has open."""
    return (PROGRAM, "info", "-U", "--output=json", *disk.arguments())


def resize_argv(disk: BlockAccess, size: int) -> tuple[str, ...]:
    """Return the command that gives a disk that many bytes; it fails for fewer, and if a guest has the disk open."""
    return (PROGRAM, "resize", "-q", *disk.arguments(), str(size))


def parse_broken_bitmap(errors: str) -> str:
    """Return the bitmap for which QEMU refuses a change, as it was in use when another QEMU died; empty for none."""
    return errors.rpartition("' is inconsistent and cannot be used")[0].rpartition("Bitmap '")[2]


def remove_bitmap_argv(disk: BlockAccess, name: str) -> tuple[str, ...]:
    """Return the command that removes a bitmap; it fails if a guest has the disk open."""
    return (PROGRAM, "bitmap", "--remove", *disk.arguments(), "--", name)
