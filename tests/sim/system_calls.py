"""What the product asks of Python's own library, and not of its Host, is answered by the simulated node too.

Outside of a simulated process, and for Python's and kvmha's own files, each function stays the real one.
"""

from __future__ import annotations

import builtins
import contextlib
import errno
import fcntl
import functools
import getpass
import glob
import io
import os
import pathlib
import posix
import random
import select
import shutil
import signal
import sys
import tempfile
import threading
import time
from types import SimpleNamespace

from kvmha.host import system_log
from tests.sim import programs
from tests.sim.descriptors import OpenFile, PipeEnd, PipeReader, RawStream, write_as_step
from tests.sim.files import Device, File, Folder, Link, error
from tests.sim.processes import FIRST_FD, Killed, Thread

CHECKOUT = str(pathlib.Path(__file__).parents[2])

REAL_FOLDERS = (f"{CHECKOUT}/", *(f"{path}/" for path in sys.path if "python" in path))

current = SimpleNamespace(process=None)
_redirections = []


def _is_real(target):
    if isinstance(target, int):
        return 2 < target < FIRST_FD
    return f"{os.fsdecode(target)}/".startswith(REAL_FOLDERS)


def redirect(*places, by_path=False):
    """Have ``play(process, ...)`` called for these functions; ``by_path``: their first argument is a file."""

    def register(play):
        for owner, name in places:
            _redirections.append((owner, name, _choose(getattr(owner, name), play, by_path)))
        return play

    return register


def _choose(real, play, by_path):
    def call(*arguments, **options):
        process = current.process
        if process is None or (by_path and arguments and _is_real(arguments[0])):
            return real(*arguments, **options)
        if not process.is_alive:
            raise Killed
        if by_path and not isinstance(arguments[0], int):
            arguments = (os.fsdecode(arguments[0]), *arguments[1:])
        return play(process, *arguments, **options)

    return call


def on_files(*names):
    return redirect(*((os, name) for name in names), by_path=True)


def _list_kept_functions():
    """Return the redirections for the classes in which pathlib keeps functions of os: in Python 3.9, 3.10 and 3.13."""
    keepers = (getattr(pathlib, "_NormalAccessor", object), getattr(glob, "_StringGlobber", object))
    return [
        (keeper, name, staticmethod(new))
        for keeper in keepers
        for owner, name, new in _redirections
        if getattr(keeper, name, None) is getattr(owner, name)
    ]


@contextlib.contextmanager
def installed():
    """Redirect the functions and libraries meanwhile."""
    changes = [*_redirections, *_list_kept_functions(), *programs.REPLACED]
    before = [(owner, name, getattr(owner, name)) for owner, name, _new in changes]
    modules = {name: sys.modules.get(name) for name in programs.LIBRARIES}
    for owner, name, new in changes:
        setattr(owner, name, new)
    sys.modules.update(programs.LIBRARIES)
    try:
        yield
    finally:
        for owner, name, old in reversed(before):
            setattr(owner, name, old)
        for name, module in modules.items():
            sys.modules.pop(name) if module is None else sys.modules.update({name: module})


@contextlib.contextmanager
def outside():
    """Use the real machine meanwhile."""
    process, environment = current.process, os.environ
    current.process, os.environ = None, REAL_ENVIRONMENT
    try:
        yield
    finally:
        current.process, os.environ = process, environment


REAL_ENVIRONMENT = os.environ

# ---------------------------------------------------------------------- files


def _entry(process, target, follow=True):
    return process.fds[target].entry if isinstance(target, int) else process.node.files.get(target, follow)


