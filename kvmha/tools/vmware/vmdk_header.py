"""The files that the header of a VMDK names: all that an agent needs of this format."""

from __future__ import annotations

import re

SECTOR = 512
MAGIC = b"KDMV"


def list_files(head: bytes) -> tuple[list[str], str]:
    """Return the extents and the parent that QEMU opens with a VMDK, from its first MiB; nothing is refused."""
    is_sparse = head[:4] == MAGIC
    start = int.from_bytes(head[28:36], "little") * SECTOR if is_sparse else 0
    text = head[start:].partition(b"\0")[0].decode("utf-8", "surrogateescape")
    parent = re.search(r'parentFileNameHint\s*=\s*"([^"]+)"', text)
    # A sparse file with a capacity is its own extent, whatever name it had.
    is_whole = is_sparse and any(head[12:20])
    extents = [] if is_whole else re.findall(r'^\s*RW\s+[0-9]+\s+[A-Z]+\s+"([^"]+)"', text, re.M)
    return extents, parent[1] if parent else ""
