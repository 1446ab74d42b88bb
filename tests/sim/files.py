"""The files of a node, in memory. A folder that stands in the trees of several nodes is a shared file system."""

from __future__ import annotations

import copy
import errno
import os
import stat

GIB = 1 << 30

REWRITTEN = ("/run/kvmha/cold-start/", "/run/kvmha/drbd-fencing-wait/node/", "/run/kvmha/drbd-answers/")
"""A node that waits for quorum, a fencing or its peer writes these again and again. The world may rest meanwhile."""


def error(number, path):
    return OSError(number, os.strerror(number), path)


class Volume:
    """A file system: what its files have in common."""

    refusal = 0
    """The error that a guest meets in it: ENOSPC or EDQUOT where an image has to grow, or EIO for everything."""

    is_read_only = False
    """Files that are opened by a descriptor can still be written."""

    def __init__(self, number, size=500 * GIB):
        self.number = number
        self.size = size
        self.free = size
        self._inodes = 0

    def next_inode(self):
        self._inodes += 1
        return self._inodes


class Entry:
    """What a name leads to."""

    kind = 0
    mode = 0o644
    uid = 0
    gid = 0
    volume = None
    inode = 0
    changed_at = 0.0
    lock = None
    """The open files that hold its flock, each with whether it shares it."""
    size = 0


class Folder(Entry):
    kind = stat.S_IFDIR
    mode = 0o755

    def __init__(self, volume=None):
        self.entries = {}
        if volume:
            self.volume = volume
            self.inode = volume.next_inode()

    def get(self, name):
        return self.entries.get(name)

    def names(self):
        return sorted(self.entries)


class Link(Entry):
    kind = stat.S_IFLNK
    mode = 0o777

    def __init__(self, target):
        self.target = target


class File(Entry):
    """Its content is bytes, or a Disk."""

    kind = stat.S_IFREG

    def __init__(self, content=b""):
        self.content = content.encode() if isinstance(content, str) else content

    @property
    def size(self):
        return len(self.content) if isinstance(self.content, bytes) else self.content.size

    def read(self, offset, count):
        content = self.content
        return content[offset : offset + count] if isinstance(content, bytes) else content.read(offset, count)

    def write(self, offset, data):
        if isinstance(self.content, bytes):
            self.content = self.content[:offset].ljust(offset, b"\0") + data + self.content[offset + len(data) :]
        else:
            self.content.write(offset, data)


class Device(File):
    """A block device; its content is a Disk, or behaves like one."""

    kind = stat.S_IFBLK
    mode = 0o660

    def __init__(self, major, minor, content):
        super().__init__(content)
        self.major = major
        self.minor = minor

    def check_open(self, path, *, write):
        """Raise OSError if the device refuses to be opened."""


class Null(File):
    kind = stat.S_IFCHR

    def write(self, offset, data):
        pass


