"""NBD: a server's socket, qemu-nbd, and libnbd's binding, through which the product reads and writes disks."""

from __future__ import annotations

import signal
import stat
from types import SimpleNamespace
from urllib.parse import parse_qs, unquote, urlsplit

from tests.sim import programs
from tests.sim.disk import Disk
from tests.sim.files import Entry, File
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.system_calls import current
from tests.sim.tools.image_arguments import open_named, parse_options
from tests.sim.tools.images import CLUSTER, RESIZE, ImageError, list_clusters, open_image

ALLOCATION = "base:allocation"
BITMAP = "qemu:dirty-bitmap:"

LARGEST_DATA = 32 << 20
"""Bytes of a read or write; for other requests NBD has 32 bits."""


class Socket(Entry):
    """Where a server listens."""

    kind = stat.S_IFSOCK

    def __init__(self, server):
        self.server = server
        self.clients = []
        self.exports = {}
        """By name, an image or what behaves like one, and the bitmaps that it offers by their names."""
        self.has_lost_client = False


class Connection:
    """A client of one export. Its methods raise ImageError with libnbd's words."""

    def __init__(self, process, uri):
        address = urlsplit(uri)
        if address.scheme != "nbd+unix":
            raise NotPlayed(f"NBD at {uri}")
        self._name = unquote(address.path[1:])
        self._process = process
        self._socket = process.node.files.find(parse_qs(address.query)["socket"][0])
        if self._socket is None:
            raise ImageError("connect: No such file or directory")
        if not self._socket.server.is_alive:
            raise ImageError("connect: Connection refused")
        if self._name not in self._socket.exports:
            raise ImageError(f"handshake: server has no export named '{self._name}': No such file or directory")
        self._export = self._socket.exports[self._name]
        self.bitmaps = self._export[1]
        self._socket.clients.append(self)
        process.on_end.append(self.close)

    @property
    def image(self):
        if not self._socket.server.is_alive or self._socket.exports.get(self._name) is not self._export:
            raise ImageError("command failed: Transport endpoint is not connected")
        return self._export[0]

    def close(self, _process=None):
        if self in self._socket.clients:
            self._socket.clients.remove(self)
            self._socket.has_lost_client = True


class ServedImage:
    """The image of a server as a guest's QEMU has it. The locks are the server's."""

    backing = None

    def __init__(self, process, path):
        try:
            self._connection = Connection(process, f"nbd+unix:///?socket={path}")
        except ImageError as error:
            raise ImageError(f"Failed to connect to '{path}'{str(error).removeprefix('connect')}") from None
        image = self._connection.image
        self.path = path
        self.entry = image.entry
        self.size = image.size
        self.can_write = image.can_write
        self.records = image.records

    def write(self, offset, data):
        self._connection.image.write(offset, data)
        self.records = self._connection.image.records

    def lock(self):
        pass

    def close(self):
        self._connection.close()


def make_scratch(process, disk):
    """Return an image with the records of a disk, in a file without a name."""
    files = process.node.files
    path = f"/var/tmp/scratch-{process.pid}"
    files.put(path, File(Disk(disk.size, disk.records)))
    image = open_image(process, path, "raw")
    files.remove(path)
    return image


@program("qemu-nbd")
def qemu_nbd(process):
    flags = ("--read-only", "--persistent", "--snapshot")
    valued = ("--object", "--socket", "--cache", "--discard", "--shared")
    options, (name,) = parse_options(process.argv[1:], flags, valued)
    world = process.world
    files = process.node.files
    socket = Socket(process)
    try:
        image = open_named(
            process, name, "", write=not {"--read-only", "--snapshot"} & options.keys(), excludes=(RESIZE,)
        )
    except ImageError as error:
        raise Exit(1, f"qemu-nbd: Failed to blk_new_open '{name}': {error}") from None
    socket.exports[""] = (make_scratch(process, image) if "--snapshot" in options else image, {})
    files.add(options["--socket"], socket)
    signals = []
    process.handlers[signal.SIGTERM] = lambda number, _frame: signals.append(number)
    is_persistent = "--persistent" in options
    world.wait_until(lambda: signals or (not is_persistent and socket.has_lost_client and not socket.clients))
    image.close()
    files.remove(options["--socket"])


class Error(Exception):
    def __init__(self, string):
        super().__init__(string)
        self.string = string


def _check_count(count, largest=(1 << 32) - 1):
    if count > largest:
        raise ImageError("command failed: Invalid argument")


def _call(method):
    def call(self, *arguments):
        self._process.world.check_alive()
        try:
            return method(self, *arguments)
        except ImageError as error:
            raise Error(f"nbd_{method.__name__}: {error}") from None

    return call


class Handle:
    """libnbd's class NBD. Each write is a step, and takes a moment."""

    WRITE_S = 0.05

    def __init__(self):
        self._process = current.process
        self._contexts = []
        self._connection = None

    def add_meta_context(self, name):
        self._contexts.append(name)

    @_call
    def connect_uri(self, uri):
        self._connection = Connection(self._process, uri)
        self._size = self._connection.image.size

    def get_size(self):
        return self._size

    def can_meta_context(self, name):
        offered = (ALLOCATION, *(BITMAP + bitmap for bitmap in self._connection.bitmaps))
        return name in self._contexts and name in offered

    @_call
    def block_status(self, count, offset, add):
        _check_count(count)
        image = self._connection.image
        end = offset + count
        for name in filter(self.can_meta_context, self._contexts):
            if name == ALLOCATION:
                marked = image.data_clusters
                flags = (3, 0)
            else:
                marked = self._connection.bitmaps[name.removeprefix(BITMAP)].clusters
                flags = (0, 1)
            entries = []
            position = offset
            asked = list_clusters(offset, end)
            for cluster in sorted(cluster for cluster in marked if cluster in asked):
                start = max(cluster * CLUSTER, offset)
                stop = min((cluster + 1) * CLUSTER, end)
                entries += [start - position, flags[0]] * (start > position) + [stop - start, flags[1]]
                position = stop
            add(name, offset, entries + [end - position, flags[0]] * (end > position), None)

    @_call
    def pread(self, count, offset):
        _check_count(count, LARGEST_DATA)
        if offset + count > self._size:
            raise ImageError("request out of bounds: Invalid argument")
        return bytearray(self._connection.image.read(offset, count))

    def _begin_write(self, offset):
        image = self._connection.image
        world = self._process.world
        if not image.can_write:
            raise ImageError("server does not support write operations: Operation not permitted")
        if world.step(f"NBD: write {image.path} at {offset}"):
            raise ImageError("write: command failed: Input/output error")
        world.sleep(self.WRITE_S)
        world.changed()
        return self._connection.image

    @_call
    def pwrite(self, data, offset):
        _check_count(len(data), LARGEST_DATA)
        self._begin_write(offset).write(offset, data)

    @_call
    def zero(self, count, offset):
        _check_count(count)
        self._begin_write(offset).copy_from({}, offset, offset + count)

    @_call
    def flush(self):
        if self._process.world.step(f"NBD: flush {self._connection.image.path}"):
            raise ImageError("flush: command failed: Input/output error")

    @_call
    def shutdown(self):
        self._connection.close()


programs.library("nbd", SimpleNamespace(NBD=Handle, Error=Error, __file__="/usr/lib/nbd.py", __spec__=None))
