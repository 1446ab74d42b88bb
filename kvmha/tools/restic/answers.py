"""What restic prints as JSON: snapshots, files and times."""

from __future__ import annotations

import json
import re
from typing import Any

from kvmha.host import dates
from kvmha.record import Record

ID_LENGTH = 8
"""Letters of an id that restic prints for people, and takes as well."""


TIME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)


class Snapshot(Record):
    """One backup in a repository."""

    id: str
    """Its short form, the first 8 letters."""
    at: float
    """When it was begun, as seconds since the epoch."""
    host: str
    tags: tuple[str, ...]
    original: str = ""
    """Of a copy, the short id that it had in the repository in which it was made."""


class StoredFile(Record):
    """One file of a snapshot."""

    size: int
    stamp: int
    """When it was changed, as nanoseconds since the epoch."""


class BackupResult(Record):
    """What a backup has added."""

    id: str
    bytes_stored: int


class Lock(Record):
    """The lock of a run on a repository."""

    host: str
    pid: int
    at: float
    """When it was last renewed, by that host's clock."""
    is_exclusive: bool


class Differences(Record):
    """How two snapshots differ. A file with another content is among the paths of both."""

    old: frozenset[str]
    new: frozenset[str]
    bytes_added: int
    """Of the data that only the new one has, before compression."""


def parse_message(line: str) -> dict[str, Any]:
    """Return a message in JSON; empty for any other line."""
    try:
        message = json.loads(line) if line.startswith("{") else {}
    except ValueError:
        return {}
    return message if isinstance(message, dict) else {}


def parse_lock(text: str) -> Lock:
    """Return the lock that ``cat lock`` prints. Raises KeyError, ValueError."""
    lock = parse_message(text)
    return Lock(host=lock["hostname"], pid=lock["pid"], at=parse_time(lock["time"]), is_exclusive=lock["exclusive"])


def format_time(at: float) -> str:
    """Return a moment as restic takes it where its time zone is UTC, to the millisecond."""
    seconds, milliseconds = divmod(round(at * 1000), 1000)
    return f"{dates.format_utc(seconds)}.{milliseconds:03}"


def parse_time(text: str) -> float:
    """Return the seconds since the epoch of a time as restic writes it (RFC 3339). Raises ValueError."""
    return parse_nanoseconds(text) / 10**9


def parse_nanoseconds(text: str) -> int:
    """Return the same as nanoseconds."""
    from datetime import datetime

    match = TIME.fullmatch(text)
    if match is None:
        raise ValueError(text)
    # Python before 3.11 knows neither nanoseconds nor Z.
    seconds = int(datetime.fromisoformat(match[1] + match[3].replace("Z", "+00:00")).timestamp())
    return seconds * 10**9 + int((match[2] or ".")[1:10].ljust(9, "0"))


def parse_snapshots(out: str) -> tuple[Snapshot, ...]:
    """Return the snapshots that ``snapshots`` prints, the oldest first."""
    snapshots = [
        Snapshot(
            id=each["id"][:ID_LENGTH],
            at=parse_time(each["time"]),
            host=each.get("hostname", ""),
            tags=tuple(each.get("tags") or ()),
            original=(each.get("original") or "")[:ID_LENGTH],
        )
        for each in json.loads(out) or ()
    ]
    return tuple(sorted(snapshots, key=lambda snapshot: snapshot.at))