class Files:
    """A tree of files. Nothing in here is a step: played tools use it directly."""

    def __init__(self, node, volume):
        self.node = node
        self.world = node.world
        self.root = Folder(volume)
        self.on_change = None
        """Called with each path that changes."""

    def _walk(self, path, follow=True):
        """Return the folder of a path, its last name, its entry or None, and its real path. Raises OSError."""
        pending = path.split("/")[::-1]
        folders = [self.root]
        names = []
        links = 0
        while pending:
            name = pending.pop()
            if name in ("", "."):
                continue
            if name == "..":
                if names:
                    del folders[-1], names[-1]
                continue
            folder = folders[-1]
            if not isinstance(folder, Folder):
                raise error(errno.ENOENT if folder is None else errno.ENOTDIR, path)
            entry = folder.get(name)
            if isinstance(entry, Link) and (follow or pending):
                links += 1
                if links > 40:
                    raise error(errno.ELOOP, path)
                if entry.target.startswith("/"):
                    folders = [self.root]
                    names = []
                pending += entry.target.split("/")[::-1]
                continue
            folders.append(entry)
            names.append(name)
        return folders[-2] if names else None, names[-1] if names else "", folders[-1], "/" + "/".join(names)

    def get(self, path, follow=True):
        """Return what a path leads to. Raises OSError."""
        entry = self._walk(path, follow)[2] if path else None
        if entry is None:
            raise error(errno.ENOENT, path)
        return entry

    def find(self, path, follow=True):
        """Return what a path leads to, or None."""
        try:
            return self.get(path, follow)
        except OSError:
            return None

    def real_path(self, path):
        return self._walk(path)[3]

    def read(self, path):
        """Return the bytes of a file. Raises OSError."""
        entry = self.get(path)
        if isinstance(entry, Folder):
            raise error(errno.EISDIR, path)
        return entry.read(0, entry.size)

    def names(self, path):
        """Return the names in a folder. Raises OSError."""
        entry = self.get(path)
        if not isinstance(entry, Folder):
            raise error(errno.ENOTDIR, path)
        return entry.names()

    def add(self, path, entry):
        """Give an entry a name in a folder that exists, in the place of whatever has that name. Raises OSError."""
        folder, name, _old, _real = self._walk(path, follow=False)
        if entry.volume is None:
            entry.volume, entry.inode = folder.volume, folder.volume.next_inode()
            entry.changed_at = self.node.wall_clock()
        folder.entries[name] = entry
        self.note_change(path)
        return entry

    def put(self, path, content, mode=None):
        """Make a file of text, bytes or a Disk, or add an entry, with the folders above it; return the entry."""
        entry = content if isinstance(content, Entry) else File(content)
        if mode is not None:
            entry.mode = mode
        self.make_folders(os.path.dirname(path))
        return self.add(path, entry)

    def fill(self, path, is_full=True):
        """Have a folder be a file system of its own without a free block, or with room again."""
        top = self.get(path)
        volume = copy.copy(top.volume)
        volume.free = 0 if is_full else volume.size
        for entry in (top, *dict(self.walk(path)).values()):
            entry.volume = volume
        self.world.changed()

    def make_read_only(self, path):
        self.fill(path, False)
        self.get(path).volume.is_read_only = True

    def check_room(self, path, *, is_empty_file=False):
        """Raise OSError if a file or folder needs a block of a full file system, for itself or a folder above it."""
        above = os.path.dirname(path) or "/"
        folder = self.find(above)
        if folder is None:
            self.check_room(above)
        elif folder.volume.is_read_only:
            raise error(errno.EROFS, path)
        elif not folder.volume.free and not is_empty_file:
            raise error(errno.ENOSPC, path)

    def make_folders(self, path):
        return self.find(path or "/") or self.put(path.rstrip("/"), Folder())

    def remove(self, path):
        """Remove a name with all that is below it; one that is not there is fine."""
        if self.find(path, follow=False):
            folder, name, _entry, _real = self._walk(path, follow=False)
            del folder.entries[name]
            self.note_change(path)

    def rename(self, path, new):
        entry = self.get(path, follow=False)
        if entry.volume is not self.get(os.path.dirname(new) or "/").volume:
            raise error(errno.EXDEV, path)
        self.remove(path)
        self.add(new, entry)

    def tell_watches(self, path):
        if self.on_change:
            self.on_change(path)

    def note_change(self, path):
        self.tell_watches(path)
        # The notes of a timer wake neither the monitors nor the other timers.
        if self.world.is_in_background and path.startswith(("/run/kvmha", "/var/lib/kvmha/pools")):
            return
        if not is_scratch(path) and not f"{path}/".startswith(REWRITTEN):
            self.world.changed()

    def walk(self, path="/"):
        """Yield path and entry of all that is below a folder."""
        folder = self.find(path, follow=False)
        for name, entry in sorted(folder.entries.items()) if isinstance(folder, Folder) else ():
            below = f"{path.rstrip('/')}/{name}"
            yield below, entry
            if isinstance(entry, Folder):
                yield from self.walk(below)


def is_scratch(path):
    """Tell whether a path is one that no other command looks at, so that writing it is no step."""
    return path.startswith(("/tmp/", "/dev/shm/", "/dev/null", "/run/kvmha/cib-"))
