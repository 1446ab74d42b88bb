"""Images that come compressed, and the checksums with which they are published."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import io
import lzma
import re
import zlib
from collections.abc import Iterator
from typing import Any

from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.remedy import about

UNPACKERS = {b"\xfd7zXZ\0": lzma.LZMAFile, b"\x1f\x8b\x08": gzip.open, b"BZh": bz2.BZ2File}
"""By the first bytes of a file."""

UNPACK_BY_HAND = {b"\x28\xb5\x2f\xfd": "zstd -dc", b"PK\x03\x04": "unzip -p"}

SUFFIX = re.compile(r"\.(xz|gz|bz2)$", re.IGNORECASE)

ALGORITHMS = {64: "sha256", 128: "sha512"}
"""By the number of hex digits."""

CHUNK_BYTES = 1 << 20


class Checksum(Record):
    """What a file has to have."""

    algorithm: str
    digits: str

    @property
    def title(self) -> str:
        """The algorithm's name for people."""
        return self.algorithm.upper().replace("SHA", "SHA-")


def parse_checksum(option: str, text: str) -> Checksum:
    """Read the digits alone, after ``sha512:``, or in a line of sha512sum; their number tells the kind."""
    match = re.fullmatch(r"(?:(sha)-?(256|512)[:=]\s*)?([0-9a-f]+)(?:\s+\S.*)?", text.strip().lower())
    algorithm = ALGORITHMS.get(len(match[3])) if match else None
    if match is None or algorithm is None or (match[1] and match[1] + match[2] != algorithm):
        expected = "64 or 128 hex digits, as sha256sum or sha512sum prints them"
        raise UserError(about(option, f'not valid: "{text}" (expected {expected})'))
    return Checksum(algorithm=algorithm, digits=match[3])


def is_packed(head: bytes) -> bool:
    """Tell whether a file that begins so is compressed in a way that ``Arrival`` undoes."""
    return head.startswith(tuple(UNPACKERS))


def find_unpacker(head: bytes) -> str:
    """Return the command that unpacks a file which ``Arrival`` leaves as it is; nothing for any other."""
    return next((command for magic, command in UNPACK_BY_HAND.items() if head.startswith(magic)), "")


class Arrival(io.RawIOBase):
    """The bytes of a source: counted and digested as they are published, and handed on unpacked."""

    def __init__(self, chunks: Iterator[bytes], algorithm: str) -> None:
        self._chunks = chunks
        self._digest = hashlib.new(algorithm)
        self.size = 0
        """Bytes that have arrived."""
        head = b""
        while len(head) < max(map(len, UNPACKERS)) and (chunk := self._take()):
            head += chunk
        self._rest = memoryview(head)
        self._unpacker: Any = next((each for magic, each in UNPACKERS.items() if head.startswith(magic)), None)
        self.is_packed = self._unpacker is not None

    @property
    def digits(self) -> str:
        """The checksum of what has arrived."""
        return self._digest.hexdigest()

    def unpack(self, subject: str) -> Iterator[bytes]:
        """Yield the image. Raises UserError, which begins with ``subject``."""
        if self.is_packed:
            try:
                with self._unpacker(self) as file:
                    yield from iter(lambda: file.read(CHUNK_BYTES), b"")
            except (EOFError, OSError, lzma.LZMAError, zlib.error) as error:
                raise UserError(f"{subject} is damaged or truncated: {error} (fetch it again)") from None
        else:
            yield bytes(self._rest)
        # What follows the packed data counts for the checksum only.
        for chunk in iter(self._take, b""):
            if not self.is_packed:
                yield chunk

    def readable(self) -> bool:
        """Tell an unpacker that it may read."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Give an unpacker the next bytes."""
        self._rest = self._rest or memoryview(self._take())
        count = min(len(buffer), len(self._rest))
        buffer[:count] = self._rest[:count]
        self._rest = self._rest[count:]
        return count

    def _take(self) -> bytes:
        chunk = next(self._chunks, b"")
        self._digest.update(chunk)
        self.size += len(chunk)
        return chunk
