"""nbdkit, which shows many files as one disk. What is written to it is kept apart, in a file that ends with it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence

from kvmha.host import CommandError, Host, ending_with_us

PROGRAM = "nbdkit"

START_LIMIT = 30.0

SCRATCH = "/var/tmp"
"""Where it keeps what is written, in a file without a name (nbdkit-cow-filter(1))."""

# With these a confined QEMU may connect to a socket, and open its file (virt.te of selinux-policy).
SOCKET_LABEL = "system_u:object_r:svirt_socket_t:s0"
FILE_LABEL = "system_u:object_r:svirt_image_t:s0"

START = """\
ulimit -S -n "$(ulimit -H -n)" && ulimit -S -s "$(ulimit -H -s)" && cd "$1" || exit
exec nbdkit --foreground --unix "$2" ${3:+"--selinux-label=$3"} --filter=cow --filter=noextents \\
    --filter=retry split retries=1 retry-delay=1 $(cat)
"""
"""A large disk has more files than a process may usually open, or be given as arguments.

After an error of reading, the filter retry opens them anew."""


def serve_sftp_argv(name: str, port: str, path: str, socket: str) -> tuple[str, ...]:
    """Return the command that serves a file of another host for reading; it logs in as root's ssh does."""
    where = (f"host={name}", *((f"port={port}",) if port else ()), "user=root", f"path={path}")
    return (PROGRAM, "--foreground", "--readonly", "--unix", socket, "ssh", *where)


@contextlib.contextmanager
def serve_files(
    host: Host,
    folder: str,
    paths: Sequence[str],
    socket: str,
    *,
    launcher: tuple[str, ...],
    owner: int,
    has_labels: bool = False,
) -> Iterator[None]:
    """Serve the files of a folder, one after the other, as one disk at a socket that belongs to a user.

    ``launcher`` is a command that starts another one where the folder can be seen. ``has_labels`` gives the
    socket what SELinux asks for. Raises CommandError.
    """
    if host.which(PROGRAM) is None:
        raise CommandError((PROGRAM,), "is not installed (install the package nbdkit)")
    label = (SOCKET_LABEL,) if has_labels else ()
    argv = (*ending_with_us(), *launcher, "sh", "-c", START, "sh", folder, socket, *label)
    pid, fd = host.start_streaming(*argv, given="\n".join(paths))
    try:
        deadline = host.now() + START_LIMIT
        while not host.exists(socket):
            if host.wait(pid, timeout=0.05) is not None or host.now() > deadline:
                host.end(pid)
                reason = os.read(fd, 4096).decode("utf-8", "replace").strip().splitlines()
                raise CommandError((PROGRAM,), reason[-1] if reason else "does not start")
        os.chown(socket, owner, -1)
        if has_labels:
            host.run("chcon", FILE_LABEL, socket, timeout=START_LIMIT)
        yield
    finally:
        host.end(pid)
        os.close(fd)
