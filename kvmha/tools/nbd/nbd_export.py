"""What a server of NBD tells of a disk that it exports, by libnbd."""

from __future__ import annotations

from typing import Any

from kvmha.host import CommandError
from kvmha.tools.packages.system_modules import import_from_system

STEP = 1 << 30
"""Bytes that one question is about; a server may answer it in parts."""


class NbdError(CommandError):
    """The server cannot be reached, or does not tell."""

    def __init__(self, message: str) -> None:
        super().__init__(("NBD",), message)


def import_binding() -> Any:
    """Return libnbd's module. It is not on PyPI, so a virtual environment takes the system's. Raises CommandMissing."""
    return import_from_system("nbd", "python3-libnbd")


def export_uri(name: str, socket: str) -> str:
    """Return the address of an export of a server on a local socket (NBD's doc/uri.md)."""
    from urllib.parse import quote

    return f"nbd+unix:///{quote(name, safe='')}?socket={quote(socket)}"


ALLOCATION = "base:allocation"
"""Every server's context that tells which parts have data."""

# What a part is marked with: written, in a context of a dirty bitmap; zeros, in that of the allocation.
WRITTEN = 1
ZEROS = 2


def read_marked_parts(uri: str, context: str, mark: int = WRITTEN) -> tuple[tuple[int, int], ...]:
    """Return start and length of the parts of a disk that a context marks, such as written blocks.

    Raises NbdError, CommandMissing.
    """
    nbd = import_binding()
    handle = nbd.NBD()
    try:
        handle.add_meta_context(context)
        handle.connect_uri(uri)
        parts = query_marked_parts(handle, context, mark)
        handle.shutdown()
    except nbd.Error as error:
        raise NbdError(f"says: {error.string}") from None
    return parts


def query_marked_parts(handle: Any, context: str, mark: int) -> tuple[tuple[int, int], ...]:
    """Return the same by a connection that has asked for the context. Raises NbdError, and libnbd's errors."""
    parts: list[tuple[int, int]] = []
    seen = [0]

    def add(name: str, offset: int, entries: list[int], _error: Any) -> int:
        for length, flags in zip(entries[::2], entries[1::2]):
            if name == context and flags & mark:
                start, size = parts.pop() if parts and sum(parts[-1]) == offset else (offset, 0)
                parts.append((start, size + length))
            offset += length
            seen[0] = offset
        return 0

    if not handle.can_meta_context(context):
        raise NbdError(f"server does not offer {context}")
    size = handle.get_size()
    while seen[0] < size:
        before = seen[0]
        handle.block_status(min(STEP, size - before), before, add)
        if seen[0] <= before:
            raise NbdError(f"server does not report what {context} marks")
    return tuple(parts)
