"""Try to read the first block of a disk, on this node or another one.

Another process reads it, past the cache: one that hangs in the kernel can be left behind, which a thread cannot.
"""

from __future__ import annotations

import errno
import math
import os

from kvmha.host import CommandFailed, CommandTimeout
from kvmha.tools import ssh
from kvmha.tools.libvirt import secret_value
from kvmha.tools.qemu import qemu_block, qemu_io

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Completed, Host
    from kvmha.tools.domain.disks import Image

SILENT = "does not answer"
UNREADABLE = "cannot be read: "

LOST_NUMBERS = (
    errno.EIO,
    errno.ESTALE,
    errno.ETIMEDOUT,
    errno.ENOTCONN,
    errno.EHOSTDOWN,
    errno.EHOSTUNREACH,
    errno.ENETUNREACH,
    errno.ECONNREFUSED,
)

LOSSES = (*map(os.strerror, LOST_NUMBERS), qemu_io.NO_ISCSI_TARGET)
"""Errors of a storage that is lost. Others may end for a start, as those of an unmounted path or a DRBD Secondary."""


def is_loss(error: str) -> bool:
    """Tell whether an answer of ``try_read`` is that of a storage that is lost."""
    return error == SILENT or error.removeprefix(UNREADABLE) in LOSSES


def try_read(host: Host, image: Image, seconds: float) -> str:
    """Return why an image cannot be read, or nothing. Raises CommandError if ssh fails, or a program is missing."""
    commands = list_commands(image, seconds)
    for argv in commands:
        try:
            host.run(*argv, timeout=max(seconds, 0.1))
        except CommandTimeout:
            return SILENT
        except CommandFailed as error:
            if error.done.rc == ssh.UNREACHED:
                raise
            cause = _parse_cause(error.done) or str(error)
            # A file system in memory knows no way past the cache (open(2), O_DIRECT).
            if argv != commands[-1] and cause == "Invalid argument":
                continue
            return UNREADABLE + cause
        return ""
    return f"{UNREADABLE}kvmha opens no disk of this kind"


def try_read_there(host: Host, image: Image, seconds: float) -> str:
    """Do the same on another node. Raises CommandError also if it is ssh that does not answer."""
    error = try_read(host, image, seconds)
    if error == SILENT:
        host.run("true", timeout=seconds / 2)
    return error


def list_commands(image: Image, seconds: float) -> tuple[tuple[str, ...], ...]:
    """Return the commands that read an image, the best first; none for a kind that only its guest opens."""
    if image.path:
        argv = ("dd", f"if={image.path}", "of=/dev/null", "bs=4096", "count=1", "status=none")
        return (*argv, "iflag=direct"), argv
    access = qemu_block.open_network_image(image, secret_value.FILE)
    if access is None:
        return ()
    reader = qemu_io.read_sector_argv(*access.arguments())
    # The end of ssh ends no command, and these clients wait for their server for ever.
    limit = ("timeout", "--signal=KILL", str(math.ceil(seconds) + 2))
    return ((*limit, *(secret_value.as_input_argv(image.password, *reader) if image.password else reader)),)


def _parse_cause(done: Completed) -> str:
    text = (done.err + done.out).strip()
    return next((loss for loss in LOSSES if loss in text), text.rpartition(": ")[2])
