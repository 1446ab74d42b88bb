"""Tell from a disk's first sectors and its EFI system partitions whether BIOS or UEFI can boot it.

Invariant: CANNOT is said only of what is known not to boot. Code that is not known may.
"""

from __future__ import annotations

import struct
import uuid

from kvmha.policy.imports.boot_choice import CAN, CANNOT, MAY, SHOULD, Chance, DiskContent, EfiLoader
from kvmha.record import Record
from kvmha.tools.guest_images import fat
from kvmha.tools.guest_images.fat import Read

SECTOR = 512
CODE = 440
SIGNATURE = b"\x55\xaa"

# Types of partitions: two digits in an MBR, a GUID in a GPT.
PROTECTIVE = "ee"
ESP = ("ef", "c12a7328-f81f-11d2-ba4b-00a0c93ec93b")

FAT_TYPES = ("01", "04", "06", "0b", "0c", "0e", "ebd0a0a2-b9e5-4433-87c0-68b6b72699c7")
"""UEFI boots from any FAT."""

FOR_BIOS = ("21686148-6449-6e6f-744e-656564454649", "83bd6b9d-7f41-11dc-be0b-001560b84f0f")
"""The partitions with the rest of GRUB, and of FreeBSD's loader."""

SYSTEMS = {
    "FreeBSD": ("a5", "83bd6b9d", "516e7cb4", "516e7cb6"),
    "OpenBSD": ("a6", "824cc7a0"),
    "NetBSD": ("a9", "49f48d5a"),
    "Solaris": ("bf",),
}
"""By the beginning of a type. Linux uses their types for ZFS too, so these are not here."""

WHOLE_LOADERS = (b"GRUB", b"LILO")
"""Code that needs no active partition."""

CHAIN_WORDS = (b"Invalid partition table", b"Error loading operating", b"Multiple active", b"No active partition")
CHAIN_CODE = tuple(
    map(
        bytes.fromhex,
        ("33c08ed0bc007c8ec08ed8be007cbf0006", "33c08ed0bc007cfb5007501ffcbe1b7c", "fab800108ed0bc00b0b8"),
    )
)
"""Code that only starts the active partition. Windows (since Vista, and before) and parted write it to every disk."""

NO_SYSTEM = (b"not a bootable disk", b"Non-system disk\r\n")
"""What mkfs.fat and the BSDs' newfs_msdos have their sector print."""

LOADERS = (
    "shimx64.efi",
    "shim.efi",
    "grubx64.efi",
    "grub.efi",
    "bootmgfw.efi",
    "systemd-bootx64.efi",
    "refind_x64.efi",
    "loader.efi",
    "elilo.efi",
    "bootx64.efi",
)
"""Those of systems, in their own folders; the one that starts another comes first."""

MOST_LOOKED_AT = 16
"""Partitions of a disk, and folders of a partition."""


class _Partition(Record):
    number: int
    kind: str
    start: int
    size: int
    is_active: bool = False
    signature: bytes = b""


def examine(read: Read) -> DiskContent:
    """Return what a disk tells; beyond its end ``read`` returns zeros."""
    first = read(0, SECTOR)
    partitions = _parse_mbr(first)
    if any(each.kind == PROTECTIVE for each in partitions):
        hybrid = [each for each in partitions if each.kind != PROTECTIVE and each.is_active]
        partitions = [*_read_gpt(read), *hybrid] or partitions
    uefi, loader = _judge_for_uefi(read, partitions)
    kinds = {each.kind[:8] for each in partitions}
    return DiskContent(
        bios=_judge_for_bios(read, first, partitions),
        uefi=uefi,
        loader=loader,
        has_esp=any(each.kind in ESP for each in partitions),
        system=next((name for name, own in SYSTEMS.items() if kinds.intersection(own)), ""),
        end=SECTOR * max((each.start + each.size for each in partitions if each.kind != PROTECTIVE), default=0),
    )


def _parse_mbr(first: bytes) -> list[_Partition]:
    entries = list(struct.iter_unpack("<B3xB3xII", first[446:510]))
    if first[510:] != SIGNATURE or any(flag not in (0, 0x80) for flag, *_ in entries):
        return []
    return [
        _Partition(
            number=number,
            kind=f"{kind:02x}",
            start=start,
            size=size,
            is_active=bool(flag),
            signature=first[CODE : CODE + 4],
        )
        for number, (flag, kind, start, size) in enumerate(entries, 1)
        if kind and size
    ]


