"""The files that a VMDK consists of (VMware's Virtual Disk Format 5.0).

QEMU would open whatever a descriptor names, so it gets none of a source: only the extents, one by one.
"""

from __future__ import annotations

import re

from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.record import Record
from kvmha.tools.vmware.vmdk_header import MAGIC as MAGIC
from kvmha.tools.vmware.vmdk_header import SECTOR
from kvmha.tools.vmware.vmx import decode_settings

FLAT = "FLAT"
SPARSE = "SPARSE"
ZERO = "ZERO"

NO_SNAPSHOT = "has snapshots, or is a linked clone (delete all snapshots in VMware, or make a full clone)"

REFUSED = {
    "VMFSSPARSE": NO_SNAPSHOT,
    "SESPARSE": NO_SNAPSHOT,
    **dict.fromkeys(("VMFSRDM", "VMFSRAW"), "is a device of its host (clone it to a virtual disk)"),
}


class Extent(Record):
    """A part of a disk; sizes are bytes."""

    kind: str
    size: int
    name: str = ""
    offset: int = 0


def parse_sparse_header(head: bytes) -> int:
    """Return the size of the disk in a sparse extent, from its first MiB. Raises SourceError."""
    capacity, _grain, start, size = (int.from_bytes(head[at : at + 8], "little") * SECTOR for at in (12, 20, 28, 36))
    # Without a capacity QEMU takes the file for a descriptor.
    if head[:4] != MAGIC or len(head) < SECTOR or not capacity:
        raise SourceError("is not a sparse VMDK with its own data")
    if start:
        _refuse_dependence(head[start : start + size].partition(b"\0")[0].decode("latin-1"))
    return capacity


def find_directory_end(head: bytes) -> int:
    """Return where the grain directory of a sparse extent ends; 0 if only its footer tells, which QEMU checks."""
    capacity, grain, start = (int.from_bytes(head[at : at + 8], "little") for at in (12, 20, 56))
    per_table = grain * int.from_bytes(head[44:48], "little")
    return start * SECTOR + 4 * -(-capacity // per_table) if per_table and head[56:64] != b"\xff" * 8 else 0


def parse_descriptor(content: bytes) -> tuple[Extent, ...]:
    """Return the extents that a descriptor names. Raises SourceError."""
    text = decode_settings(content)
    extents = []
    _refuse_dependence(text)
    for line in map(str.strip, text.split("\n")):
        if not re.match(r"(RW|RDONLY|NOACCESS)\s", line):
            continue
        match = re.fullmatch(r'\w+\s+([0-9]{1,13})\s+([A-Z]+)(?:\s+"([^"]+)"(?:\s+([0-9]{1,13}))?)?', line)
        kind = "" if match is None else FLAT if match[2] == "VMFS" else match[2]
        if kind in REFUSED:
            raise SourceError(REFUSED[kind])
        if match is None or kind not in (FLAT, SPARSE, ZERO) or (kind != ZERO and not match[3]):
            raise SourceError(f"unknown extent: {line[:120]} (expected one that is FLAT, VMFS, SPARSE or ZERO)")
        size = int(match[1]) * SECTOR
        offset = int(match[4] or 0) * SECTOR
        extents.append(Extent(kind=kind, size=size, name=match[3] or "", offset=offset))
    if not sum(extent.size for extent in extents):
        raise SourceError("is not a VMDK (expected a descriptor with extents, or a sparse disk)")
    return tuple(extents)


def format_descriptor(name: str, size: int) -> str:
    """Return a descriptor of one sparse extent: QEMU opens those of a split disk in no other way."""
    settings = 'version=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType="twoGbMaxExtentSparse"'
    return f'# Disk DescriptorFile\n{settings}\nRW {size // SECTOR} SPARSE "{name}"\n'


def _refuse_dependence(descriptor: str) -> None:
    if re.search(r'^\s*(parentFileNameHint\s*=\s*"[^"]|parentCID\s*=\s*"?(?!ffffffff)\w)', descriptor, re.I | re.M):
        raise SourceError(NO_SNAPSHOT)
    if re.search(r"^\s*encryption\.", descriptor, re.I | re.M):
        raise SourceError("is encrypted by VMware (decrypt it there)")
