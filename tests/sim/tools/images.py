"""Disk images as QEMU's block layer opens them: raw and qcow2, with backing files, bitmaps, snapshots and locks.

A write is on the storage at once; no cache is played, and only a guest meets a full file system.
"""

from __future__ import annotations

import os
import struct

from tests.sim.disk import SECTOR, Disk
from tests.sim.files import Device, File, Folder
from tests.sim.programs import NotPlayed

CLUSTER = 64 << 10

NFS_LEASE_S = 90.0

# QEMU's permissions, of which each is a lock on a byte of the file.
WRITE = "write"
RESIZE = "resize"

FROM_HEADER = "as the header names it"

_ZEROS = bytes(CLUSTER)


class ImageError(Exception):
    """What QEMU says if it cannot open or change an image."""


def split_records(data, offset=0):
    """Return the records of bytes that begin with a sector."""
    records = {}
    for cluster in range(0, len(data), CLUSTER):
        if not data.startswith(_ZEROS, cluster):
            for start in range(cluster, min(cluster + CLUSTER, len(data)), SECTOR):
                if not data.startswith(_ZEROS[:SECTOR], start) and (
                    record := data[start : start + SECTOR].rstrip(b"\0")
                ):
                    records[offset + start] = bytes(record)
    return records


def list_clusters(start, end):
    return range(start // CLUSTER, -(-end // CLUSTER))


class Qcow2:
    """The content of a qcow2 file. Who reads the file gets its header; what a guest sees is in ``disk``."""

    TABLE = 3 * CLUSTER

    def __init__(self, size, backing="", backing_format=""):
        self.disk = Disk(size)
        self.backing = backing
        self.backing_format = backing_format
        self.clusters = set()
        """The numbers of those that were written, and so hide the backing file."""
        self.bitmaps = {}
        """By name, the clusters that each marks; None while it is in use, which it stays if its QEMU dies."""
        self.snapshots = {}
        """By id, the name, size, records and clusters of each."""

    @property
    def records(self):
        return self.disk.records

    @property
    def size(self):
        return (5 + len(self.clusters)) * CLUSTER if self.clusters else self.TABLE + 8

    def read(self, offset, count):
        backing = self.backing.encode()
        kind = self.backing_format.encode()
        fields = (b"QFI\xfb", 3, 528 * bool(backing), len(backing), 16, self.disk.size, 0, 1, self.TABLE)
        header = struct.pack(">4sIQIIQIIQ", *fields).ljust(96, b"\0") + struct.pack(">IIQ", 4, 112, 0)
        header += struct.pack(">II", 0xE2792ACA, len(kind)) + kind if kind else b""
        header = header.ljust(528, b"\0") + backing
        if offset + count > self.TABLE and self.clusters:
            header = header.ljust(self.TABLE, b"\0") + struct.pack(">Q", 1 << 63 | 4 * CLUSTER)
        end = min(offset + count, self.size)
        return header[offset:end].ljust(end - offset, b"\0")

    def write(self, offset, data):
        raise NotPlayed("a write to the bytes of a qcow2 file")


class Bitmap:
    """The clusters that were written since some moment."""

    def __init__(self, clusters=(), *, is_persistent=False, is_recording=True):
        self.is_broken = clusters is None
        self.clusters = set(clusters or ())
        self.is_persistent = is_persistent
        self.is_recording = is_recording


class Lock:
    """What an open image does with its file, and what it lets nobody else do."""

    def __init__(self, process, needs, excludes, is_on_server):
        self.process = process
        self.needs = needs
        self.excludes = excludes
        self._is_on_server = is_on_server
        self._boot = process.node.boots
        self._lease_end = 0.0
        process.on_end.append(self._note_end)

    def _note_end(self, process):
        if self._is_on_server and not process.node.has_power:
            self._lease_end = process.world.clock + NFS_LEASE_S

    def end_lease(self):
        self._lease_end = 0.0

    @property
    def is_held(self):
        """A server keeps the lock of a dead node until the lease is over, or the node has booted."""
        node = self.process.node
        has_booted = node.is_up and node.boots != self._boot
        return self.process.is_alive or (node.world.clock < self._lease_end and not has_booted)


def take_lock(process, entry, path, needs, excludes):
    """Return a new lock of a file. Raises ImageError."""
    held = entry.image_locks = [lock for lock in getattr(entry, "image_locks", ()) if lock.is_held]
    conflicts = [f'"{name}"' for name in needs if any(name in lock.excludes for lock in held)]
    conflicts += [f'shared "{name}"' for name in excludes if any(name in lock.needs for lock in held)]
    if conflicts:
        raise ImageError(f"Failed to get {conflicts[0]} lock\nIs another process using the image [{path}]?")
    node = process.node
    servers = [node.files.get(point).volume for point, kind, *_ in node.mounts if kind.startswith("nfs")]
    held.append(Lock(process, needs, excludes, entry.volume in servers))
    return held[-1]


class Image:
    """An open image. Its methods raise ImageError."""

    def __init__(self, node, path, image_format, backing=FROM_HEADER):
        """``backing`` is None, or the arguments of the image below; without a format it is guessed."""
        self.node = node
        self.path = path
        self.process = None
        self.bitmaps = {}
        self._lock = None
        self.can_write = True
        self._needs = ()
        self._excludes = ()
        self._holds_bitmaps = False
        try:
            self.entry = node.files.get(path)
        except OSError as error:
            raise ImageError(f"Could not open '{path}': {error.strerror}") from None
        if isinstance(self.entry, Folder):
            raise ImageError(f"'file' driver requires '{path}' to be a regular file")
        is_qcow2 = isinstance(self.entry.content, Qcow2)
        self.format = image_format or ("qcow2" if is_qcow2 else "raw")
        if self.format not in ("raw", "qcow2"):
            raise NotPlayed(f"images of the format {self.format}")
        if self.format == "qcow2" and not is_qcow2:
            raise ImageError("Image is not in qcow2 format")
        self.qcow2 = self.entry.content if self.format == "qcow2" else None
        self.backing = None
        if backing == FROM_HEADER:
            backing = self.backing_path and (self.backing_path, self.qcow2.backing_format)
        try:
            self.backing = Image(node, *backing) if backing else None
        except ImageError as error:
            raise ImageError(f"Could not open backing file: {error}") from None

    @property
    def backing_path(self):
        named = self.qcow2.backing if self.qcow2 else ""
        return named and os.path.join(os.path.dirname(self.path), named)

    @property
    def is_device(self):
        return isinstance(self.entry, Device)

    @property
    def _disk(self):
        content = self.qcow2.disk if self.qcow2 else self.entry.content
        return Disk(len(content), split_records(content)) if isinstance(content, bytes) else content

    @property
    def size(self):
        return -(-self._disk.size // SECTOR) * SECTOR

    @property
    def records(self):
        """What a guest sees; a caller that keeps them makes a copy."""
        if self.backing is None:
            return self._disk.records
        below = self.backing.records.items()
        own = self.qcow2.clusters
        return {at: record for at, record in below if at // CLUSTER not in own and at < self.size} | self._disk.records

    @property
    def data_clusters(self):
        """The numbers of the clusters that are not known to be zeros."""
        if self.is_device:
            return set(list_clusters(0, self.size))
        # qemu-img allocates the first block of a raw file.
        own = self.qcow2.clusters if self.qcow2 else {0, *(at // CLUSTER for at in self.records)}
        return own | (self.backing.data_clusters if self.backing else set())

    @property
    def allocation(self):
        """The bytes that the image takes on its storage."""
        return self.size if self.is_device else self.qcow2.size if self.qcow2 else 4096 * max(len(self.records), 1)

    # ------------------------------------------------------------------- locks

    def _attach(self, process, write, needs, excludes):
        if self.is_device:
            try:
                self.entry.check_open(self.path, write=write)
            except OSError as error:
                raise ImageError(f"Could not open '{self.path}': {error.strerror}") from None
        if self.qcow2:
            needs = (WRITE, RESIZE) if write else ()
            excludes = (WRITE, RESIZE)
        self.process = process
        self.can_write = write
        self._needs = needs
        self._excludes = excludes
        self._open_file = (self.node.files.real_path(self.path), os.O_RDWR if write else os.O_RDONLY)
        process.open_files.append(self._open_file)
        if self.backing:
            self.backing._attach(process, False, (), (WRITE, RESIZE))

    def lock(self):
        """Take the locks, and for writing the bitmaps that the file has."""
        if self._lock:
            return
        self._lock = take_lock(self.process, self.entry, self.path, self._needs, self._excludes)
        try:
            if self.backing:
                self.backing.lock()
        except ImageError:
            self.unlock()
            raise
        self._holds_bitmaps = bool(self.qcow2) and self.can_write
        for name, clusters in self.qcow2.bitmaps.items() if self._holds_bitmaps else ():
            self.bitmaps[name] = Bitmap(clusters, is_persistent=True)
            self.qcow2.bitmaps[name] = None

    def unlock(self):
        """Store the bitmaps in the file, and leave it to others."""
        if self._holds_bitmaps:
            for name, bitmap in list(self.bitmaps.items()):
                if bitmap.is_persistent:
                    self.qcow2.bitmaps[name] = None if bitmap.is_broken else bitmap.clusters
                    del self.bitmaps[name]
                    self._touch()
        if self._lock in getattr(self.entry, "image_locks", ()):
            self.entry.image_locks.remove(self._lock)
        self._lock = None
        self._holds_bitmaps = False
        if self.backing:
            self.backing.unlock()

    def close(self):
        """End in good order. A process that is killed does not, and its bitmaps stay in use."""
        self.unlock()
        if self.process and self._open_file in self.process.open_files:
            self.process.open_files.remove(self._open_file)
        self.process = None
        if self.backing:
            self.backing.close()

    # -------------------------------------------------------------------- data

    def _touch(self):
        self.entry.changed_at = self.node.wall_clock()

    def _begin_change(self):
        if not self.can_write:
            raise ImageError("Block node is read-only")
        if isinstance(self.entry.content, bytes):
            self.entry.content = self._disk
        self._touch()

    def read(self, offset, count):
        try:
            return (Disk(self.size, self.records) if self.backing else self._disk).read(offset, count)
        except OSError as error:
            raise ImageError(error.strerror) from None

    def write(self, offset, data):
        if len(data) > SECTOR and not offset % SECTOR and not len(data) % SECTOR:
            self.copy_from(split_records(data, offset), offset, offset + len(data))
        else:
            self._change(offset, offset + len(data), {offset: data})

    def copy_from(self, records, start=0, end=None):
        """Make a part of this image equal to that part of other records."""
        end = self.size if end is None else end
        old = self.records
        changed = sorted(at for at in {*old, *records} if start <= at < end and old.get(at) != records.get(at))
        self._change(start, end, {at: records.get(at, b"").ljust(SECTOR, b"\0") for at in changed})

    def _change(self, start, end, writes):
        if end > self.size:
            raise ImageError("Input/output error")
        self._begin_change()
        for bitmap in self.bitmaps.values():
            if bitmap.is_recording:
                bitmap.clusters.update(list_clusters(start, end))
        if self.qcow2:
            new = {cluster for at, data in writes.items() for cluster in list_clusters(at, at + len(data))}
            if self.backing:
                self._disk.records |= {at: record for at, record in self.records.items() if at // CLUSTER in new}
            self.qcow2.clusters |= new
        try:
            for at, data in writes.items():
                self._disk.write(at, data)
        except OSError as error:
            raise ImageError(error.strerror) from None

    def resize(self, size):
        if self.is_device:
            if size > self.size:
                raise ImageError("Cannot grow device files")
            return
        if self.qcow2 and size % SECTOR:
            raise ImageError("The new size must be a multiple of 512")
        for name, bitmap in self.bitmaps.items():
            if bitmap.is_broken:
                raise ImageError(f"Bitmap '{name}' is inconsistent and cannot be used")
        self._begin_change()
        self._disk.resize(size)

    # --------------------------------------------------- bitmaps and snapshots

    def add_bitmap(self, name, **kind):
        if name in self.bitmaps:
            raise ImageError(f"Bitmap already exists: {name}")
        self.bitmaps[name] = Bitmap(**kind)

    def find_bitmap(self, name):
        if name not in self.bitmaps:
            raise ImageError(f"Dirty bitmap '{name}' not found")
        return self.bitmaps[name]

    def remove_bitmap(self, name):
        if self.find_bitmap(name).is_persistent:
            self.qcow2.bitmaps.pop(name, None)
            self._touch()
        del self.bitmaps[name]

    def find_snapshot(self, name):
        """Return the id of the first snapshot with a name, or None."""
        snapshots = self.qcow2.snapshots if self.qcow2 else {}
        return next((number for number, snapshot in snapshots.items() if snapshot[0] == name), None)

    def create_snapshot(self, name):
        self._begin_change()
        own = self.qcow2
        own.snapshots[max(own.snapshots, default=0) + 1] = (name, self.size, dict(own.records), set(own.clusters))

    def remove_snapshot(self, number):
        self._begin_change()
        del self.qcow2.snapshots[number]

    def apply_snapshot(self, number):
        self._begin_change()
        _name, size, records, clusters = self.qcow2.snapshots[number]
        self.qcow2.disk = Disk(size, records)
        self.qcow2.clusters = set(clusters)


def open_image(
    process, path, image_format, *, write=True, share=False, backing=FROM_HEADER, needs=(), excludes=(WRITE,)
):
    """Return an image that a process has open; with ``share`` it is not locked. Raises ImageError.

    ``needs`` and ``excludes`` are the locks of a raw image, beside that for writing; by default a guest's.
    """
    image = Image(process.node, path, image_format, backing)
    try:
        image._attach(process, write, (WRITE,) * write + needs, excludes)
        if not share:
            image.lock()
    except ImageError:
        for layer in list_layers(image):
            if layer.process:
                layer.close()
        raise
    return image


def list_layers(image):
    """Return an image and those below it."""
    return [image, *list_layers(image.backing)] if image else []


def read_records(node, path, image_format):
    """Return what a guest would see in an image; None if it cannot be opened."""
    try:
        return dict(Image(node, path, image_format).records)
    except (ImageError, OSError):
        return None


def read_size(node, path, image_format):
    """Return the bytes that a guest would see in an image."""
    return Image(node, path, image_format).size


def create(node, path, image_format, size, backing=""):
    """Make an empty image, with the folders above it; return it open, and not locked."""
    below = Image(node, os.path.join(os.path.dirname(path), backing), "").format if backing else ""
    node.files.put(path, File(Qcow2(size, backing, below) if image_format == "qcow2" else Disk(size)), 0o600)
    return Image(node, path, image_format)