def _read_gpt(read: Read) -> list[_Partition]:
    header = read(SECTOR, SECTOR)
    at, count, size = struct.unpack_from("<QII", header, 72)
    if not header.startswith(b"EFI PART") or not 128 <= size <= SECTOR:
        return []
    table = read(at * SECTOR, min(count, 256) * size)
    partitions = []
    for number, offset in enumerate(range(0, len(table), size), 1):
        kind, own, first, last, flags = struct.unpack_from("<16s16sQQQ", table, offset)
        if any(kind) and last >= first > 0:
            partitions.append(
                _Partition(
                    number=number,
                    kind=str(uuid.UUID(bytes_le=kind)),
                    start=first,
                    size=last - first + 1,
                    is_active=bool(flags & 4),
                    signature=own,
                )
            )
    return partitions


def _has_code(sector: bytes) -> bool:
    return sector[510:] == SIGNATURE and any(sector[:CODE]) and not any(words in sector for words in NO_SYSTEM)


def _judge_for_bios(read: Read, first: bytes, partitions: list[_Partition]) -> Chance:
    if not _has_code(first):
        return Chance(rank=CANNOT, reason="no boot code in its first sector")
    if any(name in first for name in WHOLE_LOADERS) or any(each.kind in FOR_BIOS for each in partitions):
        return Chance(rank=CAN, reason="a boot loader")
    active = [each for each in partitions if each.is_active and each.kind != PROTECTIVE]
    is_chain = first.startswith(CHAIN_CODE) or any(words in first for words in CHAIN_WORDS)
    if active:
        if is_chain and not any(_has_code(read(each.start * SECTOR, SECTOR)) for each in active[:MOST_LOOKED_AT]):
            return Chance(rank=CANNOT, reason="no boot code in its active partition")
        return Chance(rank=CAN, reason="boot code and an active partition")
    if is_chain or partitions:
        return Chance(rank=CANNOT if is_chain else MAY, reason="boot code, but no active partition")
    if first[3:11] in (b"NTFS    ", b"EXFAT   ", b"MSDOS5.0"):
        return Chance(rank=MAY, reason="only the boot code that every file system of Windows has")
    return Chance(rank=SHOULD, reason="boot code")


def _judge_for_uefi(read: Read, partitions: list[_Partition]) -> tuple[Chance, EfiLoader | None]:
    places = [each for kinds in (ESP, FAT_TYPES, (PROTECTIVE,)) for each in partitions if each.kind in kinds]
    whole = _Partition(number=0, kind="", start=0, size=0)
    found = [_search_partition(read, each) for each in (*places[:MOST_LOOKED_AT], whole)]
    # The firmware's own path needs no variable.
    return max(found, key=lambda each: (each[0].rank, each[0].rank and each[1] is None))


def _search_partition(read: Read, partition: _Partition) -> tuple[Chance, EfiLoader | None]:
    is_esp = partition.kind in ESP
    nothing = Chance(
        rank=CANNOT, reason="no loader in its EFI system partition" if is_esp else "no EFI system partition"
    )
    try:
        files = fat.FileSystem(read, partition.start * SECTOR)
    except ValueError:
        is_unread = is_esp or partition.kind == PROTECTIVE
        return Chance(rank=MAY, reason="partitions for UEFI that kvmha cannot read") if is_unread else nothing, None
    root = files.list_folder()
    paths = []
    folders = files.list_folder(root["efi"]) if "efi" in root and root["efi"].is_folder else {}
    for name in sorted(folders, key=lambda name: name != "boot")[:MOST_LOOKED_AT]:
        path = f"\\EFI\\{folders[name].name}"
        inside = files.list_folder(folders[name]) if folders[name].is_folder else {}
        if name == "boot" and "bootx64.efi" in inside:
            return Chance(rank=CAN, reason=r"\EFI\BOOT\BOOTX64.EFI"), None
        if name == "microsoft" and "boot" in inside:
            path = f"{path}\\Boot"
            inside = files.list_folder(inside["boot"])
        paths += [(LOADERS.index(own), f"{path}\\{inside[own].name}") for own in LOADERS if own in inside]
    if paths and partition.number:
        loader = EfiLoader(
            path=min(paths)[1],
            number=partition.number,
            start=partition.start,
            size=partition.size,
            signature=partition.signature,
        )
        return Chance(rank=CAN, reason=loader.path), loader
    return Chance(rank=MAY, reason="only a script for UEFI's shell") if "startup.nsh" in root else nothing, None
