"""qemu-nbd, which opens a disk image of any format, and libnbd, which reads and writes it there.

QEMU refuses an image that a guest has open.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import tempfile
from collections.abc import Callable, Iterator

from kvmha import COPY_MARK
from kvmha.host import CommandError, Host, ending_with_us
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu import scratch_images
from kvmha.tools.qemu.qemu_block import BlockAccess

PROGRAM = "qemu-nbd"

LOCKED = "Is another process using the image"
"""QEMU's words for an image that has a lock."""

SCRATCH = "/var/tmp"
"""Where QEMU has its own overlays too."""

START_LIMIT = 60.0
END_LIMIT = 2.0

STEP = 256 << 10
"""Bytes that are compared, and written if they differ."""

LARGEST_REQUEST = 32 << 20
"""Bytes that QEMU reads or writes at a time. The pieces of a disk over 2 TiB are larger."""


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
        """Return so many bytes from an offset on."""
        if size > LARGEST_REQUEST:
            starts = range(0, size, LARGEST_REQUEST)
            return b"".join(self.read(min(LARGEST_REQUEST, size - at), offset + at) for at in starts)
        with self._errors():
            return self._handle.pread(size, offset)  # type: ignore[no-any-return]

    def find_zeros(self) -> tuple[tuple[int, int], ...]:
        """Return start and length of what is known to be zeros without reading it."""
        with self._errors():
            return nbd_export.query_marked_parts(self._handle, nbd_export.ALLOCATION, nbd_export.ZEROS)

    def write_if_other(self, data: bytes, offset: int, *, is_empty: bool = False) -> None:
        """Have these bytes at an offset. What is there already is not written again, so holes stay holes.

        If the caller knows that the place ``is_empty``, it is not read.
        """
        old = bytes(len(data)) if is_empty else self.read(len(data), offset)
        steps = [at for at in range(0, len(data), STEP) if old[at : at + STEP] != data[at : at + STEP]]
        with self._errors():
            if len(data) <= min(len(steps) * STEP, LARGEST_REQUEST):
                self._handle.pwrite(data, offset)
                return
            for at in steps:
                self._handle.pwrite(data[at : at + STEP], offset + at)

    def write_zeros(self, size: int, offset: int) -> None:
        """Have zeros there, as a hole where the storage has holes; at most 1 GiB."""
        with self._errors():
            self._handle.zero(size, offset)

    def touch(self) -> None:
        """Write the first sector again: QEMU flushes no image that it has not written to.

        What a run that was killed has written is found to be there already, and may be only in the kernel's memory.
        """
        data = self.read(min(512, self.size), 0)
        with self._errors():
            self._handle.pwrite(data, 0)

    def close(self) -> None:
        """Return once everything is on the disk."""
        with self._errors():
            self._handle.flush()
        self.disconnect()

    def disconnect(self) -> None:
        """End the connection."""
        with self._errors():
            self._handle.shutdown()


def serve_bytes_argv(path: str, socket: str) -> tuple[str, ...]:
    """Return the command that serves a file or volume for reading as it is, whatever format it has."""
    return (PROGRAM, "--read-only", "--persistent", "--shared=4", "--format=raw", f"--socket={socket}", "--", path)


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
    with _run_server(host, access, *options) as (image, uri, pid):
        image.disconnect()
        yield uri, image.size
        # For 30 s after a client was killed, Ceph waits for it with each snapshot and resize of the image.
        host.kill(pid, signal.SIGTERM, still=lambda: True, wait=END_LIMIT)


@contextlib.contextmanager
def serve_for_writing(host: Host, access: BlockAccess) -> Iterator[str]:
    """Serve a disk to another program, and give the socket. Raises ImageError, CommandMissing."""
    with _run_server(host, access, "--shared", "2", *access.arguments()) as (image, uri, pid):
        yield uri.partition("socket=")[2]
        image.close()
        host.wait(pid, timeout=START_LIMIT)


@contextlib.contextmanager
def open_overlay(host: Host, access: BlockAccess) -> Iterator[tuple[OpenImage, str]]:
    """Open a disk for reading, below a file of /var/tmp that has no name and takes the writes; give its address too.

    Raises ImageError, CommandMissing.
    """
    with _run_overlay(host, access) as (image, uri, pid):
        yield image, uri
        image.disconnect()
        host.kill(pid, signal.SIGTERM, still=lambda: True, wait=END_LIMIT)


@contextlib.contextmanager
def serve_scratch(
    host: Host, access: BlockAccess, socket: str, *, owner: int, labels: tuple[str, str] | None = None
) -> Iterator[Callable[[], None]]:
    """Serve a disk at a socket of a user's, and keep what is written in a file of /var/tmp that has no name.

    The disk is opened for reading. ``labels`` are SELinux's for the socket and its file. Gives a call that raises
    ImageError once the server has ended. Raises ImageError, CommandError.
    """
    options = (f"--selinux-label={labels[0]}",) if labels else ()
    with _run_overlay(host, access, *options, socket=socket) as (image, _uri, pid):
        image.disconnect()
        os.chown(socket, owner, -1)
        if labels:
            host.run("chcon", labels[1], socket, timeout=START_LIMIT)

        def check() -> None:
            if not host.cmdline(pid):
                raise ImageError("has ended while a disk was in use")

        try:
            yield check
        finally:
            host.kill(pid, signal.SIGTERM, still=lambda: True, wait=END_LIMIT)


@contextlib.contextmanager
def _run_overlay(
    host: Host, access: BlockAccess, *options: str, socket: str = ""
) -> Iterator[tuple[OpenImage, str, int]]:
    """Run a server whose writes go to a file without a name; for a secret disk that has a key which nobody keeps."""
    options = ("--persistent", "--shared", "2", *options)
    with contextlib.ExitStack() as stack:
        with contextlib.ExitStack() as until_open:
            if access.is_secret:
                options += until_open.enter_context(_encrypted_overlay(host, access)).arguments()
            else:
                options += ("--snapshot", *access.arguments())
            server = stack.enter_context(_run_server(host, access, *options, socket=socket))
        yield server


@contextlib.contextmanager
def _encrypted_overlay(host: Host, access: BlockAccess) -> Iterator[BlockAccess]:
    with serve_image(host, access) as (_uri, size):
        pass
    with scratch_images.new_key() as key, tempfile.NamedTemporaryFile(prefix="kvmha-scratch-", dir=SCRATCH) as file:
        key.create_image(host, file.name, size)
        options = {
            "driver": "qcow2",
            "file": {"driver": "file", "filename": file.name, "cache": {"direct": False, "no-flush": True}},
            "encrypt": {"format": "luks", "key-secret": f"secret{len(access.secret_files)}"},
            "backing": access.options,
        }
        yield access.replace(options=options, secret_files=(*access.secret_files, key.path))


@contextlib.contextmanager
def _run_server(
    host: Host, access: BlockAccess, *options: str, socket: str = ""
) -> Iterator[tuple[OpenImage, str, int]]:
    # What another node has written may not be in this one's cache.
    cache = ("--cache", "none") if access.launcher or access.is_device else ()
    with contextlib.nullcontext("") if socket else tempfile.TemporaryDirectory(prefix="kvmha-nbd-") as folder:
        socket = socket or f"{folder}/socket"
        # With its parent process it ends too, also where nobody has connected yet.
        pid, fd = host.start_streaming(
            *access.launcher, *ending_with_us(), PROGRAM, "--object", COPY_MARK, "--socket", socket, *cache, *options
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
