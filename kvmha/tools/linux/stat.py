"""stat: whether a file is there, its size, the room that it takes, whose it is, and what it lies on (stat(1))."""

from __future__ import annotations

from kvmha.host import CommandError, Host
from kvmha.record import Record

TIMEOUT = 10.0


class FileStatus(Record):
    """What is known of a file without opening it."""

    size: int
    allocated: int
    """Bytes; less than the size where it has holes."""
    mode: int
    user: int
    group: int


def argv(path: str) -> tuple[str, ...]:
    """Return the command that tells of what a path leads to."""
    return ("stat", "--dereference", "--format=%s %b %B %a %u %g", "--", path)


def parse(out: str) -> FileStatus | None:
    """Read its answer; None if it cannot be parsed."""
    fields = out.split()
    if len(fields) != 6 or not all(field.isdigit() for field in fields):
        return None
    size, blocks, block_size, _mode, user, group = (int(field) for field in fields)
    return FileStatus(size=size, allocated=blocks * block_size, mode=int(fields[3], 8), user=user, group=group)


def query(host: Host, path: str) -> FileStatus:
    """Ask it. Raises CommandError."""
    status = parse(host.run(*argv(path), timeout=TIMEOUT).out)
    if status is None:
        raise CommandError(argv(path), f"gave an answer for {path} that cannot be parsed")
    return status


def absent_argv(paths: tuple[str, ...]) -> tuple[str, ...]:
    """Return the command that prints those of some paths, a line each, that lead nowhere."""
    return ("sh", "-c", 'for path; do [ -e "$path" ] || printf "%s\\n" "$path"; done', "sh", *paths)


LOCAL_FILE_SYSTEMS = ("ext2/ext3", "xfs", "btrfs", "zfs", "f2fs", "jfs", "tmpfs", "overlayfs", "msdos")
"""File systems that one kernel at a time can mount, as stat calls them."""


def file_system_argv(path: str) -> tuple[str, ...]:
    """Return the command that names the kind of file system that a path lies on."""
    return ("stat", "--file-system", "--format=%T", "--", path)


def local_file_system(host: Host, path: str) -> str:
    """Return the kind of file system that a path lies on, if one node at a time can have it; else nothing.

    Raises CommandError.
    """
    file_system = host.run(*file_system_argv(path), timeout=TIMEOUT).out.strip()
    return file_system if file_system in LOCAL_FILE_SYSTEMS else ""
