"""The records and marks of a replica in /var, which may be full, read-only or slow.

Invariant: what was written last is what is read, and an older text never replaces a newer one on the disk. A text goes
to a spare in /run first. One process at a time, the *saver*, takes it to /var, and removes the spare only if that is
still what it has saved. It goes on when its action has ended, so that no record reaches the disk later than if the
action had waited. If /var takes no new file, the saver writes over the old one in place, where it outlasts a reboot,
and the monitor tries again. A file that cannot be read is never taken for an empty one.

Reads can hang as well. So the saver leaves a *cache* of the file in /run, which readers take in its place.
"""

from __future__ import annotations

import errno

from kvmha.host import CommandTimeout

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from kvmha.host import Host

    T = TypeVar("T")

SPARES = "/run/kvmha/drbd-spare"
"""The path of the file itself follows."""

CACHE = "/run/kvmha/drbd-cache"
"""The same. Each entry is one of the next three words, a line break, and the file's text."""

PRESENT = "present"
ABSENT = "absent"
UNANSWERED = "unanswered"

LOCKS = "/run/kvmha/drbd-locks"

WAIT_S = 3.0
"""Seconds that a change waits for the disk; a monitor has twenty."""

REREAD_S = 0.5
"""Seconds that a disk has to confirm what is cached."""


def exists(host: Host, path: str) -> bool:
    """Tell whether there is such a file, or may be."""
    if host.may_exist(SPARES + path):
        return True
    state, _ = _read_cache(host, path)
    try:
        return state != ABSENT if state else _use_disk(host, path, lambda: host.may_exist(path))
    except TimeoutError:
        return True


def read(host: Host, path: str) -> str:
    """Return a file's text; empty if there is none. Raises OSError."""
    spare = _read_existing(host, SPARES + path)
    if spare is not None:
        return spare
    state, text = _read_cache(host, path)
    if state == UNANSWERED:
        raise TimeoutError(errno.ETIMEDOUT, "its disk does not answer", path)
    return text if state else _use_disk(host, path, lambda: _read_existing(host, path)) or ""


def load(host: Host, path: str, *, wait_s: float, rereads: bool) -> None:
    """Have a file cached, so that no read of it waits for the disk; one that ``rereads`` sees changes by hand."""
    state, _ = _read_cache(host, path)
    if (state in (PRESENT, ABSENT) and not rereads) or host.exists(SPARES + path):
        return
    try:
        _change_on_disk(host, path, lambda: _renew_cache(host, path), REREAD_S if state else wait_s)
    except TimeoutError:
        if not _read_cache(host, path)[0]:
            _try_to_write(host, CACHE + path, f"{UNANSWERED}\n")
    except OSError:
        pass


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
        _change_on_disk(host, path, lambda: _remove_from_disk(host, path), WAIT_S)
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
        finally:
            _renew_cache(host, path)
        lock = _lock_spare(host, path)
        try:
            if host.read(SPARES + path) == text:
                host.remove(SPARES + path)
        finally:
            host.unlock(lock)


def _use_disk(host: Host, path: str, use: Callable[[], T]) -> T:
    """Return an answer about a file that is not cached, as when /run is full. Raises OSError."""
    try:
        return host.call_with_timeout(use, what=path, timeout=WAIT_S)
    except CommandTimeout:
        raise TimeoutError(errno.ETIMEDOUT, "its disk does not answer", path) from None


def _read_existing(host: Host, path: str) -> str | None:
    try:
        return host.read(path)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        # Only the error of opening names the file.
        error.filename = path
        raise


def _read_cache(host: Host, path: str) -> tuple[str, str]:
    """Return the state and the text of a file; no state if it is not cached."""
    try:
        # A cache that cannot be renewed may be old.
        host.try_open(CACHE + path, write=True)
        state, _, text = host.read(CACHE + path).partition("\n")
    except OSError:
        return "", ""
    return state, text


def _renew_cache(host: Host, path: str) -> None:
    """Make the cache equal to the disk, or remove it: then readers meet the disk's own error."""
    try:
        text = _read_existing(host, path)
        state = ABSENT if text is None else PRESENT
        if _read_cache(host, path) != (state, text or ""):
            host.write(CACHE + path, f"{state}\n{text or ''}", mode=0o600)
    except OSError:
        _drop_cache(host, path)


def _drop_cache(host: Host, path: str) -> None:
    try:
        host.remove(CACHE + path)
    except OSError:
        pass


def _remove_from_disk(host: Host, path: str) -> None:
    _remove_existing(host, path)
    _renew_cache(host, path)


def _write_without_spare(host: Host, path: str, text: str) -> None:
    _drop_cache(host, path)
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
