"""qemu-nbd, which opens a disk image of any format, and libnbd, which reads and writes it there.

QEMU refuses an image that a guest has open.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import tempfile

from kvmha.host import CommandError
from kvmha.tools import nbd_export

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.tools.qemu_block import BlockAccess

PROGRAM = "qemu-nbd"

START_LIMIT = 60.0

STEP = 256 << 10
"""Bytes that are compared, and written if they differ."""


class ImageError(CommandError):
    """The image cannot be opened, read or written."""

    def __init__(self, message: str) -> None:
        super().__init__((PROGRAM,), message)


class OpenImage:
    """A disk that can be read and written at any place."""

    def __init__(self, uri: str) -> None:
        nbd = nbd_export.import_binding()
        self._error = nbd.Error
        self._handle = nbd.NBD()
        self._handle.add_meta_context(nbd_export.ALLOCATION)
        with self._errors():
            self._handle.connect_uri(uri)
            self.size: int = self._handle.get_size()

    @contextlib.contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except self._error as error:
            raise ImageError(error.string) from None

    def read(self, size: int, offset: int) -> bytes:
        """Return so many bytes from an offset on; at most 32 MiB."""
        with self._errors():
            return self._handle.pread(size, offset)  # type: ignore[no-any-return]

    def find_zeros(self) -> tuple[tuple[int, int], ...]:
        """Return start and length of what is known to be zeros without reading it."""
        with self._errors():
            return nbd_export.query_marked_parts(self._handle, nbd_export.ALLOCATION, nbd_export.ZEROS)

    def write_if_other(self, data: bytes, offset: int) -> None:
        """Have these bytes at an offset. What is there already is not written again, so holes stay holes."""
        old = self.read(len(data), offset)
        steps = [at for at in range(0, len(data), STEP) if old[at : at + STEP] != data[at : at + STEP]]
        with self._errors():
            if len(steps) * STEP >= len(data):
                self._handle.pwrite(data, offset)
                return
            for at in steps:
                self._handle.pwrite(data[at : at + STEP], offset + at)

    def close(self) -> None:
        """Return once everything is on the disk."""
        with self._errors():
            self._handle.flush()
        self.disconnect()

    def disconnect(self) -> None:
        """End the connection."""
        with self._errors():
            self._handle.shutdown()


@contextlib.contextmanager
def open_image(host: Host, access: BlockAccess) -> Iterator[OpenImage]:
    """Open a disk for writing; on the storage when the block ends without an error.

    Raises ImageError, CommandMissing.
    """
    with _run_server(host, access, "--discard", "unmap", *access.arguments()) as (image, _uri, pid):
        yield image
        image.close()
        # It ends by itself now, and writes the image's bitmaps back.
        host.wait(pid, timeout=START_LIMIT)


@contextlib.contextmanager
def serve_image(host: Host, access: BlockAccess) -> Iterator[tuple[str, int]]:
    """Serve a disk for reading, and give its address for NBD and its size in bytes.

    A guest can start from it meanwhile: it is not locked. Raises ImageError, CommandMissing.
    """
    options = ("--read-only", "--persistent", "--shared", "8", *access.arguments(force_share=True))
    with _run_server(host, access, *options) as (image, uri, _pid):
        image.disconnect()
        yield uri, image.size


@contextlib.contextmanager
def _run_server(host: Host, access: BlockAccess, *options: str) -> Iterator[tuple[OpenImage, str, int]]:
    # What another node has written may not be in this one's cache.
    cache = ("--cache", "none") if access.launcher or access.is_device else ()
    with tempfile.TemporaryDirectory(prefix="kvmha-nbd-") as folder:
        socket = f"{folder}/socket"
        # With its parent process it ends too, also where nobody has connected yet.
        pid, fd = host.start_streaming(
            *access.launcher, "setpriv", "--pdeathsig", "KILL", PROGRAM, "--socket", socket, *cache, *options
        )
        try:
            yield _connect(host, socket, fd), f"nbd+unix:///?socket={socket}", pid
        finally:
            host.end(pid)
            os.close(fd)


def _connect(host: Host, socket: str, fd: int) -> OpenImage:
    """Return the image once the server answers. Raises ImageError with what it says instead."""
    deadline = host.now() + START_LIMIT
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    while True:
        try:
            return OpenImage(f"nbd+unix:///?socket={socket}")
        except ImageError as error:
            # It listens before it opens the image, and ends if it cannot.
            if poll.poll(20) or host.now() > deadline:
                reason = _read_reason(fd)
                raise (ImageError(reason) if reason else error) from None


def _read_reason(fd: int) -> str:
    """Return the last line that the server has printed; empty if it says nothing for a second."""
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    output = b""
    while poll.poll(1000) and (chunk := os.read(fd, 65536)):
        output += chunk
    lines = output.decode("utf-8", "replace").strip().splitlines()
    return re.sub(r"^Failed to blk_new_open 'json:.*\}': ", "", lines[-1].replace(f"{PROGRAM}: ", "")) if lines else ""
