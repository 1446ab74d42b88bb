"""qemu-nbd, which opens a disk image of any format, and libnbd, which reads and writes it there.

QEMU refuses an image that a guest has open.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import tempfile

from kvmha.host import CommandError, CommandMissing

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.tools.qemu_block import BlockAccess

PROGRAM = "qemu-nbd"

START_LIMIT = 60.0


class ImageError(CommandError):
    """The image cannot be opened, read or written."""

    def __init__(self, message: str) -> None:
        super().__init__((PROGRAM,), message)


class OpenImage:
    """A disk that can be read and written at any place."""

    def __init__(self, uri: str) -> None:
        try:
            import nbd
        except ImportError:
            raise CommandMissing(("libnbd",), "is not installed (install python3-libnbd)") from None
        self._error = nbd.Error
        self._handle = nbd.NBD()
        with self._errors():
            self._handle.connect_uri(uri)
            self.size: int = self._handle.get_size()

    @contextlib.contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except self._error as error:
            raise ImageError(error.string) from None

    def write_if_other(self, data: bytes, offset: int) -> None:
        """Have these bytes at an offset. What is there already is not written again, so holes stay holes."""
        with self._errors():
            if self._handle.pread(len(data), offset) != data:
                self._handle.pwrite(data, offset)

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
    with _run_server(host, access.launcher, "--discard", "unmap", *access.arguments()) as (image, _uri):
        yield image
        image.close()


@contextlib.contextmanager
def serve_image(host: Host, access: BlockAccess) -> Iterator[tuple[str, int]]:
    """Serve a disk for reading, and give its address for NBD and its size in bytes.

    A guest can start from it meanwhile: it is not locked. Raises ImageError, CommandMissing.
    """
    # What another node has written may not be in this one's cache.
    cache = ("--cache", "none") if access.launcher or access.is_device else ()
    options = ("--read-only", "--persistent", "--shared", "8", *cache, *access.arguments(force_share=True))
    with _run_server(host, access.launcher, *options) as (image, uri):
        image.disconnect()
        yield uri, image.size


@contextlib.contextmanager
def _run_server(host: Host, launcher: tuple[str, ...], *options: str) -> Iterator[tuple[OpenImage, str]]:
    with tempfile.TemporaryDirectory(prefix="kvmha-nbd-") as folder:
        socket = f"{folder}/socket"
        # With its parent process it ends too, also where nobody has connected yet.
        pid, fd = host.start_streaming(
            *launcher, "setpriv", "--pdeathsig", "KILL", PROGRAM, "--socket", socket, *options
        )
        try:
            yield _connect(host, socket, fd), f"nbd+unix:///?socket={socket}"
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
