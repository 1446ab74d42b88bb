"""A node's copy of the stored definitions, for when another tool has deleted the cluster's properties.

kvmha cluster watch writes it. A reader brings it up to date from the configurations that Pacemaker has saved since.

Invariant: a copy is current only if its node has missed no configuration that may have had a later definition, or if
such a node has the same. Any other may name a disk that the guest has left, and starts nothing.

Agents read it too, so this module needs no library.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
from xml.etree import ElementTree

from kvmha.record import Record, plain
from kvmha.store.attributes import DEFINITIONS_SEAL
from kvmha.store.blocks import COPIED, DEFINITIONS, PLACES
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools.pacemaker import CIB_FOLDER, guest_definitions, node_attributes
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError, StoredDefinition

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host


SAVED_FILE = re.compile(r"cib\.xml|cib-[0-9]+\.raw")

SAVE_S = 2.0
"""For Pacemaker to save a change."""

TIMEOUT_S = 10.0


class Configuration(Record):
    """What one version of the cluster's configuration has."""

    version: tuple[int, ...]
    """admin_epoch and epoch."""
    definitions: Mapping[str, StoredDefinition]
    records: Mapping[str, Mapping[str, str]]
    needed: tuple[str, ...]
    """The domains of the resources that start from a stored definition."""

    @property
    def missing(self) -> list[str]:
        """Those of them that have none."""
        return sorted(set(self.needed) - self.definitions.keys())


class CopiedDefinition(Record):
    """A definition, and the last version of the configuration in which this node has seen it."""

    stored: StoredDefinition
    seen_in: tuple[int, ...]
    is_current: bool = True


class NodeCopy(Record):
    """What a node knows at one version of the configuration."""

    version: tuple[int, ...] = (0, 0)
    guests: Mapping[str, CopiedDefinition] = {}
    records: Mapping[str, Mapping[str, str]] = {}
    lost_records: Mapping[str, Mapping[str, str]] = {}
    """The blocks that have vanished together with definitions."""

    @property
    def current(self) -> dict[str, StoredDefinition]:
        """The definitions that a start may use, by domain."""
        return {name: each.stored for name, each in self.guests.items() if each.is_current}


def query(host: Host, node: str, cib: str = "") -> NodeCopy:
    """Return this node's copy as of the live CIB, which the caller may have read already. Raises CommandError."""
    copy = DEFINITION_COPY.read(host, NodeCopy) or NodeCopy()
    if not copy.guests:
        return copy
    try:
        live = parse_configuration(cib or host.run("cibadmin", "--query", timeout=TIMEOUT_S).out)
    except (DefinitionsError, ElementTree.ParseError):
        return NodeCopy()
    return _catch_up(host, node, copy, live)


def renew(host: Host, node: str, cib: str) -> bool:
    """Bring this node's file up to the live CIB; tell whether it has no doubt left. Raises CommandError."""
    if " dc-uuid=" not in cib:
        # Until this node has joined, that is the configuration from its own disk.
        return False
    before = DEFINITION_COPY.read(host, NodeCopy) or NodeCopy()
    try:
        live = parse_configuration(cib)
        if not before.guests and not live.needed:
            return True
        copy = _catch_up(host, node, before, live)
        if copy != before:
            DEFINITION_COPY.write(host, copy)
    except (DefinitionsError, OSError):
        # The status reports both, and the old file still says what was true at its version.
        return True
    is_current = all(copy.guests[name].is_current for name in live.missing if name in copy.guests)
    node_attributes.write(
        host, DEFINITIONS_SEAL, _make_seal(copy, live) if is_current else "doubtful", timeout=TIMEOUT_S
    )
    return is_current


def parse_configuration(text: str | bytes) -> Configuration:
    """Read a CIB; damaged definitions count as none. Raises ParseError, and DefinitionsError for a newer format."""
    root = ElementTree.fromstring(text)
    blocks = {each.get("id"): _read_pairs(each, "nvpair") for each in root.iterfind("configuration/crm_config/*")}
    try:
        definitions = guest_definitions.from_properties(blocks.get(DEFINITIONS.place, {}))
    except guest_definitions.DamagedError:
        definitions = {}
    templates = {each.get("id"): _read_pairs(each, "instance_attributes/nvpair") for each in root.iter("template")}
    needed = []
    for primitive in root.iterfind("configuration/resources//primitive"):
        params = templates.get(primitive.get("template"), {}) | _read_pairs(primitive, "instance_attributes/nvpair")
        if params.get("definition") and params.get("domain"):
            needed.append(params["domain"])
    return Configuration(
        version=(int(root.get("admin_epoch", "0")), int(root.get("epoch", "0"))),
        definitions=definitions,
        records={name: blocks[name] for name in COPIED if blocks.get(name)},
        needed=tuple(needed),
    )


