"""Ask the libvirt of each node which of the cluster's guests it runs, on the way that a migration takes.

Pacemaker looks for a guest on the other nodes only when they join. A monitor with role=Stopped would go on looking,
but its answer is acted on: a second copy has both stopped, and a failed monitor leads to a stop that may fence a node.
These questions change nothing.
"""

from __future__ import annotations

import functools
import os
import threading
from collections.abc import Collection, Iterable, Mapping

from kvmha.cluster.facts.records import GUEST_AGENTS, UUID, definition_path
from kvmha.cluster.state import disk_writers
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.missing_files import LIBVIRT_FOLDER, URI
from kvmha.cluster.state.node_facts import read_definition
from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.nodes import own_name
from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.policy.guests.run_state import DiskWriter, LibvirtAnswers
from kvmha.policy.hosts.node_facts import GuestDefinition
from kvmha.record import Record
from kvmha.tools import libvirt
from kvmha.tools.libvirt import migration_uri
from kvmha.tools.pacemaker.cib import Cib, Resource, is_true
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

SECOND_ROUND_S = 0.3
"""Seconds between two rounds of questions: one round may show a guest both before and after its move."""

# Seconds for an answer, as an idle daemon is started first; and between two checks that its node is still there.
ANSWER_S = 5.0
STILL_ONLINE_S = 2.0

OFFLINE_ANSWER_S = 1.0
"""Seconds for a node that is offline: it may be off, and a daemon that runs a guest is not idle."""

GIVEN_UP_S = 3600.0
"""Seconds after which a daemon that has not answered is asked again."""


class _Round(Record):
    """The answers of all nodes at about one moment."""

    domains: Mapping[str, Mapping[GuestIdentity, GuestState]]
    errors: Mapping[str, str]
    unreached: tuple[str, ...]