@on_files("stat", "fstat")
def _stat(process, target, *, follow_symlinks=True):
    entry = _entry(process, target, follow_symlinks)
    is_device = isinstance(entry, Device)
    records = getattr(getattr(entry, "content", None), "records", None)
    return SimpleNamespace(
        st_mode=entry.kind | entry.mode, st_ino=entry.inode, st_dev=entry.volume.number, st_nlink=1,
        st_uid=entry.uid, st_gid=entry.gid, st_size=0 if is_device else entry.size,
        st_blocks=-(-entry.size // 512) if records is None else 8 * len(records),
        st_rdev=os.makedev(entry.major, entry.minor) if is_device else 0,
        st_mtime=entry.changed_at, st_mtime_ns=int(entry.changed_at * 1e9), st_ctime_ns=int(entry.changed_at * 1e9),
    )  # fmt: skip


on_files("lstat")(functools.partial(_stat, follow_symlinks=False))
on_files("listdir")(lambda process, path: process.node.files.names(path))
on_files("fsync", "posix_fadvise", "set_blocking", "utime")(lambda *_arguments, **_options: None)
on_files("isatty")(lambda _process, _fd: False)
on_files("close")(lambda process, fd: process.close(fd))
on_files("read")(lambda process, fd, count: process.fds[fd].read(count))
on_files("pread")(lambda process, fd, count, offset: process.fds[fd].entry.read(offset, count))
on_files("write")(lambda process, fd, data: write_as_step(process.world, process.fds[fd], data))
on_files("lseek")(lambda process, fd, offset, whence: process.fds[fd].seek(offset, whence))
on_files("chown")(lambda process, path, user, group: process.node.host.set_owner(path, user, group))
on_files("chmod")(lambda process, path, mode: setattr(_entry(process, path), "mode", mode))
on_files("rename", "replace")(lambda process, path, new: process.node.host.rename(path, os.fspath(new)))
redirect((os, "symlink"))(lambda process, target, path: process.node.files.add(os.fspath(path), Link(str(target))))


@on_files("statvfs", "fstatvfs")
@redirect((posix, "statvfs"), by_path=True)
def _statvfs(process, target):
    volume = _entry(process, target).volume
    blocks, free = volume.size // 4096, volume.free // 4096
    flags = os.ST_RDONLY if volume.is_read_only else 0
    return os.statvfs_result((4096, 4096, blocks, free, free, 1 << 20, 1 << 20, 1 << 20, flags, 255))


@on_files("access")
def _access(process, path, mode):
    entry = process.node.files.find(path)
    return entry is not None and not (mode & os.W_OK and entry.volume and entry.volume.is_read_only)


@on_files("readlink")
def _readlink(process, path):
    entry = _entry(process, path, follow=False)
    if not isinstance(entry, Link):
        raise error(errno.EINVAL, path)
    return entry.target


@on_files("mkdir")
def _mkdir(process, path, mode=0o777):
    if process.node.files.find(path, follow=False):
        raise error(errno.EEXIST, path)
    process.node.files.check_room(path)
    process.node.files.add(path, Folder()).mode = mode & 0o755


@on_files("rmdir")
def _rmdir(process, path):
    if process.node.files.names(path):
        raise error(errno.ENOTEMPTY, path)
    process.node.files.remove(path)


@on_files("unlink", "remove")
def _unlink(process, path):
    _entry(process, path, follow=False)
    process.node.host.remove(path)


@redirect((shutil, "rmtree"), by_path=True)
def _rmtree(process, path, ignore_errors=False, **_handlers):
    if not ignore_errors:
        _entry(process, path)
    process.node.files.remove(path)


@on_files("scandir")
def _scandir(process, path):
    def describe(name):
        kind = _entry(process, f"{path}/{name}", follow=False).kind
        return SimpleNamespace(
            name=name,
            path=os.path.join(path, name),
            is_dir=lambda **_how: kind == Folder.kind,
            is_symlink=lambda: kind == Link.kind,
        )

    class Listing(map):
        def __enter__(self):
            return self

        def __exit__(self, *_error):
            pass

    return Listing(describe, process.node.files.names(path))


@on_files("open")
def _open_descriptor(process, path, flags, mode=0o644):
    return process.keep(OpenFile(process.node, path, flags, mode))


@redirect((builtins, "open"), (io, "open"), by_path=True)
def _open(process, target, mode="r", buffering=-1, encoding=None, errors=None, newline=None, closefd=True, opener=None):
    creates = os.O_WRONLY | os.O_CREAT
    letters = {"r": os.O_RDONLY, "w": creates | os.O_TRUNC, "x": creates | os.O_EXCL, "a": creates | os.O_APPEND}
    flags = next(value for letter, value in letters.items() if letter in mode)
    flags = flags & ~os.O_ACCMODE | os.O_RDWR if "+" in mode else flags
    fd = target if isinstance(target, int) else (opener or os.open)(target, flags)
    stream = RawStream(process, fd, target, closefd)
    if buffering:
        stream = (io.BufferedRandom if "+" in mode else io.BufferedReader if "r" in mode else io.BufferedWriter)(stream)
    return stream if "b" in mode else io.TextIOWrapper(stream, encoding or "utf-8", errors, newline)


@redirect((os, "dup2"))
def _dup2(process, fd, other):
    process.close(other)
    return process.keep(process.fds[fd], other)


@redirect((os, "pipe"))
def _pipe(process):
    end = PipeEnd(process.world)
    return process.keep(PipeReader(end)), process.keep(end)


@redirect((fcntl, "flock"), by_path=True)
def _flock(process, fd, operation):
    if not process.world.wait_until(process.fds[fd].try_lock, 0 if operation & fcntl.LOCK_NB else None):
        raise error(errno.EAGAIN, None)


@redirect((select, "poll"))
class Poll:
    def __init__(self, process):
        self._process, self._fds = process, []

    def register(self, fd, _events=0):
        self._fds.append(fd)

    def unregister(self, fd):
        self._fds.remove(fd)

    def _ready(self):
        return [(fd, select.POLLIN) for fd in self._fds if self._process.fds[fd].is_readable()]

    def poll(self, milliseconds=None):
        # It waits for a millisecond at least, or a rest of time that is too short for the clock would never pass.
        self._process.world.wait_until(self._ready, milliseconds and max(milliseconds, 1) / 1000)
        return self._ready()


def _draft_path(process, suffix, prefix, folder):
    return f"{folder or '/tmp'}/{prefix or 'tmp'}{_draw(process, 4).hex()}{suffix or ''}"


@redirect((tempfile, "mkdtemp"))
def _mkdtemp(process, suffix=None, prefix=None, dir=None):
    path = _draft_path(process, suffix, prefix, dir)
    _mkdir(process, path, 0o700)
    return path


@redirect((tempfile, "TemporaryDirectory"))
class TemporaryFolder:
    def __init__(self, process, suffix=None, prefix=None, dir=None):
        self.name = _mkdtemp(process, suffix, prefix, dir)

    def cleanup(self, *_error):
        shutil.rmtree(self.name, ignore_errors=True)

    def __enter__(self):
        return self.name

    __exit__ = cleanup


@redirect((tempfile, "NamedTemporaryFile"), (tempfile, "TemporaryFile"))
@contextlib.contextmanager
def _temporary_file(process, mode="w+b", *, suffix=None, prefix=None, dir=None, **options):
    path = _draft_path(process, suffix, prefix, dir)
    process.node.files.add(path, File())
    try:
        with _open(process, path, mode, **options) as file:
            yield file
    finally:
        if process.is_alive:
            process.node.files.remove(path)


redirect((tempfile, "gettempdir"))(lambda _process: "/tmp")

# --------------------------------------------------- time, chance and identity


@redirect((os, "urandom"), (random, "_urandom"))
def _draw(process, count):
    return process.world.draw(process, count)


redirect((time, "time"))(lambda process: process.node.wall_clock())
redirect((time, "monotonic"))(lambda process: process.node.host.now())
redirect((time, "sleep"))(lambda process, seconds: process.world.sleep(seconds))
redirect((os, "getpid"), (posix, "getpid"))(lambda process: process.pid)
redirect((os, "getppid"), (posix, "getppid"))(lambda process: process.parent.pid if process.parent else 1)
redirect((os, "geteuid"), (posix, "geteuid"), (os, "getuid"))(lambda _process: 0)
redirect((getpass, "getuser"))(lambda _process: "root")
redirect((shutil, "get_terminal_size"))(lambda _process, *_fallback, **_named: os.terminal_size((120, 40)))
redirect((posix, "uname"), (os, "uname"))(
    lambda process: os.uname_result(("Linux", process.node.name, "6.1.0", "#1", "x86_64"))
)


@redirect((os, "_exit"), (posix, "_exit"))
def _exit(process, code):
    process.end(code)
    raise Killed


@redirect((signal, "signal"))
def _signal(process, number, handler):
    before = process.handlers.get(number, signal.SIG_DFL)
    process.handlers[number] = handler
    return before


@redirect((system_log, "write"))
def _log(process, identifier, text, *, priority=system_log.INFO, fields=None):
    process.node.log.append((process.node.wall_clock(), identifier, text, {"PRIORITY": priority, **(fields or {})}))


# -------------------------------------------------------------------- threads


@redirect((threading.Thread, "start"))
def _start_thread(process, thread):
    thread.simulated = Thread(process, thread.run)


@redirect((threading.Thread, "join"))
def _join_thread(process, thread, timeout=None):
    process.world.wait_until(lambda: thread.simulated.is_done, timeout)


redirect((threading.Thread, "is_alive"))(
    lambda _process, thread: hasattr(thread, "simulated") and not thread.simulated.is_done
)
redirect((threading.Event, "wait"))(
    lambda process, event, timeout=None: process.world.wait_until(event.is_set, timeout)
)


@redirect((threading, "Lock"))
class Lock:
    """It may outlive its process, in a module that the process has imported."""

    def __init__(self, _process):
        self._is_held = False

    def _at_fork_reinit(self):
        """Stay as it is: the simulated threads go on in a fork."""

    def acquire(self, blocking=True, timeout=-1):
        if self._is_held:
            limit = 0 if not blocking else None if timeout < 0 else timeout
            if not current.process.world.wait_until(lambda: not self._is_held, limit):
                return False
        self._is_held = True
        return True

    def release(self, *_error):
        self._is_held = False

    def locked(self):
        return self._is_held

    __enter__, __exit__ = acquire, release
