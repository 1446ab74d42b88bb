"""The records and marks of a replica in /var, which may be full, read-only or slow.

Invariant: what was written last is what is read, and an older text never replaces a newer one on the disk. A text goes
to a spare in /run first. One process at a time, the *saver*, takes it to /var, and removes the spare only if that is
still what it has saved. It goes on when its action has ended, so that no record reaches the disk later than if the
action had waited. If /var takes no new file, the saver writes over the old one in place, where it outlasts a reboot,
and the monitor tries again. A file that cannot be read is never taken for an empty one.
"""

from __future__ import annotations

import errno

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host

SPARES = "/run/kvmha/drbd-spare"
"""The path of the file itself follows."""

LOCKS = "/run/kvmha/drbd-locks"

WAIT_S = 3.0
"""Seconds that a change waits for the disk; a monitor has twenty."""


def exists(host: Host, path: str) -> bool:
    """Tell whether there is such a file, or may be."""
    return host.may_exist(SPARES + path) or host.may_exist(path)


def read(host: Host, path: str) -> str:
    """Return a file's text; empty if there is none. Raises OSError."""
    for candidate in (SPARES + path, path):
        try:
            return host.read(candidate)
        except (FileNotFoundError, NotADirectoryError):
            continue
        except OSError as error:
            # Only the error of opening names the file.
            error.filename = candidate
            raise
    return ""


def describe_error(error: OSError) -> str:
    """Return the reason for people why a record is not known."""
    hint = " (with SELinux, see kvmha host check)" if isinstance(error, PermissionError) else ""
    return f"cannot read {error.filename}: {error.strerror}{hint}"


def write(host: Host, path: str, text: str) -> None:
    """Replace a file's text, and wait some seconds for the disk. Raises OSError if it can be kept nowhere."""
    lock = _lock_spare(host, path)
    try:
        has_spare = _try_to_write(host, SPARES + path, text)
    finally:
        host.unlock(lock)
    if has_spare:
        save_spare(host, path, wait_s=WAIT_S)
    else:
        _change_on_disk(host, path, lambda: _write_without_spare(host, path, text), WAIT_S)


def remove(host: Host, path: str) -> None:
    """Remove a file. Raises OSError."""
    if exists(host, path):
        _change_on_disk(host, path, lambda: _remove_existing(host, path), WAIT_S)
        _remove_existing(host, SPARES + path)


def save_spare(host: Host, path: str, *, wait_s: float = 0.0) -> None:
    """Have a spare moved to its place, if there is one, and wait that long for it."""
    if not host.exists(SPARES + path):
        return
    try:
        _change_on_disk(host, path, lambda: _save(host, path), wait_s)
    except OSError:
        pass


def _change_on_disk(host: Host, path: str, change: Callable[[], None], wait_s: float) -> None:
    """Make a change as the file's saver. Raises OSError, also if it is not done in time."""
    deadline = host.now() + wait_s
    try:
        lock = host.lock(_lock_path(path, "saver"), timeout=wait_s)
    except OSError:
        # /run cannot be written.
        lock = None
    else:
        if lock is None:
            raise TimeoutError(errno.ETIMEDOUT, "its disk still writes an earlier change", path)
    try:
        host.call_in_child(change, what=path, timeout=max(deadline - host.now(), 0.0), lock=lock)
    finally:
        host.unlock(lock)


def _save(host: Host, path: str) -> None:
    """Save the spare, and each one that is written meanwhile. Raises OSError."""
    while host.exists(SPARES + path):
        text = host.read(SPARES + path)
        try:
            host.write(path, text, mode=0o600)
        except OSError:
            if host.read(path).rstrip("\n") != text.rstrip("\n"):
                host.overwrite(path, text)
            raise
        lock = _lock_spare(host, path)
        try:
            if host.read(SPARES + path) == text:
                host.remove(SPARES + path)
        finally:
            host.unlock(lock)


def _write_without_spare(host: Host, path: str, text: str) -> None:
    try:
        host.write(path, text, mode=0o600)
    except OSError:
        if not _try_to_overwrite(host, path, text):
            raise
    _remove_existing(host, SPARES + path)


def _lock_path(path: str, subject: str) -> str:
    return f"{LOCKS}/{'.'.join(path.split('/')[-2:])}.{subject}"


def _lock_spare(host: Host, path: str) -> int | None:
    try:
        return host.lock(_lock_path(path, "spare"), timeout=WAIT_S)
    except OSError:
        return None


def _try_to_write(host: Host, path: str, text: str) -> bool:
    try:
        host.write(path, text, mode=0o600)
    except OSError:
        return _try_to_overwrite(host, path, text)
    return True


def _try_to_overwrite(host: Host, path: str, text: str) -> bool:
    try:
        host.overwrite(path, text)
    except OSError:
        return False
    return True


def _remove_existing(host: Host, path: str) -> None:
    # A read-only file system also refuses to remove what it does not have.
    if host.exists(path):
        host.remove(path)
