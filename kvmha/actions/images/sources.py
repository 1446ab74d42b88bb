"""Where the bytes of an image come from: a file, standard input, a web server, or another node."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from urllib.parse import unquote

from kvmha.actions.images import catalog, downloads
from kvmha.errors import UserError, cannot_read
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.record import Record
from kvmha.remedy import about

STDIN = "-"
CHUNK_BYTES = 1 << 20

URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://")
SERVER_END = re.compile(r"[/?#]")
SERVER = re.compile(r"([^:@/?#]+|\[[0-9a-fA-F:]+\])(:[0-9]+)?[/?#]")


class Source(Record):
    """A source that is open."""

    chunks: Iterator[bytes]
    """Raises UserError."""
    size: int = 0
    """Bytes; 0 where only its end tells."""


def describe(source: str) -> str:
    """Return a source as messages and tasks name it: a URL's login, path and query may each be its key."""
    if URL.match(source):
        scheme, _, rest = source.partition("://")
        before, _, after = rest.rpartition("@")
        # An @ behind one of these signs may end a password that has them, or be part of a key in the query.
        if SERVER_END.search(before):
            return f"{scheme}://..."
        return hide_addresses(f"{scheme}://{SERVER_END.split(after)[0]}/...")
    return "standard input" if source == STDIN else source


def suggest_name(source: str) -> str:
    """Return the name of a source's file once it is unpacked, with the signs that the name of an image may have."""
    path = _find_path(source)
    name = re.sub(r"[^A-Za-z0-9_.+-]+", "-", downloads.SUFFIX.sub("", os.path.basename(path))).lstrip(".+-")
    return catalog.name_image(path) or name


def is_named_packed(source: str) -> bool:
    """Tell whether the name of a source's file is that of a compressed one."""
    return bool(downloads.SUFFIX.search(_find_path(source)))


def _find_path(source: str) -> str:
    if not URL.match(source):
        return source
    rest = source.partition("://")[2]
    # Without a login, an @ belongs to the path or the query.
    if not SERVER.match(rest):
        rest = rest.rpartition("@")[2]
    return unquote(re.split(r"[?#]", rest)[0].partition("/")[2])


@contextlib.contextmanager
def open_source(host: Host, source: str) -> Iterator[Source]:
    """Open a file, a URL or standard input. Raises UserError."""
    if URL.match(source):
        from kvmha.tools.network import download

        with download.open_url(source, describe(source)) as (chunks, size):
            yield Source(chunks=chunks, size=size)
    elif source == STDIN:
        if os.isatty(0):
            raise UserError("standard input: is a terminal (send the image through a pipe, or name its file)")
        yield Source(chunks=_read_chunks(0, describe(source)))
    else:
        try:
            if host.kind(source) == "folder":
                raise UserError(about(source, "is a folder (expected the file of an image)"))
            size = host.size(source)
            fd = host.open_to_read(source)
        except OSError as error:
            raise cannot_read(source, error) from None
        try:
            yield Source(chunks=_read_chunks(fd, source), size=size)
        finally:
            host.close(fd)


@contextlib.contextmanager
def open_copy(access: NodeAccess, node: str, path: str) -> Iterator[Iterator[bytes]]:
    """Give the bytes of another node's file, as far as they come: only their digest tells whether they are all."""
    pid, fd = access.host.start_streaming(*access.argv(node, "cat", path), log=os.devnull)
    try:
        yield _read_chunks(fd, f"{node}:{path}")
    finally:
        access.host.close(fd)
        access.host.end(pid)


def _read_chunks(fd: int, label: str) -> Iterator[bytes]:
    try:
        while chunk := os.read(fd, CHUNK_BYTES):
            yield chunk
    except OSError as error:
        raise cannot_read(label, error) from None