def _read_pairs(element: ElementTree.Element, path: str) -> dict[str, str]:
    return {pair.get("name", ""): pair.get("value", "") for pair in element.iterfind(path)}


def _catch_up(host: Host, node: str, copy: NodeCopy, live: Configuration) -> NodeCopy:
    if live.definitions and not live.missing:
        return _advance(copy, live, has_stayed=False)
    # A node that has a seal has been a member since it wrote that.
    seals = node_attributes.try_of_all_nodes(host, DEFINITIONS_SEAL, timeout=TIMEOUT_S)
    saved = _wait_for_saved(host, copy, live)
    # Pacemaker keeps its last 100.
    has_stayed = node in seals and any(version <= copy.version for version in saved)
    for version in sorted(each for each in saved if copy.version < each < live.version):
        try:
            copy = _advance(copy, parse_configuration(saved[version]), has_stayed=has_stayed)
        except (DefinitionsError, ElementTree.ParseError):
            has_stayed = False
    # After one failure, as on a full /var, Pacemaker saves no more.
    copy = _advance(copy, live, has_stayed=has_stayed and _reaches(saved, live))
    if _make_seal(copy, live) not in seals.values():
        return copy
    confirmed = {name: each.replace(is_current=True) for name, each in copy.guests.items() if name in live.missing}
    return copy.replace(guests={**copy.guests, **confirmed})


def _advance(copy: NodeCopy, new: Configuration, *, has_stayed: bool) -> NodeCopy:
    """Return a copy after the next configuration that is known.

    Pacemaker saves changes that come at one time as one. So a node that ``has_stayed`` may skip versions, but not the
    last one that had a definition.
    """
    is_same_cluster = new.version >= copy.version and (has_stayed or new.version[0] == copy.version[0])
    is_next = new.version[1] - copy.version[1] in (0, 1)
    guests = {name: CopiedDefinition(stored=stored, seen_in=new.version) for name, stored in new.definitions.items()}
    lost = dict(copy.lost_records) if new.missing or not new.definitions else {}
    for name in sorted(copy.guests.keys() - new.definitions.keys()):
        old = copy.guests[name]
        has_just_gone = old.seen_in == copy.version
        if name not in new.needed and new.definitions and old.is_current:
            # It was removed. If all have gone, the cluster may be built anew, and a person may ask for them.
            continue
        has_seen_all = is_same_cluster and (is_next or (has_stayed and not has_just_gone))
        guests[name] = old.replace(is_current=old.is_current and has_seen_all and name in new.needed)
        if has_just_gone:
            lost |= {block: values for block, values in copy.records.items() if block not in new.records}
    return NodeCopy(version=new.version, guests=guests, records=new.records, lost_records=lost)


def _make_seal(copy: NodeCopy, live: Configuration) -> str:
    """Return what is equal on nodes with the same copies of the missing definitions, at the same version."""
    definitions = [
        plain(copy.guests[name].stored.replace(passwords={})) for name in live.missing if name in copy.guests
    ]
    content = (live.version, definitions, copy.lost_records.get(PLACES.place))
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


def _wait_for_saved(host: Host, copy: NodeCopy, live: Configuration) -> dict[tuple[int, ...], bytes]:
    """Return by version the configurations that Pacemaker has saved on this node, if the copy is behind."""
    saved: dict[tuple[int, ...], bytes] = {}
    if copy.version < live.version:
        for _ in host.poll(SAVE_S, 0.5):
            with contextlib.suppress(OSError, ValueError):
                names = filter(SAVED_FILE.fullmatch, host.list_names(CIB_FOLDER))
                texts = (host.read_bytes(f"{CIB_FOLDER}/{name}", DEFINITION_COPY.most_bytes) for name in names)
                saved = {version: text for text in texts if (version := _parse_version(text))}
            if _reaches(saved, live):
                break
    return saved


def _reaches(saved: Mapping[tuple[int, ...], bytes], live: Configuration) -> bool:
    return bool(saved) and max(saved)[1] >= live.version[1] - 1


def _parse_version(text: bytes) -> tuple[int, ...]:
    admin_epoch = re.search(rb'<cib[^>]*\sadmin_epoch="(\d+)"', text)
    epoch = re.search(rb'<cib[^>]*\sepoch="(\d+)"', text)
    return (int(admin_epoch[1]), int(epoch[1])) if admin_epoch and epoch else ()
