"""List the folders of a FAT file system (Microsoft's FAT specification). Any bytes give an answer, in few reads."""

from __future__ import annotations

import struct
from collections.abc import Callable

from kvmha.record import Record

Read = Callable[[int, int], bytes]
"""Returns as many bytes as are asked for, from an offset on."""

MOST_FOLDER = 1 << 15
"""Bytes of a folder that are read: a thousand entries."""

LONG_NAME = 0x0F
LABEL = 0x08
FOLDER = 0x10
DELETED = 0xE5


class Entry(Record):
    """A file or folder."""

    name: str
    cluster: int
    is_folder: bool


class FileSystem:
    """The file system at an offset of a disk."""

    def __init__(self, read: Read, start: int) -> None:
        """Raises ValueError if there is none."""
        head = read(start, 512)
        sector, per_cluster, reserved, tables, entries, total, _, per_table = struct.unpack_from("<HBHBHHBH", head, 11)
        large_total, large_table, _, self._root_cluster = struct.unpack_from("<IIII", head, 32)
        if sector not in (512, 1024, 2048, 4096) or not (per_cluster and reserved and tables in (1, 2)):
            raise ValueError("not FAT")
        self._read = read
        self._cluster_size = sector * per_cluster
        self._table = start + reserved * sector
        self._root = self._table + tables * (per_table or large_table) * sector
        self._data = self._root + -(-entries * 32 // sector) * sector
        self._clusters = (start + (total or large_total) * sector - self._data) // self._cluster_size
        self._bits = 32 if not per_table else 12 if self._clusters < 4085 else 16

    def list_folder(self, folder: Entry | None = None) -> dict[str, Entry]:
        """Return what is in a folder, or in the root, by names in small letters."""
        if folder is None and self._bits != 32:
            content = self._read(self._root, min(self._data - self._root, MOST_FOLDER))
        else:
            content = self._read_chain(folder.cluster if folder else self._root_cluster)
        entries = {}
        long_name = b""
        for raw in (content[at : at + 32] for at in range(0, len(content), 32)):
            if not raw[0]:
                break
            if raw[0] != DELETED and raw[11] == LONG_NAME:
                long_name = raw[1:11] + raw[14:26] + raw[28:32] + long_name
                continue
            if raw[0] not in (DELETED, ord(".")) and not raw[11] & LABEL:
                short = b".".join(filter(None, (raw[:8].rstrip(), raw[8:11].rstrip()))).decode("cp437")
                name = long_name.decode("utf-16-le", "replace").partition("\0")[0] or short
                cluster = int.from_bytes(raw[26:28] + (raw[20:22] if self._bits == 32 else b""), "little")
                entries[name.lower()] = Entry(name=name, cluster=cluster, is_folder=bool(raw[11] & FOLDER))
            long_name = b""
        return entries

    def _read_chain(self, cluster: int) -> bytes:
        content = b""
        while 2 <= cluster < self._clusters + 2 and len(content) < MOST_FOLDER:
            content += self._read(self._data + (cluster - 2) * self._cluster_size, min(self._cluster_size, MOST_FOLDER))
            offset, shift = divmod(cluster * self._bits, 8)
            entry = int.from_bytes(self._read(self._table + offset, 4), "little")
            cluster = (entry >> shift) & ((1 << min(self._bits, 28)) - 1)
        return content
