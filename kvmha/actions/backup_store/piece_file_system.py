#!/usr/bin/python3 -I
"""A read-only file system (FUSE) whose files are pieces of disks, with the time stamps that they are given.

It runs alone, without the package, and reads from its standard input where to mount what. To whoever started it, it
writes ``mounted``, then ``read BYTES``, the sum so far, whenever a file was read to its end, and ``error REASON``.
Parts of a disk that are known to be zeros are neither read nor counted.

Invariant: what cannot be read is never answered. Whoever reads it cannot finish, and so cannot take the rest for the
whole; the one who started both ends them.
"""

from __future__ import annotations

import bisect
import errno
import json
import os
import stat
import sys
from collections.abc import Callable
from typing import Any

import pyfuse3
import trio

FOREVER = 1e6
"""Seconds for which the kernel may keep names and attributes: nothing changes."""

NBD_REQUEST = 16 << 20
"""Bytes that a server of NBD gives at one time; QEMU's limit is 32 MiB."""


class Node:
    """A file, which is a part of a source, or a folder."""

    __slots__ = ("children", "offset", "read", "size", "stamp", "zeros")

    def __init__(self, size: int = 0, stamp: int = 10**9) -> None:
        self.size = size
        self.stamp = stamp
        self.offset = 0
        self.read: Callable[[int, int], bytes] | None = None
        """Gives that many bytes from an offset in the source; None for a folder."""
        self.zeros: list[list[int]] = []
        """Start and length of the source's parts that are zeros, sorted."""
        self.children: dict[bytes, int] | None = None

    def find_part(self, offset: int, size: int) -> tuple[int, bool]:
        """Return how many of these bytes of the source are of one kind, and whether they are known to be zeros."""
        place = bisect.bisect_left(self.zeros, [offset + 1])
        if place and offset < sum(self.zeros[place - 1]):
            return min(size, sum(self.zeros[place - 1]) - offset), True
        return (min(size, self.zeros[place][0] - offset) if place < len(self.zeros) else size), False


def open_source(source: str) -> Callable[[int, int], bytes]:
    """Return the function that reads from a file, a block device or an export of NBD."""
    if not source.startswith("nbd"):
        fd = os.open(source, os.O_RDONLY | os.O_CLOEXEC)
        return lambda size, offset: os.pread(fd, size, offset)
    import nbd

    handle = nbd.NBD()
    handle.connect_uri(source)

    def read(size: int, offset: int) -> bytes:
        try:
            return bytes(handle.pread(min(size, NBD_REQUEST), offset))
        except nbd.Error as error:
            raise OSError(errno.EIO, error.string) from None

    return read


def open_bytes(data: bytes) -> Callable[[int, int], bytes]:
    """Return the function that reads from these bytes."""
    return lambda size, offset: data[offset : offset + size]


class PieceFileSystem(pyfuse3.Operations):  # type: ignore[misc]
    """The nodes by their inode, which is their place in the list."""

    def __init__(self, order: dict[str, Any]) -> None:
        super().__init__()
        self._bytes_read = 0
        self._nodes = [Node(), Node()]
        self._nodes[pyfuse3.ROOT_INODE].children = {}
        sources = [open_source(source) for source in order["sources"]]
        for path, size, stamp, source, offset in order["pieces"]:
            node = self._add(path, size, stamp)
            node.offset = offset
            node.read = sources[source]
            node.zeros = order["zeros"][source]
        for path, content, stamp in order["files"]:
            data = bytes.fromhex(content)
            self._add(path, len(data), stamp).read = open_bytes(data)

    def _add(self, path: str, size: int, stamp: int) -> Node:
        *folders, name = path.encode().split(b"/")
        parent = self._nodes[pyfuse3.ROOT_INODE]
        for folder in folders:
            assert parent.children is not None
            if folder not in parent.children:
                parent.children[folder] = len(self._nodes)
                self._nodes.append(Node())
                self._nodes[-1].children = {}
            parent = self._nodes[parent.children[folder]]
        assert parent.children is not None
        parent.children[name] = len(self._nodes)
        self._nodes.append(Node(size, stamp))
        return self._nodes[-1]

    async def getattr(self, inode: int, ctx: Any = None) -> Any:
        """Return size and time stamp of a node."""
        node = self._nodes[inode]
        attributes = pyfuse3.EntryAttributes()
        attributes.st_ino = inode
        is_folder = node.children is not None
        attributes.st_mode = stat.S_IFDIR | 0o700 if is_folder else stat.S_IFREG | 0o400
        attributes.st_nlink = 2 if is_folder else 1
        attributes.st_size = node.size
        attributes.st_uid = attributes.st_gid = 0
        attributes.st_atime_ns = attributes.st_mtime_ns = attributes.st_ctime_ns = node.stamp
        attributes.entry_timeout = attributes.attr_timeout = FOREVER
        return attributes

    async def lookup(self, parent_inode: int, name: bytes, ctx: Any = None) -> Any:
        """Return the attributes of a name in a folder."""
        inode = (self._nodes[parent_inode].children or {}).get(name)
        if inode is None:
            raise pyfuse3.FUSEError(errno.ENOENT)
        return await self.getattr(inode)

    async def opendir(self, inode: int, ctx: Any) -> int:
        """Return the handle of a folder, which is its inode."""
        return inode

    async def readdir(self, fh: int, start_id: int, token: Any) -> None:
        """Give the names in a folder from a place on, with their attributes."""
        children = list((self._nodes[fh].children or {}).items())
        for place, (name, inode) in enumerate(children[start_id:], start_id + 1):
            if not pyfuse3.readdir_reply(token, name, await self.getattr(inode), place):
                break

    async def open(self, inode: int, flags: int, ctx: Any) -> Any:
        """Return the handle of a file; its data does not go through the kernel's cache, which guests need more."""
        return pyfuse3.FileInfo(fh=inode, direct_io=True)

    async def read(self, fh: int, off: int, size: int) -> bytes:
        """Return a part of a file, or never return."""
        node = self._nodes[fh]
        size = min(size, node.size - off)
        if size <= 0:
            # Whoever reads to the end is told so here, and so the sum is told before the last reader has ended.
            tell(f"read {self._bytes_read}")
            return b""
        assert node.read is not None
        data = b""
        try:
            while len(data) < size:
                offset = node.offset + off + len(data)
                length, is_zeros = node.find_part(offset, size - len(data))
                part = bytes(length) if is_zeros else node.read(length, offset)
                if not part:
                    raise OSError(errno.EIO, f"the data end at byte {offset}")
                data += part
                self._bytes_read += 0 if is_zeros else len(part)
        except OSError as error:
            tell(f"error {error.strerror}")
            await trio.sleep_forever()
        return data


def tell(line: str) -> None:
    """Write a line to whoever started this."""
    os.write(1, f"{line}\n".encode())


def main() -> None:
    """Mount what standard input says, and serve it until the process is ended."""
    order = json.load(sys.stdin)
    sys.path.append(order["nbd"])
    try:
        pyfuse3.init(PieceFileSystem(order), order["folder"], {*pyfuse3.default_options, "fsname=kvmha", "ro"})
    except (OSError, RuntimeError) as error:
        tell(f"error {error}")
        return
    tell("mounted")
    trio.run(pyfuse3.main)


if __name__ == "__main__":
    main()
