"""What a descriptor of a simulated process leads to: a file that is open, or an end of a pipe."""

from __future__ import annotations

import errno
import io
import os

from kvmha.remedy import remedies_of
from tests.sim.disk import Disk
from tests.sim.files import REWRITTEN, Device, File, Folder, error, is_scratch

BLOCK = 4096


class OpenFile:
    """An open file with its position; it may be open in several processes."""

    def __init__(self, node, path, flags, mode=0o644):
        self.node = node
        self.path = path
        self.flags = flags
        self.position = 0
        self.holders = 0
        files = node.files
        writes = flags & os.O_ACCMODE != os.O_RDONLY
        entry = files.find(path)
        if entry is not None and flags & os.O_CREAT and flags & os.O_EXCL:
            raise error(errno.EEXIST, path)
        if entry is None and flags & os.O_CREAT:
            entry = files.add(path, File())
            entry.mode = mode & 0o755
        self.entry = entry or files.get(path)
        if isinstance(self.entry, Device):
            self.entry.check_open(path, write=writes)
        elif isinstance(self.entry, Folder) and writes:
            raise error(errno.EISDIR, path)
        elif flags & os.O_TRUNC:
            self.entry.content = b""

    def is_readable(self):
        return True

    def read(self, count):
        if isinstance(self.entry, Folder):
            raise error(errno.EISDIR, self.path)
        data = self.entry.read(self.position, count)
        self.position += len(data)
        return data

    def write(self, data):
        if self.flags & os.O_APPEND:
            self.position = self.entry.size
        if not self.entry.volume.free and -(-self.entry.size // BLOCK) * BLOCK < self.position + len(data):
            raise error(errno.ENOSPC, self.path)
        self.entry.write(self.position, data)
        self.entry.changed_at = self.node.wall_clock()
        self.node.files.note_change(self.path)
        self.position += len(data)

    def seek(self, offset, whence):
        size = self.entry.size
        if whence in (os.SEEK_DATA, os.SEEK_HOLE):
            self.position = self._find_data_or_hole(offset, whence)
        else:
            self.position = offset + {os.SEEK_SET: 0, os.SEEK_CUR: self.position, os.SEEK_END: size}[whence]
        return self.position

    def _find_data_or_hole(self, offset, whence, block=BLOCK):
        size = self.entry.size
        content = self.entry.content
        starts = range(0, size, block) if isinstance(content, bytes) else content.records
        filled = {start // block for start in starts}
        later = [number for number in filled if number >= offset // block]
        if offset >= size or (whence == os.SEEK_DATA and not later):
            raise error(errno.ENXIO, self.path)
        number = min(later) if whence == os.SEEK_DATA else offset // block
        while whence == os.SEEK_HOLE and number in filled:
            number += 1
        return min(max(number * block, offset), size)

    def try_lock(self, is_shared=False):
        """Take the file's flock, and tell whether it was free."""
        locks = self.entry.lock or ()
        others = [(file, shares) for file, shares in locks if file.holders and file is not self]
        if not all(is_shared and shares for _file, shares in others):
            return False
        if (self, is_shared) not in locks:
            self.entry.lock = (*others, (self, is_shared))
            self._note_lock()
        return True

    def closed(self):
        locks = self.entry.lock or ()
        if any(file is self for file, _shares in locks):
            self.entry.lock = tuple(lock for lock in locks if lock[0] is not self) or None
            self._note_lock()

    def _note_lock(self):
        """What recurs must not keep itself awake by its own locks."""
        if self.path.startswith(REWRITTEN):
            return
        world = self.node.world
        action = getattr(world.process, "action", None)
        if not world.is_in_background and not (action and action.interval_ms):
            world.changed()


class PipeEnd:
    """The end of a pipe that is written; ``PipeReader`` is the other. A pipe is never full."""

    def __init__(self, world):
        self.world = world
        self.data = bytearray()
        self.holders = 0
        self.is_streamed = False
        """Whether a PipeReader reads it; else it only collects."""
        self.is_broken = False
        """Whether its reader has gone. Only kvmha itself notices that, and the ssh that it prints through."""

    def write(self, data):
        self.data += data

    def text(self):
        return self.data.decode("utf-8", "replace")

    def closed(self):
        pass


class PipeReader:
    def __init__(self, end):
        self.end = end
        self.holders = 0

    def is_readable(self):
        return bool(self.end.data) or not self.end.holders

    def read(self, count):
        self.end.world.wait_until(self.is_readable)
        data = bytes(self.end.data[:count])
        del self.end.data[:count]
        return data

    def closed(self):
        self.end.is_broken = True


def input_of(world, text):
    """Return a standard input that has this text, and then ends."""
    end = PipeEnd(world)
    end.write(text.encode() if isinstance(text, str) else text)
    return PipeReader(end)


def write_as_step(world, opened, data):
    """Write as the product does: to a file that others look at, that is a step."""
    if isinstance(opened, OpenFile) and not is_scratch(opened.path) and world.step(f"write {opened.path}"):
        raise error(errno.ENOSPC, opened.path)
    opened.write(bytes(data))
    return len(data)


class RawStream(io.RawIOBase):
    """A descriptor as ``open`` wants it."""

    def __init__(self, process, fd, name, closes=True):
        self._process = process
        self._fd = fd
        self._opened = process.fds[fd]
        self.name = name
        self._closes = closes

    def readable(self):
        return True

    def writable(self):
        return True

    def isatty(self):
        return self._fd == 0 and self._process.has_terminal

    def seekable(self):
        return isinstance(self._opened, OpenFile)

    def fileno(self):
        return self._fd

    def seek(self, offset, whence=os.SEEK_SET):
        return self._opened.seek(offset, whence)

    def truncate(self, size=None):
        entry = self._opened.entry
        if isinstance(entry.content, bytes):
            entry.content = entry.content[:size].ljust(size, b"\0") if entry.content else Disk(size)
        else:
            entry.content.resize(size)
        return size

    def readinto(self, buffer):
        data = self._opened.read(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def write(self, data):
        # What a dead process had buffered is lost.
        return write_as_step(self._process.world, self._opened, data) if self._process.is_alive else len(data)

    def close(self):
        if not self.closed and self._closes and self._process.fds.get(self._fd) is self._opened:
            self._process.close(self._fd)
        super().close()


class TextOutput(io.TextIOBase):
    """sys.stdout or sys.stderr of a process, without a buffer."""

    encoding = "utf-8"

    def __init__(self, process, fd):
        self._process = process
        self._fd = fd

    def write(self, text):
        if self._fd in self._process.fds:
            if getattr(self._process.fds[self._fd], "is_broken", False) and self._process.argv[0] == "kvmha":
                raise error(errno.EPIPE, None)
            self._process.remedies[self._fd] += remedies_of(text)
            self._process.origin.all_remedies += remedies_of(text)
            self._process.fds[self._fd].write(text.encode("utf-8", "replace"))
        return len(text)

    def fileno(self):
        return self._fd

    def isatty(self):
        return False

    def reconfigure(self, **_settings):
        pass

    @property
    def buffer(self):
        return RawStream(self._process, self._fd, self._fd, closes=False)
