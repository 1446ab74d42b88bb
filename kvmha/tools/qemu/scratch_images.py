"""Images for data that must not outlive their use: qcow2 with LUKS, whose random key is only in memory, for a moment.

QEMU and libvirt would make such an image themselves, and spend seconds on its key while a guest is frozen.
"""

from __future__ import annotations

import base64
import contextlib
import secrets
import tempfile
from collections.abc import Iterator

from kvmha.host import Host
from kvmha.tools.qemu import qemu_img

IN_MEMORY = "/run"

CREATE_LIMIT_S = 120.0

NO_TICK = "Unable to get accurate CPU usage"
"""QEMU times the derivation of a key, and gives up if the kernel has counted no tick meanwhile."""

ATTEMPTS = 20


class ScratchKey:
    """A passphrase, and a file of root's that has it in base64."""

    def __init__(self, value: bytes, path: str) -> None:
        self.value = value
        self.path = path

    def create_image(self, host: Host, path: str, size: int) -> None:
        """Make an empty image with this key, in the place of any file. Raises CommandError."""
        secret = f"--object=secret,id=key,format=base64,file={self.path}"
        # A random key gains nothing from more iterations.
        options = "encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10"
        argv = qemu_img.create_argv(path, "qcow2", size, secret, "-o", options)
        for _ in range(ATTEMPTS - 1):
            done = host.run(*argv, timeout=CREATE_LIMIT_S, ok=None)
            if not done.rc:
                return
            if NO_TICK not in done.err:
                break
        host.run(*argv, timeout=CREATE_LIMIT_S)


@contextlib.contextmanager
def new_key() -> Iterator[ScratchKey]:
    """Give a key that is thrown away at the end; whoever has opened an image with it can go on. Raises OSError."""
    value = secrets.token_hex(32).encode()
    with tempfile.NamedTemporaryFile(prefix="kvmha-key-", dir=IN_MEMORY) as file:
        file.write(base64.b64encode(value))
        file.flush()
        yield ScratchKey(value, file.name)
