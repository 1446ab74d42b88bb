"""The records and marks of a replica in /var, which may be full or read-only.

Invariant: what was written last is what is read. If /var takes no new file, the text goes to a spare in /run, and over
the old file in place, where it outlasts a reboot. The monitor saves the spare when there is room again. A file that
cannot be read is never taken for an empty one.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

SPARES = "/run/kvmha/drbd-spare"
"""The path of the file itself follows."""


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
    """Replace a file's text. Raises OSError if it can be kept nowhere."""
    try:
        host.write(path, text, mode=0o600)
    except OSError as error:
        has_spare = _try_to_write(host, SPARES + path, text)
        is_in_place = _try_to_overwrite(host, path, text)
        if has_spare:
            return
        if not is_in_place:
            raise error from None
    _remove_existing(host, SPARES + path)


def remove(host: Host, path: str) -> None:
    """Remove a file. Raises OSError."""
    _remove_existing(host, path)
    _remove_existing(host, SPARES + path)


def save_spare(host: Host, path: str) -> None:
    """Move a spare to its place, if there is one and that works."""
    try:
        text = host.read(SPARES + path)
        host.write(path, text, mode=0o600)
        if host.read(SPARES + path) == text:
            host.remove(SPARES + path)
    except OSError:
        pass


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
