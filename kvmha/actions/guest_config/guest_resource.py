"""A guest of the running cluster: its resource, where it runs, and the way to libvirt on each node."""

from __future__ import annotations

from typing import Any

from kvmha.actions.guest_config.blocked_guest import find_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.ocf.spec import parse_params
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.policy.guests import guest_state
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.migration_preflight import PAUSED_FOR_ROOM
from kvmha.policy.values.formats import format_list
from kvmha.remedy import about, advise
from kvmha.resources.virtual_domain import definition
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.domain import DomainXmlError, parse_identity
from kvmha.tools.libvirt import Libvirt, LibvirtError
from kvmha.tools.pacemaker import cib, guest_definitions
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import own_properties
from kvmha.tools.qemu import qemu_process

CONTAINER_AGENTS = ("ocf:heartbeat:podman", "ocf:heartbeat:docker")

QUERY_TIMEOUT_S = 30.0
"""Seconds for all questions to one hypervisor."""


class GuestResource:
    """A guest: its resource, its parameters, the nodes that run it, and connections to their libvirt."""

    def __init__(self, live: LiveCluster, name: str) -> None:
        """Raise UserError if there is none of that name."""
        self.name = name
        self.host = live.host
        self._live = live
        resource = live.records.resource(name)
        if resource is not None and (resource.kind == "bundle" or resource.agent in CONTAINER_AGENTS):
            remedy = advise(f"pcs resource move {name}", "stops it") + ", and starts it on another node"
            raise UserError(about(name, "a container cannot migrate while it runs: Pacemaker only restarts it"), remedy)
        if resource is None or resource.kind != "primitive" or live.records.effective(resource).agent != GUEST_AGENT:
            raise UserError(f"no such guest: {name or repr(name)} ({_format_guests(live)})")
        self.resource = live.records.effective(resource)
        self._params, _errors = parse_params(PARAMS, dict(self.resource.params))
        status = live.status.resource(name)
        self.listed_nodes = status.nodes if status is not None else ()
        """Where the cluster has it: after a failed migration on the target too."""
        self.blocked_on = find_source(live.document.root, status)
        """The source of a failed migration that blocks it."""
        self.nodes = (self.blocked_on,) if self.blocked_on else self.listed_nodes
        # What a failed move has blocked is unmanaged as well, until the next one has that forgotten.
        self.is_managed = status is None or status.is_managed or status.is_blocked
        self.timeout_s = (cib.parse_timeout_ms(self._operation_field("migrate_to", "timeout")) or 120_000) / 1000
        self.identity = self._read_identity()
        self.is_persistent = False
        """Its definition is libvirt's, and goes along with a live move."""

    def param(self, name: str) -> Any:
        """Return the value of an agent's parameter: str, int, bool, or None for an integer that is not set."""
        return self._params[name]

    @property
    def source(self) -> str:
        """The node that runs the guest. Raises UserError if it runs on none or on several."""
        if len(self.nodes) != 1:
            where = f"on {format_list(self.nodes)}" if self.nodes else "nowhere"
            raise UserError(about(self.name, f"runs {where} (only a guest that runs on one node can migrate)"))
        return self.nodes[0]

    @property
    def on_fail(self) -> str:
        """The on-fail of migrate_to; empty for the default, a stop on both nodes and a start."""
        return self._operation_field("migrate_to", "on_fail")

    @property
    def holds_disks(self) -> bool:
        """Tell whether it promotes DRBD resources itself."""
        return bool(self.param("drbd_resources"))

    @property
    def required_resources(self) -> tuple[str, ...]:
        """The resources that it must run with, such as the clone of its disk."""
        colocations = [
            each for each in self._live.records.colocations if each.resource == self.name and not each.is_on_any_node
        ]
        return tuple(colocation.with_resource for colocation in colocations if (parse_score(colocation.score) or 0) > 0)

    @property
    def is_pinned(self) -> bool:
        """Tell whether a resource-stickiness of INFINITY keeps it, or a required resource, on its node."""
        resources = [
            self._live.records.effective(primitive)
            for primitive in self._live.records.primitives()
            if primitive.id in self.required_resources
        ]
        return any(
            (parse_score(resource.meta.get("resource-stickiness", "0")) or 0) >= INFINITY
            for resource in (self.resource, *resources)
        )

    @property
    def pinning_constraint(self) -> str:
        """The constraint that keeps it on its node with INFINITY, as ``pcs resource move`` leaves one; or empty."""
        constraints = [
            location.id
            for location in self._live.records.locations
            if location.resource == self.name
            and location.node in self.nodes
            and (parse_score(location.score) or 0) >= INFINITY
        ]
        return constraints[0] if constraints else ""

    @property
    def is_movable(self) -> bool:
        """Tell whether the cluster moves it live."""
        return cib.is_true(self.resource.meta.get("allow-migrate", "false"))

    def libvirt(self, node: str) -> Libvirt:
        """Return a new connection to the hypervisor of a node."""
        deadline = self.host.now() + QUERY_TIMEOUT_S
        return Libvirt(self.host, self._libvirt_uri(node), lambda: max(deadline - self.host.now(), 0.1))

    def reusable_libvirt(self, node: str, timeout_s: float = QUERY_TIMEOUT_S) -> Libvirt:
        """Return a connection for repeated queries, each with its own timeout."""
        return Libvirt(self.host, self._libvirt_uri(node), lambda: timeout_s)

    def _libvirt_uri(self, node: str) -> str:
        if node == self._live.here:
            return str(self.param("hypervisor"))
        return migration_parameters.peer_uri(self, node)

    def read_definition(self) -> tuple[str, str]:
        """Return the definition and the state of the guest: of the running domain, else what it starts from.

        What libvirt says of the running domain is taken over into ``identity`` and ``is_persistent``.
        """
        if len(self.nodes) != 1:
            return self._read_stored_definition(), "not running"
        source = self.nodes[0]
        try:
            libvirt = self.libvirt(source)
            domain = libvirt.domain(self.identity)
            xml = libvirt.live_definition(self.identity)
        except LibvirtError as error:
            return self._read_stored_definition(), f"unknown (libvirt on {source}: {error})"
        if domain is None or not xml:
            return self._read_stored_definition(), "not running"
        self.identity = domain.identity
        self.is_persistent = domain.is_persistent and definition.is_kept_by_libvirt(self)
        if (domain.seen.state, domain.seen.reason) == ("paused", "user") and qemu_process.parse_no_room_mark(xml):
            return xml, PAUSED_FOR_ROOM
        is_stalled = (domain.seen.state, domain.seen.reason) == guest_state.IO_ERROR
        return xml, guest_state.PAUSED_BY_IO_ERROR if is_stalled else domain.seen.state

    def _read_stored_definition(self) -> str:
        """Return the definition that the cluster keeps, or the file on this node; empty if it cannot be read."""
        try:
            if self.param("definition"):
                properties = own_properties.read(self._live.records, DEFINITIONS)
                stored = guest_definitions.from_properties(properties).get(self.identity.name)
                return stored.xml if stored is not None else ""
            return self.host.read_user_text(str(self.param("config")))
        except (OSError, guest_definitions.DefinitionsError):
            return ""

    def _operation_field(self, name: str, field: str) -> str:
        operation = self._live.records.operation(self.resource, name)
        return str(getattr(operation, field)) if operation is not None else ""

    def _read_identity(self) -> GuestIdentity:
        """Return its name and UUID: from the definition where this node has it, else by the parameter domain."""
        domain = str(self.param("domain"))
        if domain:
            return GuestIdentity(name=domain)
        path = str(self.param("config"))
        try:
            return parse_identity(self.host.read_bytes(path))
        except (OSError, DomainXmlError) as error:
            raise UserError(about(self.name, f"definition {path} cannot be read on this node: {error}")) from None


def list_guests_on(live: LiveCluster, node: str) -> tuple[GuestResource, ...]:
    """Return the guests that a node runs, by name."""
    statuses = filter(None, map(live.status.resource, _list_names(live)))
    listed = (GuestResource(live, status.name) for status in statuses if node in status.nodes)
    return tuple(guest for guest in listed if node in guest.nodes)


def _list_names(live: LiveCluster) -> list[str]:
    return sorted(each.id for each in live.records.primitives() if live.records.effective(each).agent == GUEST_AGENT)


def _format_guests(live: LiveCluster) -> str:
    names = _list_names(live)
    return f"guests: {', '.join(names)}" if names else f"no resource has the agent {GUEST_AGENT}"
