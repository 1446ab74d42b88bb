"""Disk images that the real qemu-img has made, whole and cut off, as kvmha image add and guest create examine them."""

from __future__ import annotations

import gzip
import hashlib
import shutil
import struct

import pytest

from kvmha.actions.images import formats
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.imports import boot_choice
from kvmha.policy.values.units import MIB

pytestmark = pytest.mark.skipif(not shutil.which("qemu-img"), reason="not installed: qemu-img")

SIZE = 8 * MIB

FORMATS = ("raw", "qcow2", "vmdk", "vdi", "vpc", "vhdx", "qed")


def write_disk(path, code=b"GRUB", kind=0x83):
    """Write a disk whose one partition reaches to its end, and is full of data."""
    entry = struct.pack("<B3xB3xII", 0, kind, 2048, SIZE // 512 - 2048)
    first = (code.ljust(446, b"\0") + entry).ljust(510, b"\0") + b"\x55\xaa"
    path.write_bytes(first.ljust(MIB, b"\0") + hashlib.shake_128(b"data").digest(SIZE - MIB))
    return path


def examine(path):
    return formats.read_disk_image(Host(), str(path), path.read_bytes()[: formats.HEAD_BYTES], "a.img")


@pytest.mark.parametrize("image_format", FORMATS)
def test_an_image_of_any_format_is_taken_whole_and_refused_when_it_is_cut_off(tmp_path, image_format):
    path = tmp_path / "a.img"
    Host().run("qemu-img", "convert", "-O", image_format, str(write_disk(tmp_path / "raw")), str(path), timeout=60)
    image = examine(path)
    assert (image.image_format, image.content.end, image.content.bios.rank) == (image_format, SIZE, boot_choice.CAN)
    whole = path.read_bytes()
    last = whole.rindex((tmp_path / "raw").read_bytes()[-512:])
    for size in (last - 4096, last - 3 * MIB):
        path.write_bytes(whole[:size])
        with pytest.raises(UserError, match=r"^a\.img"):
            examine(path)


def test_a_disk_that_only_uefi_can_boot_gets_uefi(tmp_path):
    content = examine(write_disk(tmp_path / "a.img", code=b"", kind=0xEF)).content
    assert boot_choice.choose_for_disk(content).value == boot_choice.UEFI
    content = examine(write_disk(tmp_path / "a.img", kind=0xEF)).content
    assert boot_choice.choose_for_disk(content).value == boot_choice.BIOS


def test_a_compressed_image_is_refused_with_the_command_that_takes_it(tmp_path):
    path = tmp_path / "a b.gz"
    path.write_bytes(gzip.compress(bytes(MIB)))
    with pytest.raises(UserError, match=r"is compressed .*kvmha image add '.*/a b\.gz'"):
        examine(path)
