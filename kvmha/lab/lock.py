"""Keep two runs from working on the same lab, node or image at once."""

from __future__ import annotations

import fcntl
import os

from kvmha.host import Host
from kvmha.lab.plan import LabError


class Lock:
    """A lock on a file for the length of a with block; the kernel takes it away from a process that dies.

    Raises LabError with the sentence ``busy`` if another process has had it for ``wait`` seconds.
    """

    def __init__(self, host: Host, path: str, *, timeout_s: float, busy_message: str) -> None:
        self.host = host
        self.path = path
        self.timeout_s = timeout_s
        self.busy_message = busy_message
        self._fd = -1

    def __enter__(self) -> None:
        for _ in self.host.poll(self.timeout_s, 0.1):
            fd = self._open()
            if self._try_lock(fd):
                self._fd = fd
                return
            os.close(fd)
        raise LabError(self.busy_message)

    def _open(self) -> int:
        while True:
            os.makedirs(os.path.dirname(self.path), exist_ok=True)
            try:
                return os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            except FileNotFoundError:
                # The run before us has just removed the folder.
                continue

    def __exit__(self, *_: object) -> None:
        # A process that waits for this very file notices that it is no longer the one of that path, and takes the next.
        if self._is_current_file(self._fd):
            self.host.remove(self.path)
        os.close(self._fd)

    def _try_lock(self, fd: int) -> bool:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return self._is_current_file(fd)

    def _is_current_file(self, fd: int) -> bool:
        """Tell whether the file is still the one of that path: its folder may have been removed, and made again."""
        try:
            return os.path.samestat(os.fstat(fd), os.stat(self.path))
        except FileNotFoundError:
            return False
