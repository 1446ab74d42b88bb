"""Marks on the disks that guests have left, against a configuration that goes back to before that.

They are kept where the configuration is not: in a file of each node, in a private attribute for the other nodes, and
beside an image file for a node that is away. A mark speaks only against definitions that are older than itself, so
nobody has to remove it before the disk is used again on purpose.

Invariant: a mark that cannot be read or written makes nothing fail.
"""

from __future__ import annotations

import contextlib
import os

from kvmha.host import CommandError
from kvmha.record import Record
from kvmha.store.attributes import LEFT_DISK_MARKS
from kvmha.store.files import LEFT_DISKS, LEFT_DISKS_LOCK
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.pacemaker import node_attributes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from kvmha.host import Host
    from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

WRITE_LIMIT_S = 60.0


MOST_MARKS = 300

TIMEOUT_S = 5.0


class LeftDisk(Record):
    """A disk that a guest has left for another."""

    uuid: str
    source: str
    successor: str
    revision: int
    changed_at: float
    """These two are those of the definition that names the successor."""

    def is_newer_than(self, stored: StoredDefinition) -> bool:
        """Tell whether a definition is from before the guest left. Clocks differ, and revisions can begin anew."""
        return stored.revision < self.revision and stored.changed_at < self.changed_at

    def describe(self, name: str) -> str:
        """Return the objection to a start from it."""
        return f"{name}: its definition is an old one: the guest has left {self.source} for {self.successor}"


class LeftDisks(Record):
    """The marks in one file."""

    marks: tuple[LeftDisk, ...]


def compare(before: StoredDefinition, after: StoredDefinition) -> list[LeftDisk]:
    """Return the marks for a change of a guest's definition."""
    uuid = _read_uuid(after.xml)
    if after.revision <= before.revision or uuid != _read_uuid(before.xml):
        return []
    new = _read_sources(after.xml)
    # The clock of this change may be behind that of the last.
    changed_at = max(after.changed_at, before.changed_at + 0.001)
    return [
        LeftDisk(uuid=uuid, source=source, successor=new[target], revision=after.revision, changed_at=changed_at)
        for target, source in _read_sources(before.xml).items()
        if target in new and source not in new.values()
    ]


def find(host: Host, xml: str) -> list[LeftDisk]:
    """Return the marks that a guest has left on the disks of this definition."""
    sources = _read_sources(xml).values()
    marks = _read_file(host, LEFT_DISKS.path)
    for path in filter(None, map(_find_place_beside, sources)):
        _use_storage(host, path, lambda place: marks.extend(_read_file(host, place)))
    # The return of the node that has the mark makes a replica current within seconds, before the watch has run.
    if any(source.startswith("/dev/drbd") for source in sources):
        marks += _query_nodes(host)
    return select(marks, xml) if marks else []


def find_newer(host: Host, stored: StoredDefinition) -> list[LeftDisk]:
    """Return the marks that speak against a start from a definition."""
    return select_newer(find(host, stored.xml), stored)


def select_newer(marks: Iterable[LeftDisk], stored: StoredDefinition) -> list[LeftDisk]:
    """Return those of the marks that do so."""
    return [mark for mark in select(marks, stored.xml) if mark.is_newer_than(stored)]


def select(marks: Iterable[LeftDisk], xml: str) -> list[LeftDisk]:
    """Return those of the marks that are about the guest and the disks of a definition."""
    uuid = _read_uuid(xml)
    sources = _read_sources(xml).values()
    return _merge(mark for mark in marks if mark.uuid == uuid and mark.source in sources)


def override(stored: StoredDefinition, marks: Sequence[LeftDisk]) -> StoredDefinition:
    """Return the same definition as a revision that these marks do not speak against."""
    return stored.replace(revision=max(mark.revision for mark in marks) + 1)


# ---------------------------------------------------------------------- places


