"""A folder of this machine in nodes of the lab, as storage that they share."""

from __future__ import annotations

import ctypes
import os
import subprocess
import sys

OPEN_TREE, MOVE_MOUNT = 428, 429
"""System calls that glibc of Debian 12 has no functions for (asm-generic/unistd.h)."""

HERE, CLONE, EMPTY_PATH, CLONE_NEWNS = -100, 1, 4, 0x20000


def share(folder, pid, path):
    """Mount a folder at a path in the node with that leader, which lasts until the node is off."""
    subprocess.run([sys.executable, __file__, str(folder), str(pid), path], check=True, timeout=30)


def main(folder, pid, path):
    """Take the folder along into the node's name space."""
    libc = ctypes.CDLL(None, use_errno=True)

    def call(*words):
        result = libc.syscall(*words) if isinstance(words[0], int) else words[0](*words[1:])
        if result < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return result

    # pytest's folders are for root alone, which QEMU is not.
    os.chmod(folder, 0o755)
    tree = call(OPEN_TREE, HERE, folder.encode(), CLONE)
    root = os.open(f"/proc/{pid}/root", os.O_RDONLY)
    with open(f"/proc/{pid}/ns/mnt") as namespace:
        call(libc.setns, namespace.fileno(), CLONE_NEWNS)
    os.fchdir(root)
    os.chroot(".")
    os.makedirs(path, exist_ok=True)
    call(MOVE_MOUNT, tree, b"", HERE, path.encode(), EMPTY_PATH)


if __name__ == "__main__":
    main(*sys.argv[1:])