class NodeDomains:
    """Questions to the nodes' daemons.

    Invariant: one at a time to each. Nothing ends a thread that waits for a stopped daemon, and whoever keeps asking
    would leave one more each time. A question from the time when a node was offline does not hold up the others.
    """

    def __init__(self) -> None:
        self._questions: dict[tuple[str, bool], threading.Lock] = {}

    def query(
        self,
        host: Host,
        live: Cib,
        status: ClusterStatus,
        *,
        definitions: Iterable[GuestDefinition] = (),
        only: str = "",
    ) -> LibvirtAnswers:
        """Return what runs on the nodes; with ``only``, of one guest and on its own nodes.

        ``definitions`` are those that the caller has read already. Of a node that is offline, only copies count.
        """
        resources = (live.effective(resource) for resource in live.primitives() if only in ("", resource.id))
        guests = [each for each in resources if each.agent in GUEST_AGENTS and _is_in_system_qemu(each)]
        online = [node.name for node in status.nodes if node.is_online and not node.is_unclean and not node.is_guest]
        nodes = [node for node in online if guests and (not only or node in status.nodes_of(only))]
        offline = [node.name for node in status.nodes if not (node.is_online or node.is_unclean or node.is_guest)]
        uris = choose_uris(host, guests, [*nodes, *offline] if nodes and not only else nodes)
        if not uris:
            return LibvirtAnswers(unasked=tuple(nodes))
        known = {definition.path: definition for definition in definitions}
        identities = {guest.id: _read_identity(host, guest, known) for guest in guests}
        first = self._query_nodes(host, uris, offline)
        copies = _match(identities, first)
        if doubted := [name for name in copies if _differs(name, copies[name], first, status)]:
            host.sleep(SECOND_ROUND_S)
            second = self._query_nodes(host, {node: uris[node] for node in first.domains}, offline)
            again = _match(identities, second)
            later = LiveCluster(host).try_status()
            for name in doubted:
                if later is None or later.resource(name) != status.resource(name) or again.get(name) != copies[name]:
                    del copies[name]
        # Without a guest that migrates, the nodes need no way to each other.
        has_ways = any(is_true(guest.meta.get("allow-migrate", "")) for guest in guests)
        silent = {
            node: error
            for node, error in first.errors.items()
            if node in nodes
            and (has_ways or uris[node] == URI)
            and any(_may_run(live, guest, node, status) for guest in guests)
        }
        unasked = tuple(node for node in nodes if node not in first.domains and node not in silent)
        answered = tuple(node for node in nodes if node in first.domains)
        read = {guest.id: known[path] for guest in guests if (path := definition_path(guest.params)) in known}
        unknown = {node: _select_unknown(domains, identities.values()) for node, domains in first.domains.items()}
        writers = _find_writers(host, live, status, read, _query_definitions(host, uris, unknown)) if read else {}
        return LibvirtAnswers(
            answered=answered,
            silent=silent,
            unreached=first.unreached,
            unasked=unasked,
            copies=copies,
            disk_writers=writers,
        )

    def list_others(self, host: Host, live: Cib, status: ClusterStatus, node: str) -> tuple[str, ...]:
        """Return the domains of a node that the cluster does not run there. Raises CommandError."""
        guests = [each for each in map(live.effective, live.primitives()) if each.agent in GUEST_AGENTS]
        uri = choose_uris(host, guests, [node]).get(node)
        if uri is None:
            return ()
        own = [_read_identity(host, guest, {}) for guest in guests if node in status.nodes_of(guest.id)]
        others = _select_unknown(self._query_node(host, node, uri, is_online=True), own)
        return tuple(sorted(domain.name for domain in others))

    def _query_nodes(self, host: Host, uris: Mapping[str, str], offline: Collection[str]) -> _Round:
        calls = [
            functools.partial(self._query_node, host, node, uri, is_online=node not in offline)
            for node, uri in uris.items()
        ]
        domains = {}
        errors = {}
        unreached = []
        for node, answer in zip(uris, host.call_in_parallel(calls, what="libvirt", timeout=ANSWER_S + 1.0)):
            if isinstance(answer, CommandError):
                errors[node] = str(answer)
                if uris[node] != URI and isinstance(answer, (CommandTimeout, libvirt.LibvirtSilent)):
                    unreached.append(node)
            elif isinstance(answer, BaseException):
                raise answer
            else:
                domains[node] = answer
        return _Round(domains=domains, errors=errors, unreached=tuple(unreached))

    def _query_node(self, host: Host, node: str, uri: str, *, is_online: bool) -> Mapping[GuestIdentity, GuestState]:
        def refuse_lost_node() -> None:
            status = LiveCluster(host).try_status()
            if status is not None and not any(each.name == node and each.is_online for each in status.nodes):
                raise libvirt.LibvirtUnreachable("is on a node that has just been lost")

        call = functools.partial(self._list_domains, host, uri, is_online=is_online)
        timeout = ANSWER_S if is_online else OFFLINE_ANSWER_S
        return host.call_watched(call, refuse_lost_node, interval=STILL_ONLINE_S, what="libvirt", timeout=timeout)

    def _list_domains(self, host: Host, uri: str, *, is_online: bool) -> Mapping[GuestIdentity, GuestState]:
        question = self._questions.setdefault((uri, is_online), threading.Lock())
        if not question.acquire(blocking=False):
            raise libvirt.LibvirtSilent("has not answered the last question yet")
        try:
            connection = libvirt.Libvirt(host, uri, lambda: GIVEN_UP_S)
            connection.is_read_only = True
            return connection.list_active()
        finally:
            question.release()


def _is_in_system_qemu(guest: Resource) -> bool:
    return (guest.params.get("hypervisor") or URI) == URI


def _may_run(live: Cib, guest: Resource, node: str, status: ClusterStatus) -> bool:
    """Tell whether a node is of use to a guest; one that is there for its vote alone may have no libvirt."""
    if node in status.nodes_of(guest.id):
        return True
    is_standby = any(each.name == node and each.is_standby for each in status.nodes)
    return not is_standby and not _is_banned(live, guest.id, node)


def _is_banned(live: Cib, guest: str, node: str) -> bool:
    return any((each.resource, each.node, each.score) == (guest, node, "-INFINITY") for each in live.locations)


