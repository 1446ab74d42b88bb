"""The methods of Host that look at a file more closely: its size, identity, owner and label, or its parts."""

from __future__ import annotations

import posix

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def size(_host: Host, path: str) -> int:
    """Return a file's size in bytes. Raises OSError."""
    return posix.stat(path).st_size


def is_same_file(_host: Host, path: str, other: str) -> bool:
    """Tell whether two paths lead to one file, or to one device. Raises OSError."""
    one = posix.stat(path)
    two = posix.stat(other)
    return (one.st_dev, one.st_ino) == (two.st_dev, two.st_ino) or 0 != one.st_rdev == two.st_rdev


def inode(_host: Host, path: str) -> tuple[int, int]:
    """Return the numbers of file system and file that a path leads to. Raises OSError."""
    status = posix.stat(path)
    return status.st_dev, status.st_ino


def mode_and_owner(_host: Host, path: str) -> tuple[int, int]:
    """Return the permissions of a file and the user it belongs to, as numbers. Raises OSError."""
    status = posix.stat(path)
    return status.st_mode & 0o7777, status.st_uid


def selinux_type(_host: Host, path: str) -> str:
    """Return the type in a file's label of SELinux. Raises OSError."""
    return posix.getxattr(path, "security.selinux").rstrip(b"\0").decode().split(":")[2]


def device_number(_host: Host, path: str) -> tuple[int, int]:
    """Return major and minor number of a device, without opening it. Raises OSError."""
    number = posix.stat(path).st_rdev
    return posix.major(number), posix.minor(number)


def open_to_read(_host: Host, path: str) -> int:
    """Return the descriptor of a file for who reads it in parts; the caller closes it. Raises OSError."""
    return posix.open(path, posix.O_RDONLY | posix.O_CLOEXEC)


def close(_host: Host, fd: int) -> None:
    """Close what ``open_to_read`` has opened."""
    posix.close(fd)
