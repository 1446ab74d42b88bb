"""Earlier definitions of guests, from the configurations that Pacemaker keeps on every node."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Callable, Iterator, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import Record
from kvmha.storage import definition_copies
from kvmha.store.blocks import DEFINITIONS
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools import libvirt
from kvmha.tools.domain import disk_elements, disk_sources, parse_identity
from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.pacemaker import cib, guest_definitions
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

FOLDER = "/var/lib/pacemaker/cib"


OLD_FILE = re.compile(r"cib-[0-9]+\.raw")
"""One of the last 100 configurations; a new one replaces the oldest."""

TIMEOUT_S = 20.0
"""Seconds for the files of another node."""

MOVED = " (disk move)"
"""How ``changed_by`` ends in a revision that has moved a disk with its data."""


class OldConfiguration(Record):
    """The guests' definitions in one configuration."""

    version: tuple[int, int]
    definitions: dict[str, StoredDefinition]


class History:
    """The earlier definitions of guests. A node that was off for a while lacks some, so all nodes are asked."""

    def __init__(self, live: LiveCluster, name: str, warn: Callable[[str], object]) -> None:
        """Other nodes are reached as for this guest, or for any if it is gone; ``warn`` gets those that are silent."""
        guests = [each for each in live.records.primitives() if each.agent in GUEST_AGENTS]
        params = next((each.params for each in sorted(guests, key=lambda guest: guest.id != name)), {})
        self._host = live.host
        self._uris = {node: libvirt_uri(params, node) for node in live.list_online() if node != live.here}
        self._warn = warn

    @functools.cached_property
    def configurations(self) -> tuple[OldConfiguration, ...]:
        """The definitions in all old configurations that can be read, the newest first."""
        texts = (*_read_own_files(self._host), *self._read_other_files(FOLDER, OLD_FILE))
        return tuple(sorted(filter(None, map(_parse, texts)), key=lambda old: old.version, reverse=True))

    def read_other_copies(self) -> list[definition_copies.NodeCopy]:
        """Return the other nodes' copies of the definitions."""
        folder, _, name = DEFINITION_COPY.path.rpartition("/")
        texts = self._read_other_files(folder, re.compile(re.escape(name)))
        return list(filter(None, (DEFINITION_COPY.load(text, definition_copies.NodeCopy) for text in texts)))

    def _read_other_files(self, folder: str, names: re.Pattern[str]) -> Iterator[bytes]:
        calls = [functools.partial(_read_files_at, self._host, uri, folder, names) for uri in self._uris.values()]
        answers = self._host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S + 1.0) if calls else []
        for node, answer in zip(self._uris, answers):
            if isinstance(answer, BaseException):
                self._warn(f"{node}: cannot read earlier definitions from this node, so some may be missing: {answer}")
            else:
                yield from answer

    def revisions(self, name: str, current: StoredDefinition | None) -> tuple[StoredDefinition, ...]:
        """Return all definitions that are known of a domain, each once, the newest first; also under earlier names."""
        uuid = parse_identity(current.xml.encode()).uuid if current else ""
        known = list(filter(None, (_find_definition(old.definitions, name, uuid) for old in self.configurations)))
        # By the order of the configurations: the clocks of the nodes may differ.
        by_change: dict[tuple[float, int], StoredDefinition] = {}
        for each in (*([current] if current else []), *known):
            by_change.setdefault((each.changed_at, each.revision), each)
        return tuple(by_change.values())

    def find_left_disks(self, domain: str, now: StoredDefinition, new: str) -> tuple[tuple[str, str, str], ...]:
        """Return each disk that a new definition has where the guest no longer writes since it moved: the disk,
        that place, and the one that the definition of now has.
        """
        changed = _changed_disks(now.xml, new)
        known = self.revisions(domain, now) if changed else ()
        left = {
            (disk, place)
            for after, before in zip(known, known[1:])
            if _has_moved_disks(after)
            for disk, place, _target in _changed_disks(before.xml, after.xml)
        }
        return tuple((disk, wanted, place) for disk, place, wanted in changed if (disk, wanted) in left)


def _find_definition(definitions: Mapping[str, StoredDefinition], name: str, uuid: str) -> StoredDefinition | None:
    """Return the definition with a UUID, or else that of a name."""
    # Few have it anywhere in their text, and there are hundreds to parse.
    candidates = (each for each in definitions.values() if uuid and uuid in each.xml.lower())
    return next((each for each in candidates if parse_identity(each.xml.encode()).uuid == uuid), definitions.get(name))


def _read_own_files(host: Host) -> Iterator[bytes]:
    for name in filter(OLD_FILE.fullmatch, host.list_names(FOLDER)):
        # One may be replaced while it is read.
        with contextlib.suppress(OSError, ValueError):
            yield host.read_bytes(f"{FOLDER}/{name}", cib.MAX_BYTES)


def _read_files_at(host: Host, uri: str, folder: str, names: re.Pattern[str]) -> tuple[bytes, ...]:
    libvirt.import_binding()
    there = libvirt_access.connect(host, uri, timeout=TIMEOUT_S)
    return there.read_files(folder, names, limit=TIMEOUT_S)


def _parse(text: bytes) -> OldConfiguration | None:
    """Return the definitions in a configuration; None if it has none, or is damaged."""
    if DEFINITIONS.place.encode() not in text:
        return None
    try:
        root = cib.parse_tree(text, "an old configuration")
        version = int(root.get("admin_epoch", "0")), int(root.get("epoch", "0"))
        return OldConfiguration(version=version, definitions=cib_definitions.read(root))
    except (ValueError, UserError, guest_definitions.DefinitionsError):
        return None


def _has_moved_disks(revision: StoredDefinition) -> bool:
    return revision.changed_by.startswith(guest_definitions.AGENT) or revision.changed_by.endswith(MOVED)


def _changed_disks(old: str, new: str) -> list[tuple[str, str, str]]:
    """Return the disks that lie elsewhere in another definition, each with both places."""
    before, after = (parse_lasting_disks(text) for text in (old, new))
    return [
        (disk, before[disk].image.label, after[disk].image.label)
        for disk in sorted(before.keys() & after.keys())
        if before[disk].image.label != after[disk].image.label
    ]


def follow_disks(revisions: tuple[StoredDefinition, ...], old: StoredDefinition) -> str:
    """Return the text of one of a guest's revisions, with its disks where they have moved since.

    An earlier image lacks what the guest has written after a snapshot. What a person edited is not followed.
    """
    xml = old.xml
    newer = revisions[: revisions.index(old) + 1][::-1]
    for before, after in zip(newer, newer[1:]):
        if _has_moved_disks(after):
            here = parse_lasting_disks(xml)
            moved = [
                disk
                for disk, source, _target in _changed_disks(before.xml, after.xml)
                if disk in here and here[disk].image.label == source
            ]
            xml = disk_sources.move_disks(xml, after.xml, moved)
            if after.changed_by.endswith(MOVED):
                for disk in moved:
                    storage = disk_elements.find_element(after.xml, disk)
                    xml = xml if storage is None else disk_elements.replace_storage(xml, disk, storage)
    return xml
