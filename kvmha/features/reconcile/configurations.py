"""Follow the configuration while nodes are away, so that nothing vanishes unseen if theirs wins."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha import alert
from kvmha.actions.guest_config import lost_configurations, old_configurations
from kvmha.alert import configuration_version
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.nodes.members import query_members
from kvmha.problem import Problem
from kvmha.storage import left_disks
from kvmha.store.attributes import LOST_CONFIGURATION
from kvmha.store.files import JOINED, OWN_CIB, SHARED_CIB
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.pacemaker import cib, node_attributes
from kvmha.tools.pacemaker.cib import Document, guest_definitions
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError
from kvmha.tools.qemu import qemu_process

TIMEOUT_S = 20.0


@on.change_of(*on.CLUSTER, on.members)
def follow_configuration(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Let the configuration of a lone node win, and keep one that has lost; tell whether no node is joining."""
    host = live.host
    is_alone = configuration_version.is_alone(live.status)
    if is_alone and configuration_version.may_win(live.status):
        # No fencing has done so if the other node has left in order, or the replicas were not up yet.
        configuration_version.raise_once(host)
    document = LiveCluster(host).document if is_alone else live.document
    away = {node.name for node in live.status.nodes if node.kind != "remote" and not node.is_online}
    if away and away.intersection(query_members(host, timeout=TIMEOUT_S)):
        return False
    try:
        if not is_alone and not JOINED.exists(host):
            _keep_if_lost(live, document, say)
            JOINED.write_text(host)
        if is_alone:
            JOINED.remove(host)
        else:
            configuration_version.forget_raise(host)
        if away:
            _follow_own(host, document)
        else:
            _follow_shared(host, document)
    except OSError:
        # The status reports a file system that cannot be written.
        return not OWN_CIB.exists(host)
    return True


def _follow_own(host: Host, document: Document) -> None:
    last = _read(host, OWN_CIB.path) or _read(host, SHARED_CIB.path)
    if last is None:
        _write(host, SHARED_CIB.path, document)
    else:
        for mark in _mark_left_disks(host, last, document):
            left_disks.write_beside(host, mark)
    _write(host, OWN_CIB.path, document)


def _follow_shared(host: Host, document: Document) -> None:
    if OWN_CIB.exists(host):
        marks = left_disks.keep(host)
        definitions = lost_configurations.read_definitions(document).values() if marks else ()
        needed = {mark for stored in definitions for mark in left_disks.select_newer(marks, stored)}
        for mark in marks:
            if mark not in needed:
                left_disks.remove_beside(host, mark)
        OWN_CIB.remove(host)
    _write(host, SHARED_CIB.path, document)


def _mark_left_disks(host: Host, last: Document, document: Document) -> list[left_disks.LeftDisk]:
    """Mark the disks that were replaced between two configurations, by whatever command, and return the marks."""
    definitions = lost_configurations.read_definitions(last).values()
    before = {parse_identity(each.xml.encode()).uuid: each for each in definitions}
    marks = []
    for stored in lost_configurations.read_definitions(document).values():
        marks += left_disks.compare(before.get(parse_identity(stored.xml.encode()).uuid, stored), stored)
    if marks:
        left_disks.keep(host, marks)
    return marks


def _keep_if_lost(live: LiveCluster, document: Document, say: Callable[[str], None]) -> None:
    host = live.host
    shared = _read(host, SHARED_CIB.path)
    seen = _read(host, OWN_CIB.path)
    if shared is None or seen is None or _read_version(document)[0] <= _read_version(seen)[0]:
        return
    own = _find_last_own(host, seen)
    _mark_left_disks(host, seen, own)
    if missing := lost_configurations.find_missing(shared, own, document):
        folder = lost_configurations.keep(host, own, missing)
        lost_configurations.set_resources_aside(host, own, document, folder)
        summary = lost_configurations.summarize(missing)
        message = f"its configuration was replaced when it joined, and is kept in {folder}"
        say(f"{live.here}: {message}")
        alert.tell(
            host, Problem(code="configuration-lost", subject=live.here, said=f"{message}; missing now: {summary}")
        )
    _write(host, OWN_CIB.path, document)


def _find_last_own(host: Host, seen: Document) -> Document:
    """Return the configuration with its changes after the last look, if Pacemaker still has them among its old ones."""
    documents = [seen]
    for name in filter(old_configurations.OLD_FILE.fullmatch, host.list_names(old_configurations.FOLDER)):
        old = _read(host, f"{old_configurations.FOLDER}/{name}")
        if old is not None and _read_version(old)[0] == _read_version(seen)[0]:
            documents.append(old)
    return max(documents, key=_read_version)


def _read_version(document: Document) -> tuple[int, int]:
    return int(document.root.get("admin_epoch", "0")), int(document.root.get("epoch", "0"))


def _read(host: Host, path: str) -> Document | None:
    with contextlib.suppress(OSError, ValueError, UserError):
        return cib.load(host.read_bytes(path, cib.MAX_BYTES).decode(), path)
    return None


def _write(host: Host, path: str, document: Document) -> None:
    kept = _read(host, path)
    if kept is None or _read_version(kept) != _read_version(document):
        root = document.copy_tree()
        for status in root.iterfind("status"):
            status.clear()
        host.write(path, cib.format_tree(root), mode=0o600)


@on.change_of(on.status, on.lost_configurations)
def publish_lost(live: LiveCluster) -> bool:
    """Tell all nodes what is missing of this node's configuration; tell whether that is done."""
    text = lost_configurations.make_attribute(live.host)
    node = live.status.node(live.here)
    if node is None or LOST_CONFIGURATION.find(node.attributes) == text:
        return True
    if not LiveCluster(live.host).is_quiet():
        return False
    node_attributes.write(live.host, LOST_CONFIGURATION, text, timeout=TIMEOUT_S)
    return True


@on.change_of(*on.CLUSTER, on.domains)
def share_left_disks(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Take the other nodes' marks, and override those of disks that are in use here; tell whether that is done.

    Somebody has accepted a loss then, before the node with the mark was back. The guest has gone on from there.
    """
    host = live.host
    marks = left_disks.keep(host)
    definitions = lost_configurations.read_definitions(live.document) if marks else {}
    for name, stored in definitions.items():
        newer = left_disks.select_newer(marks, stored)
        running = qemu_process.read_status_xml(host, parse_identity(stored.xml.encode())) if newer else ""
        if not running:
            continue
        if not {mark.source for mark in newer} <= {disk.image.label for disk in parse_lasting_disks(running).values()}:
            continue
        if not LiveCluster(host).is_quiet():
            return False
        try:
            guest_definitions.replace(host, name, stored, left_disks.override(stored, newer), timeout=TIMEOUT_S)
        except DefinitionsError:
            return False
        say(f"{name}: stays on {newer[0].source}, which it had left for {newer[0].successor} in a lost configuration")
    return True
