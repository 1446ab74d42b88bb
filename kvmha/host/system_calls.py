"""System calls for a Python that was built without them, as those of conda-forge are for the sake of old kernels."""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import ctypes
import os
import posix

# Their numbers, which are the same on every architecture that KVM hosts have.
PIDFD_SEND_SIGNAL = 424
PIDFD_OPEN = 434

MFD_CLOEXEC = 1

_LIBC = ctypes.CDLL(None, use_errno=True)


def add_missing() -> None:
    """Give the modules of this Python the functions that they lack."""
    for module, function in ((posix, pidfd_open), (posix, memfd_create), (_signal, pidfd_send_signal)):
        if not hasattr(module, function.__name__):
            setattr(module, function.__name__, function)


def pidfd_open(pid: int) -> int:
    """As os.pidfd_open."""
    return _check(_LIBC.syscall(*map(ctypes.c_long, (PIDFD_OPEN, pid, 0))))


def pidfd_send_signal(fd: int, signal: int) -> None:
    """As signal.pidfd_send_signal."""
    _check(_LIBC.syscall(*map(ctypes.c_long, (PIDFD_SEND_SIGNAL, fd, signal, 0, 0))))


def memfd_create(name: str) -> int:
    """As os.memfd_create."""
    return _check(_LIBC.memfd_create(name.encode(), MFD_CLOEXEC))


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
