"""A folder of this machine in nodes of the lab, as storage that they share."""

from __future__ import annotations

import contextlib
import ctypes
import os
import subprocess
import sys
import time

# System calls that glibc of Debian 12 has no functions for (asm-generic/unistd.h).
OPEN_TREE = 428
MOVE_MOUNT = 429

HERE = -100
CLONE = 1
EMPTY_PATH = 4
CLONE_NEWNS = 0x20000


SERVER = """\
volume posix
  type storage/posix
  option directory {parent}/brick
  option glusterd-uuid 5e0f6a1c-0000-4000-8000-000000000001
end-volume
volume brick
  type features/locks
  subvolumes posix
end-volume
volume server
  type protocol/server
  option transport-type unix
  option transport.socket.listen-path {parent}/socket
  option auth-path brick
  option auth.login.brick.allow lab
  option auth.login.lab.password example
  subvolumes brick
end-volume
"""

CLIENT = """\
volume client
  type protocol/client
  option transport-type unix
  option transport.socket.connect-path {parent}/socket
  option remote-host localhost
  option remote-subvolume brick
  option username lab
  option password example
end-volume
"""


@contextlib.contextmanager
def gluster_folder(parent):
    """Give a new folder on a GlusterFS of one brick, which libvirt and kvmha take for shared, unlike a local one."""
    folder = parent / "gluster"
    for path in (parent / "brick", folder):
        path.mkdir()
    with contextlib.ExitStack() as stack:
        stack.callback(subprocess.run, ["umount", "--lazy", folder], check=False)
        for program, volume, more, is_ready in (
            ("glusterfsd", SERVER, (), (parent / "socket").exists),
            ("glusterfs", CLIENT, (folder,), folder.is_mount),
        ):
            path = parent / program
            path.write_text(volume.format(parent=parent))
            argv = [program, "--no-daemon", f"--volfile={path}", f"--log-file={path}.log", *more]
            daemon = stack.enter_context(subprocess.Popen(argv))
            stack.callback(daemon.kill)
            while not is_ready():
                assert daemon.poll() is None, path.with_suffix(".log").read_text()
                time.sleep(0.1)
        yield folder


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
