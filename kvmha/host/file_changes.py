"""The methods of Host that change and lock files, also in a child that may outlast a slow disk."""

from __future__ import annotations

import errno
import posix

from kvmha.host import NOTE_LIMIT_S

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host


def write(host: Host, path: str, text: str | bytes, mode: int = 0o644) -> None:
    """Replace a file as a whole and durably, its folder made if need be: readers see the old text or the new."""
    parent = _parent_of(path)
    _make_folder(parent)
    draft = f"{path}.{posix.getpid()}.new"
    # What has that name already is not written through: it may be another user's link.
    host.remove(draft)
    fd = posix.open(draft, posix.O_WRONLY | posix.O_CREAT | posix.O_EXCL | posix.O_CLOEXEC, mode)
    try:
        try:
            rest = text.encode() if isinstance(text, str) else text
            while rest:
                rest = rest[posix.write(fd, rest) :]
            posix.fsync(fd)
        finally:
            posix.close(fd)
        posix.rename(draft, path)
    except BaseException:
        posix.unlink(draft)
        raise
    # The name is in the folder, which the power may otherwise take away after the text has reached the disk.
    folder = posix.open(parent, posix.O_RDONLY | posix.O_DIRECTORY | posix.O_CLOEXEC)
    try:
        posix.fsync(folder)
    finally:
        posix.close(folder)


def write_note(host: Host, path: str, text: str, mode: int = 0o644) -> None:
    """Do as ``write`` does, with a file for which no guest may wait. Raises OSError, also if the disk is slow."""
    host.call_in_child(lambda: host.write(path, text, mode), what=path)


def overwrite(_host: Host, path: str, text: str) -> None:
    """Write a few lines durably over a file that is there, which most file systems allow when they are full.

    Empty lines take the place of a longer rest. Raises OSError.
    """
    fd = posix.open(path, posix.O_WRONLY | posix.O_NOFOLLOW | posix.O_CLOEXEC)
    try:
        rest = text.encode().ljust(posix.fstat(fd).st_size, b"\n")
        while rest:
            rest = rest[posix.write(fd, rest) :]
        posix.fsync(fd)
    finally:
        posix.close(fd)


def rewrite(host: Host, path: str, text: str) -> None:
    """Replace the text of a file that is there, as ``write`` does, and keep its mode and what links to it."""
    import os

    real = os.path.realpath(path)
    host.write(real, text, mode=posix.stat(real).st_mode & 0o777)


def remove(host: Host, path: str) -> None:
    """Remove a file; one that is not there is fine."""
    try:
        posix.unlink(path)
    except FileNotFoundError:
        pass
    except OSError as error:
        # A read-only file system refuses before it looks.
        if error.errno != errno.EROFS or host.exists(path):
            raise


def rename(_host: Host, path: str, new: str) -> None:
    """Give a file another name in the same file system, in the place of whatever has that name. Raises OSError."""
    posix.rename(path, new)


def set_owner(_host: Host, path: str, user: int, group: int) -> None:
    """Give a file to a user and a group. Raises OSError."""
    posix.chown(path, user, group)


def make_private_folder(host: Host, path: str) -> bool:
    """Make a folder that only this user can enter, and tell whether there is one now that can be written."""
    try:
        _make_folder(_parent_of(path))
        if not host.exists(path):
            posix.mkdir(path, 0o700)
        return host.mode_and_owner(path) == (0o700, posix.geteuid()) and posix.access(path, posix.W_OK)
    except OSError:
        return False


def call_in_child(
    host: Host, call: Callable[[], object], *, what: str, timeout: float = NOTE_LIMIT_S, lock: int | None = None
) -> None:
    """Make a call that changes files in a process of its own, which goes on if it takes longer than ``timeout``.

    A thread would not do: one that waits for a disk cannot be killed, and Pacemaker waits for the agent's last one.
    The child keeps ``lock`` until it ends, and nothing else that is open here. Raises the call's OSError, and
    TimeoutError.
    """
    until = host.now() + timeout
    pid = posix.fork()
    if not pid:
        code = errno.EIO
        try:
            _detach(lock)
            call()
            code = 0
        except OSError as error:
            code = error.errno or code
        finally:
            posix._exit(code)
    status = host.reap(pid, until)
    if status is None:
        raise TimeoutError(errno.ETIMEDOUT, f"its disk has not answered for {timeout:.0f} s", what)
    if code := posix.waitstatus_to_exitcode(status):
        code = code if code > 0 else errno.EINTR
        raise OSError(code, posix.strerror(code), what)


def lock(host: Host, path: str, *, timeout: float, is_shared: bool = False) -> int | None:
    """Take a lock that other processes respect, for ``unlock``; None if they held it for ``timeout`` seconds."""
    import fcntl
    import os

    os.makedirs(os.path.dirname(path), exist_ok=True)
    fd = posix.open(path, posix.O_RDWR | posix.O_CREAT | posix.O_CLOEXEC, 0o600)
    until = host.now() + timeout
    while True:
        try:
            fcntl.flock(fd, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
            return fd
        except BlockingIOError:
            if host.now() >= until:
                posix.close(fd)
                return None
            host.sleep(0.01)


def unlock(_host: Host, lock: int | None) -> None:
    """Let go of a lock; the end of the process does so as well."""
    if lock is not None:
        posix.close(lock)


def _parent_of(path: str) -> str:
    parent, slash, _ = path.rstrip("/").rpartition("/")
    return parent or slash or "."


def _make_folder(path: str) -> None:
    """Make a folder and those above it, unless it exists: os.makedirs, whose import would delay a floating IP."""
    if posix.access(path, posix.F_OK):
        return
    if _parent_of(path) != path:
        _make_folder(_parent_of(path))
    try:
        posix.mkdir(path)
    except FileExistsError:
        # Another process was faster.
        pass


def _detach(kept: int | None) -> None:
    """Have a forked child leave its parent's process group, and let go of the parent's pipes and other locks."""
    posix.setsid()
    null = posix.open("/dev/null", posix.O_RDWR)
    for fd in map(int, posix.listdir("/proc/self/fd")):
        if fd not in (null, kept):
            posix.dup2(null, fd)