def choose_uris(host: Host, guests: list[Resource], nodes: list[str]) -> dict[str, str]:
    """Return where each node's libvirt is reached. Keys for TLS and ssh are root's, so other users lack those ways."""
    if not nodes or not host.exists(LIBVIRT_FOLDER):
        return {}
    try:
        libvirt.import_binding()
    except libvirt.LibvirtMissing:
        return {}
    here = own_name(host, nodes)
    params = max(guests, key=lambda guest: is_true(guest.meta.get("allow-migrate", ""))).params if guests else {}
    uris = {node: URI if node == here else libvirt_uri(params, node) for node in nodes}
    is_root = _is_root()
    return {
        node: uri for node, uri in uris.items() if is_root or uri == URI or migration_uri.transport_of(uri) == "tcp"
    }


def _is_root() -> bool:
    return os.geteuid() == 0


def _read_identity(host: Host, guest: Resource, known: Mapping[str, GuestDefinition]) -> GuestIdentity:
    """Return by what libvirt knows a guest; nothing if this node cannot tell."""
    path = definition_path(guest.params)
    domain = guest.params.get("domain", "")
    definition = known.get(path) or (read_definition(host, path) if guest.params.get("config") else None)
    if definition is not None and not definition.error:
        return GuestIdentity(name=definition.name, uuid=definition.uuid.lower())
    return GuestIdentity(uuid=domain.lower()) if UUID.fullmatch(domain) else GuestIdentity(name=domain)


def _select_unknown(domains: Iterable[GuestIdentity], guests: Iterable[GuestIdentity]) -> list[GuestIdentity]:
    labels = {label for guest in guests for label in (guest.name, guest.uuid)}
    return [domain for domain in domains if labels.isdisjoint((domain.name, domain.uuid))]


def _query_definitions(
    host: Host, uris: Mapping[str, str], domains: Mapping[str, list[GuestIdentity]]
) -> dict[tuple[str, str], str]:
    """Return the definitions of running domains by node and name, as far as their daemons answer."""

    def query(node: str) -> dict[tuple[str, str], str]:
        connection = libvirt.Libvirt(host, uris[node], lambda: ANSWER_S)
        connection.is_read_only = True
        return {(node, domain.name): xml for domain in domains[node] if (xml := connection.live_definition(domain))}

    calls = [functools.partial(query, node) for node in domains if domains[node]]
    answers = host.call_in_parallel(calls, what="libvirt", timeout=ANSWER_S) if calls else []
    return {key: xml for answer in answers if isinstance(answer, dict) for key, xml in answer.items()}


def _find_writers(
    host: Host,
    live: Cib,
    status: ClusterStatus,
    guests: Mapping[str, GuestDefinition],
    unknown: Mapping[tuple[str, str], str],
) -> dict[str, tuple[DiskWriter, ...]]:
    writers: dict[str, tuple[DiskWriter, ...]] = {}
    for (node, domain), xml in sorted(unknown.items()):
        is_here = node == own_name(host, (each.name for each in status.nodes))
        uses = disk_writers.read_disk_uses(host, xml, is_here=is_here)
        for name, definition in guests.items():
            runs_there = node in status.nodes_of(name)
            for writer in disk_writers.find_writers(
                definition, domain, node, uses, runs_there=runs_there, is_banned=_is_banned(live, name, node)
            ):
                writers[name] = (*writers.get(name, ()), writer)
    return writers


def _match(identities: Mapping[str, GuestIdentity], answers: _Round) -> dict[str, dict[str, GuestState]]:
    """Return the copies of each guest by node: by UUID, and by name unless that domain is another guest."""
    uuids = {identity.uuid for identity in identities.values()}
    copies: dict[str, dict[str, GuestState]] = {name: {} for name, each in identities.items() if each.label}
    for node, domains in answers.domains.items():
        by_uuid = {domain.uuid: state for domain, state in domains.items()}
        by_name = {domain.name: state for domain, state in domains.items() if domain.uuid not in uuids}
        for name, on_nodes in copies.items():
            identity = identities[name]
            if identity.uuid in by_uuid:
                on_nodes[node] = by_uuid[identity.uuid]
            elif identity.name in by_name:
                on_nodes[node] = by_name[identity.name]
    return copies


def _differs(name: str, copies: Mapping[str, GuestState], answers: _Round, status: ClusterStatus) -> bool:
    """Tell whether a guest is anywhere but on the one node on which the cluster has it."""
    nodes = status.nodes_of(name)
    return len(nodes) > 1 or copies.keys() != answers.domains.keys() & set(nodes)
