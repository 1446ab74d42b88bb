"""The file system of a backup's pieces, in its mount namespace: FUSE is played at kvmha's program that serves it."""

from __future__ import annotations

import json
import os
from types import SimpleNamespace

from kvmha.actions.backup_store.disk_pieces import PROGRAM
from kvmha.policy.backups import byte_ranges
from tests.sim import programs
from tests.sim.disk import Disk
from tests.sim.files import File, Folder
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import images, nbd
from tests.sim.tools.sh import become

programs.library("pyfuse3", SimpleNamespace(__spec__="installed"))


class Piece(File):
    """A file that is read from a disk when its content is asked for."""

    size = 0

    def __init__(self, server, size, stamp, source, offset, zeros):
        self._server = server
        self.size = size
        self.stamp = stamp
        self._source = source
        self._offset = offset
        self._read = byte_ranges.subtract([(offset, size)], zeros)

    @property
    def content(self):
        server = self._server
        start = self._offset
        if not server.is_alive:
            raise Exit(3, "error: read: transport endpoint is not connected")
        try:
            if server.world.step(f"FUSE: read the piece at byte {start}"):
                raise images.ImageError("command failed: Input/output error")
            records = self._source().records.items()
        except (images.ImageError, OSError) as error:
            server.fds[1].write(f"error nbd_pread: read: {error}\n".encode())
            server.world.wait_until(lambda: not server.is_alive)
            return self.content
        _count(server, byte_ranges.count_bytes(self._read))
        return Disk(self.size, {at - start: record for at, record in records if byte_ranges.covers(self._read, at, 1)})


def _count(server, size):
    server.bytes_read += size
    if server.is_alive:
        server.fds[1].write(f"read {server.bytes_read}\n".encode())


def _open_source(process, source):
    """Return a function that returns the image of a source. Raises ImageError."""
    if source.startswith("nbd"):
        connection = nbd.Connection(process, source)
        return lambda: connection.image
    image = images.open_image(process, source, "raw", write=False, share=True)
    return lambda: image


def add_entry(folder, path, entry):
    *names, last = path.split("/")
    for name in names:
        folder = folder.entries.setdefault(name, Folder())
    folder.entries[last] = entry


@program("unshare")
def unshare(process):
    if process.argv[1:6] == ("--mount", "--propagation", "slave", "--", "restic"):
        process.own_mounts = {}
        return become(process, process.argv[5:])
    if os.path.basename(process.argv[-1]) != os.path.basename(PROGRAM):
        raise NotPlayed(f"a namespace for {process.argv}")
    order = json.loads(process.read_input())
    root = Folder()
    try:
        sources = [_open_source(process, source) for source in order["sources"]]
    except images.ImageError as error:
        raise Exit(1, f"nbd.Error: nbd_connect_uri: {error}") from None
    for path, size, stamp, source, offset in order["pieces"]:
        add_entry(root, path, Piece(process, size, stamp, sources[source], offset, map(tuple, order["zeros"][source])))
    for path, content, stamp in order["files"]:
        file = File(bytes.fromhex(content))
        file.stamp = stamp
        add_entry(root, path, file)
    process.own_mounts = {order["folder"]: root}
    # The files beside the disks are always read.
    process.bytes_read = sum(len(content) // 2 for _path, content, _stamp in order["files"])
    process.on_end.append(unmount)
    print("mounted")
    return process.world.wait_until(None)


def unmount(process):
    process.own_mounts.clear()


@program("nsenter")
def nsenter(process):
    _program, option, _dashes, *argv = process.argv
    path = option.removeprefix("--mount=")
    owner = process.node.processes.get(int(path.split("/")[2]))
    if owner is None:
        raise Exit(1, f"nsenter: cannot open {path}: No such file or directory")
    process.own_mounts = owner.own_mounts
    return become(process, argv)
