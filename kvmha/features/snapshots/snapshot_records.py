"""What a snapshot has beside its disks: a name, a note, and the guest's definition, UEFI variables and TPM.

It is one archive that only root reads, on each node that can restore the snapshot. One that was away asks the others.
"""

from __future__ import annotations

import contextlib
import functools
import json
import re
from collections.abc import Callable, Collection, Mapping
from typing import TypeVar

from kvmha.actions.guest_config import change
from kvmha.actions.guest_data import guest_files, live_cluster
from kvmha.actions.guest_data.removed_snapshots import remove_record
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.errors import UserError
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.firmware import copies
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.store.files import SNAPSHOT_RECORDS
from kvmha.tools import libvirt
from kvmha.tools.domain import DomainXmlError, parse_identity
from kvmha.tools.pacemaker.cib import Document

T = TypeVar("T")

INDEX = "snapshot.json"

NAME = re.compile(r"\w[\w.+-]{0,63}")
ID = re.compile(r"[0-9a-f]{8}")
DATE = re.compile(r"20[0-9]{2}[01][0-9][0-3][0-9]")
"""One id in half a million looks like that."""

LONGEST_NOTE = 500

TIMEOUT_S = 20.0


class SnapshotRecord(Record):
    """The archive's content."""

    name: str = ""
    note: str = ""
    definition: str = ""
    """As the cluster has kept it, with its passwords; empty for a guest that starts from a file."""
    firmware: Mapping[str, bytes] = {}


def parse_label(guest: str, name: str | None, note: str) -> SnapshotRecord:
    """Return a record with a name, if one is given, and a note. Raises UserError."""
    if name is not None and (not NAME.fullmatch(name) or (ID.fullmatch(name) and not DATE.fullmatch(name))):
        expected = "up to 64 letters, digits, ., _, + and -, and not 8 hexadecimal digits, as an id has"
        raise UserError(about(guest, f"--name: not valid: {json.dumps(name)} (expected {expected})"))
    if not note.isprintable() or len(note) > LONGEST_NOTE:
        raise UserError(about(guest, f"--note: not valid (expected one line of {LONGEST_NOTE} characters at most)"))
    return SnapshotRecord(name=name or "", note=note)


def read_state(
    host: Host, document: Document, images: GuestImages, label: SnapshotRecord, warn: Callable[[str], None]
) -> SnapshotRecord:
    """Return a record with what a guest has now; it runs here, or is stopped."""
    params = live_cluster.find_params(document, images.guest)
    files = {}
    try:
        if images.identity is not None:
            files = guest_files.read_guest_files(host, images.definition)
        else:
            files = guest_files.read_stopped_guest_files(host, images.guest, params, images.definition)
    except (CommandError, OSError) as error:
        warn(f"{images.guest}: the snapshot lacks its UEFI variables and TPM: {error}")
    return label.replace(
        definition=change.read_kept_text(document, images.guest) if params.get("definition") else "",
        firmware={name: content for name, content in files.items() if name != "domain.xml"},
    )


def _pack(record: SnapshotRecord) -> bytes:
    index = {"name": record.name, "note": record.note, "definition": record.definition}
    return copies.pack({INDEX: SNAPSHOT_RECORDS.render(index).encode(), **record.firmware})


def _unpack(packed: bytes) -> SnapshotRecord | None:
    """Return the record of an archive; None if that is damaged, or of a newer kvmha."""
    files = copies.unpack(packed)
    record = SNAPSHOT_RECORDS.load(files.pop(INDEX, b""), SnapshotRecord)
    return record.replace(firmware=files) if record else None


class SnapshotRecords:
    """The records of one guest, on this node and the others that are online. It may have been removed."""

    def __init__(self, host: Host, cluster: ClusterSnapshot, document: Document, guest: str) -> None:
        self._host = host
        self._folder = ""
        self._params = dict[str, str]()
        with contextlib.suppress(UserError, CommandError, DomainXmlError):
            self._params = dict(live_cluster.find_params(document, guest))
            uuid = parse_identity(live_cluster.read_definition(host, document, guest).encode()).uuid
            self._folder = f"{SNAPSHOT_RECORDS.path}/{uuid or guest}"
        online = [node.name for node in cluster.members if node.is_online]
        self._peers = [node for node in online if self._folder and node != own_name(host, online)]

    def write(self, snapshot_id: str, record: SnapshotRecord, nodes: Collection[str] | None) -> dict[str, str]:
        """Keep a record here, and on these nodes or on all; return why nodes lack it, by node. Raises OSError."""
        path = self._path(snapshot_id)
        packed = _pack(record)
        self._host.write(path, packed, mode=0o600)
        answers = self._query_peers(lambda peer: peer.write_secret_file(path, packed, limit=TIMEOUT_S), nodes)
        return {node: str(answer) for node, answer in answers.items() if answer is not None}

    def read(self, ids: Collection[str]) -> dict[str, SnapshotRecord]:
        """Return the records of these snapshots by id, as far as a node has them."""
        records = {}
        if self._folder:
            for snapshot_id in ids:
                with contextlib.suppress(OSError):
                    records[snapshot_id] = _unpack(self._host.read_bytes(self._path(snapshot_id), copies.MAX_BYTES))
        lacking = [snapshot_id for snapshot_id in ids if records.get(snapshot_id) is None]

        def fetch(peer: libvirt.Libvirt) -> dict[str, SnapshotRecord | None]:
            folder = peer.read_folder(self._folder)
            present = (each for each in lacking if folder is not None and f"{each}.tar.gz" in folder.names)
            return {each: _unpack(peer.read_file(self._path(each), limit=TIMEOUT_S) or b"") for each in present}

        if lacking:
            for answer in self._query_peers(fetch).values():
                if isinstance(answer, dict):
                    records.update({key: record for key, record in answer.items() if record is not None})
        return {snapshot_id: record for snapshot_id, record in records.items() if record is not None}

    def remove(self, snapshot_id: str) -> None:
        """Remove a record from the nodes that answer. One that stays does no harm: no snapshot has its id."""
        with contextlib.suppress(OSError):
            remove_record(self._host, snapshot_id)
        self._query_peers(lambda peer: peer.remove_file(self._path(snapshot_id)))

    def _path(self, snapshot_id: str) -> str:
        return f"{self._folder}/{snapshot_id}.tar.gz"

    def _query_peers(
        self, query: Callable[[libvirt.Libvirt], T], nodes: Collection[str] | None = None
    ) -> dict[str, T | BaseException]:
        """Return the answer or the error of each other node."""
        names = [node for node in self._peers if nodes is None or node in nodes]
        if not names:
            return {}
        libvirt.import_binding()
        peers = (libvirt.Libvirt(self._host, libvirt_uri(self._params, node), lambda: TIMEOUT_S) for node in names)
        calls = [functools.partial(query, peer) for peer in peers]
        return dict(zip(names, self._host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S + 1.0)))
