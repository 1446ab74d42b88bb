"""Disks that print "BOOT" and their name on the serial port, with BIOS or with UEFI; and disks that only look so."""

from __future__ import annotations

import struct
import subprocess
import uuid
import zlib

SECTOR = 512
MIB = 1 << 20
START = 2048

ESP = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b"
BIOS_BOOT = "21686148-6449-6e6f-744e-656564454649"
LINUX = "0fc63daf-8483-4772-8e79-3d69d8477de4"
FREEBSD_BOOT = "83bd6b9d-7f41-11dc-be0b-001560b84f0f"

FALLBACK = "EFI/BOOT/BOOTX64.EFI"

WINDOWS_CODE = bytes.fromhex("33c08ed0bc007c8ec08ed8be007cbf0006") + b"\xcd\x18Invalid partition table"
"""The beginning of what Windows writes to each disk that it initializes."""


def _print(name):
    """Return code that is the same in 16 and 64 bits, once dx has the port: mov al, out for each byte; then hlt."""
    return b"".join(bytes((0xB0, byte, 0xEE)) for byte in f"BOOT {name}\r\n".encode()) + b"\xfa\xf4\xeb\xfd"


def bios_code(name):
    return b"\xba\xf8\x03" + _print(name)


def efi_program(name):
    """Return a PE32+ image with one section."""
    header = b"MZ".ljust(60, b"\0") + struct.pack("<I4sHH12xHH", 64, b"PE\0\0", 0x8664, 1, 240, 0x22)
    header += struct.pack("<H2xI8xIIQII16xII4xH38xI128x", 0x20B, 512, 4096, 4096, 0, 4096, 512, 8192, 512, 10, 16)
    header += struct.pack("<8sIIII12xI", b".text", 512, 4096, 512, 512, 0x60000020)
    return header.ljust(512, b"\0") + (b"\x66\xba\xf8\x03" + _print(name)).ljust(512, b"\0")


def mbr(code=b"", *partitions):
    """Return a first sector; a partition is its flag, its type, and optionally start and size."""
    table = b"".join(struct.pack("<B3xB3xII", *(*each, START, START)[:4]) for each in partitions)
    return code.ljust(440, b"\0") + b"disk\0\0" + table.ljust(64, b"\0") + b"\x55\xaa"


def gpt(code, *kinds, size=8 * MIB, sectors=START):
    """Return the first sectors of a disk with partitions of these types, from START on."""
    last = size // SECTOR - 1
    table = b""
    for number, kind in enumerate(kinds):
        first = START + number * sectors
        table += struct.pack("<16s16sQQ80x", uuid.UUID(kind).bytes_le, uuid.uuid4().bytes, first, first + sectors - 1)
    table = table.ljust(128 * 128, b"\0")
    fields = (1, last, 34, last - 33, uuid.uuid4().bytes, 2, 128, 128, zlib.crc32(table))
    begin = struct.pack("<8sII", b"EFI PART", 0x10000, 92)
    rest = struct.pack("<4xQQQQ16sQIII", *fields)
    header = begin + struct.pack("<I", zlib.crc32(begin + bytes(4) + rest)) + rest
    return mbr(code, (0, 0xEE, 1, last)) + header.ljust(SECTOR, b"\0") + table


def write(path, head, size=8 * MIB):
    with open(path, "wb") as file:
        file.write(head)
        file.truncate(size)
    return path


def bios_disk(path, name):
    return write(path, mbr(bios_code(name), (0x80, 0x83)))


def data_disk(path, name=""):
    """With a name it has code too, as a data disk of Windows has; no partition is active."""
    return write(path, mbr(bios_code(name) if name else b"", (0, 0x07)))


def uefi_disk(path, name, *, files=(FALLBACK,), bits=12, code=b"", has_gpt=True):
    """Write a disk with an EFI system partition, in which each of these files is the program."""
    sectors = {12: 2, 16: 16, 32: 40}[bits] * START
    size = sectors * SECTOR + 6 * MIB
    write(path, gpt(code, ESP, size=size, sectors=sectors) if has_gpt else mbr(code, (0, 0xEF, START, sectors)), size)

    def run(*argv, given=b""):
        subprocess.run(list(map(str, argv)), input=given, check=True, capture_output=True, timeout=60)

    run("/usr/sbin/mkfs.vfat", "-F", bits, "-s", 1 + (bits == 12), "--offset", START, path, sectors // 2)
    folders = dict.fromkeys(file[:at] for file in files for at, sign in enumerate(file) if sign == "/")
    if folders:
        run("mmd", "-i", f"{path}@@1M", *(f"::{folder}" for folder in folders))
    for file in files:
        run("mcopy", "-i", f"{path}@@1M", "-", f"::{file}", given=efi_program(name))
    return path
