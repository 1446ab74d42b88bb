"""What a last backup sends to the other site while it is made: the blocks that were written since the backup before.

There is a line for each piece that the backup reads, then one for the backup, and one more once that counts. Whoever
has the backup before can make the same one from them. Nothing that arrives is trusted.
"""

from __future__ import annotations

import base64
import json
import re
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from kvmha.policy.backups.disk_pieces import count_pieces, piece_size, touched_pieces
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.pulled_backups import backup_error
from kvmha.record import Record, plain
from kvmha.store.decoding import from_plain

PREFIX = "kvmha-changes-1 "
"""What each line begins with; it has the version of the format."""

MOST_BYTES = 256 << 20
"""More is left to restic, which needs no memory for it."""

CLUSTER = 64 << 10
"""The least room that a written part takes."""

WORD = re.compile(r"[\w.:@-]{0,200}", re.ASCII)
"""What may become a tag: restic takes a comma for the beginning of another one."""


class SentPiece(Record):
    """A piece of a disk that differs from the backup before."""

    target: str
    index: int
    parts: tuple[tuple[int, int], ...]
    """Start and length, on the disk, of what was written."""
    data: str
    """Those parts, packed."""
    digest: str
    """The SHA-256 of the whole piece."""


class SentBackup(Record):
    """The backup that is being made from the pieces sent before."""

    backup: Backup
    base_at: float
    """The time of the backup before."""
    emptied: Mapping[str, tuple[int, ...]] = {}
    """By target, the pieces that only the backup before has."""
    files: Mapping[str, str] = {}
    """What is kept beside the disks, packed."""


class SentLine(Record):
    """One line: a piece, the backup, or the time and cost of a backup that counts now."""

    piece: SentPiece | None = None
    backup: SentBackup | None = None
    confirmed_at: float = 0.0
    bytes_stored: int = 0


def format_line(line: SentLine) -> str:
    """Return a line of ASCII."""
    return PREFIX + json.dumps(plain(line), separators=(",", ":"))


def parse_line(text: str) -> SentLine:
    """Return a line whose fields have their types. Raises ValueError."""
    try:
        return from_plain(SentLine, json.loads(text[len(PREFIX) :]))
    except (ValueError, RecursionError):
        raise ValueError("the received data cannot be read") from None


def pack(content: bytes) -> str:
    """Return bytes as compressed text."""
    return base64.b64encode(zlib.compress(content, 1)).decode()


def unpack(text: str, limit: int) -> bytes:
    """Return the bytes of such a text, if they are so many at most. Raises ValueError."""
    stream = zlib.decompressobj()
    try:
        content = stream.decompress(base64.b64decode(text, validate=True), limit + 1)
    except (ValueError, zlib.error):
        raise ValueError("the received data are damaged") from None
    if len(content) > limit or not stream.eof:
        raise ValueError("the received data are damaged, or too large")
    return content


def unpack_parts(piece: SentPiece) -> Iterator[tuple[bytes, int]]:
    """Yield the written parts of a piece that ``plan_received`` has passed, with their offsets. Raises ValueError."""
    size = sum(length for _start, length in piece.parts)
    place = 0
    data = unpack(piece.data, size)
    if len(data) != size:
        raise ValueError("the received data are damaged")
    for start, length in piece.parts:
        yield data[place : place + length], start
        place += length


def locate_piece(index: int, disk_size: int) -> tuple[int, int]:
    """Return start and length of a piece."""
    size = piece_size(disk_size)
    return index * size, min(size, disk_size - index * size)


def split_parts(
    changed: Iterable[tuple[int, int]], pieces: Collection[int], disk_size: int
) -> dict[int, list[tuple[int, int]]]:
    """Return for each of these pieces start and length of what was written to it."""
    by_piece: dict[int, list[tuple[int, int]]] = {index: [] for index in sorted(pieces)}
    for start, length in changed:
        for index in touched_pieces([(start, length)], disk_size) & by_piece.keys():
            first, size = locate_piece(index, disk_size)
            begin = max(start, first)
            end = min(start + length, first + size)
            by_piece[index].append((begin, end - begin))
    return by_piece


def count_room(parts: Iterable[tuple[int, int]]) -> int:
    """Return the bytes that these parts take where they arrive."""
    return sum(max(length, CLUSTER) for _start, length in parts)


def plan_received(
    sent: SentBackup, pieces: Sequence[SentPiece], base: Backup, before: Mapping[str, Collection[int]]
) -> dict[str, set[int]]:
    """Return by target the pieces of a backup that follows one with the pieces ``before``. Raises ValueError."""
    backup = sent.backup
    if not 0 < sent.base_at < backup.at < 1 << 62 or abs(sent.base_at - base.at) >= 0.0005:
        raise ValueError("the two sites do not have the same previous backup")
    if (backup.guest, backup.uuid, backup.disks, backup.version) != (base.guest, base.uuid, base.disks, base.version):
        raise ValueError("the guest or its disks have changed since the previous backup")
    words = (backup.checkpoint, backup.cluster, *backup.identities, *backup.identities.values())
    if not 0 <= backup.order < 1 << 62 or backup_error(backup) or not all(map(WORD.fullmatch, words)):
        raise ValueError("the received backup has an invalid name or number")
    after = {target: set(before[target]) - set(sent.emptied.get(target, ())) for target in base.disks}
    for piece in pieces:
        if not _is_within(piece, base.disks.get(piece.target, 0)):
            raise ValueError("a received block does not belong to any disk")
        after[piece.target].add(piece.index)
    if sum(count_room(piece.parts) for piece in pieces) > MOST_BYTES:
        raise ValueError("the changes are too large")
    if backup.data != {
        target: sum(locate_piece(index, size)[1] for index in after[target]) for target, size in base.disks.items()
    }:
        raise ValueError("some blocks are missing")
    return after


def _is_within(piece: SentPiece, disk_size: int) -> bool:
    numbers = (piece.index, *(number for part in piece.parts for number in part))
    if any(type(number) is not int for number in numbers) or not 0 <= piece.index < count_pieces(disk_size):
        return False
    first, size = locate_piece(piece.index, disk_size)
    return all(first <= start < start + length <= first + size for start, length in piece.parts)