def keep(host: Host, new: Sequence[LeftDisk] = (), *, wait_s: float = WRITE_LIMIT_S) -> list[LeftDisk]:
    """Keep new marks and those of the other nodes on this node, publish them, and return all."""
    own = None
    with contextlib.suppress(CommandError):
        own = host.call_with_timeout(lambda: _read_file(host, LEFT_DISKS.path), what=LEFT_DISKS.path, timeout=wait_s)
    marks = _merge((*(own or ()), *_query_nodes(host), *new))
    if own is not None and marks != own:
        with contextlib.suppress(OSError):
            _write_file(host, marks, wait_s)
    _write_attribute(host, marks)
    return marks


def _write_file(host: Host, marks: list[LeftDisk], wait_s: float) -> None:
    """Write this node's marks, but not past an earlier write that a slow disk still has. Raises OSError."""
    lock = None
    with contextlib.suppress(OSError):
        lock = host.lock(LEFT_DISKS_LOCK.path, timeout=wait_s)
        if lock is None:
            return
    try:
        host.call_in_child(
            lambda: host.write(LEFT_DISKS.path, _format(marks)), what=LEFT_DISKS.path, timeout=wait_s, lock=lock
        )
    finally:
        host.unlock(lock)


def publish(host: Host) -> None:
    """Tell the other nodes this node's marks."""
    _write_attribute(host, _read_file(host, LEFT_DISKS.path))


def write_beside(host: Host, mark: LeftDisk) -> None:
    """Put a mark beside its image file, where a node finds it that comes up alone."""

    def write(path: str) -> None:
        if host.exists(mark.source):
            host.write(path, _format([mark]))

    _use_storage(host, _find_place_beside(mark.source), write)


def remove_beside(host: Host, mark: LeftDisk) -> None:
    """Remove that mark again."""
    _use_storage(host, _find_place_beside(mark.source), host.remove)


def _find_place_beside(source: str) -> str:
    """Return the path of the mark of an image file; empty for a device, or a disk on a server."""
    folder, name = os.path.split(source)
    return f"{folder}/.{name}.kvmha-left" if source.startswith("/") and not source.startswith("/dev/") else ""


def _use_storage(host: Host, path: str, use: Callable[[str], None]) -> None:
    if path:
        with contextlib.suppress(CommandError, OSError):
            host.call_with_timeout(lambda: use(path), what=path, timeout=TIMEOUT_S)


def _read_file(host: Host, path: str) -> list[LeftDisk]:
    try:
        return _parse(host.read(path))
    except (OSError, ValueError):
        return []


def _write_attribute(host: Host, marks: Sequence[LeftDisk]) -> None:
    if marks:
        with contextlib.suppress(CommandError):
            node_attributes.write(host, LEFT_DISK_MARKS, LEFT_DISK_MARKS.render(LeftDisks(marks=tuple(marks))))


def _query_nodes(host: Host) -> list[LeftDisk]:
    texts = node_attributes.try_of_all_nodes(host, LEFT_DISK_MARKS).values()
    return [mark for text in texts if (stored := LEFT_DISK_MARKS.load(text, LeftDisks)) for mark in stored.marks]


# ----------------------------------------------------------------------- texts


def _merge(marks: Iterable[LeftDisk]) -> list[LeftDisk]:
    """Return the last mark of each guest and disk, the newest first."""
    last: dict[tuple[str, str], LeftDisk] = {}
    for mark in sorted(marks, key=lambda each: (each.changed_at, each.uuid, each.source), reverse=True):
        last.setdefault((mark.uuid, mark.source), mark)
    return list(last.values())[:MOST_MARKS]


def _format(marks: Sequence[LeftDisk]) -> str:
    return LEFT_DISKS.render(LeftDisks(marks=tuple(marks)))


def _parse(text: str) -> list[LeftDisk]:
    stored = LEFT_DISKS.load(text, LeftDisks)
    return list(stored.marks) if stored else []


def _read_uuid(xml: str) -> str:
    return parse_identity(xml.encode()).uuid


def _read_sources(xml: str) -> dict[str, str]:
    return {target: disk.image.label for target, disk in parse_lasting_disks(xml).items() if disk.is_written}
