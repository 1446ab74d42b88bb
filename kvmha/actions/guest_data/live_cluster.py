"""What the running cluster has of a guest: its parameters, its definition, and its domain on this node."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.actions.guest_data.guest_view import ViewError
from kvmha.cluster.facts.records import GUEST_AGENTS, definition_path
from kvmha.cluster.state import node_facts
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Resource
from kvmha.policy.cluster.holds import DISK_COPY, MOVE
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.pacemaker.cib import Document, guest_definitions
from kvmha.tools.qemu import qemu_process


def are_guests_moved(snapshot: ClusterSnapshot) -> bool:
    """Tell whether guests are being moved, also from a node that is drained: nothing of backups begins meanwhile."""
    return any(each.kind in (MOVE, DISK_COPY) and not each.is_over(snapshot.at) for each in snapshot.own_constraints)


def find_running_guest(host: Host, document: Document, guest: str) -> GuestIdentity | None:
    """Return name and UUID of a guest's domain; None unless it runs on this node. Raises UserError."""
    params = find_params(document, guest)
    identity = qemu_process.find_marked_guest(host, guest)
    if identity is None:
        kept = node_facts.name_kept_definitions(guest_definitions.read(document.root))
        definition = node_facts.read_definition(host, definition_path(params), kept)
        identity = qemu_process.complete_identity(
            host, GuestIdentity(name=params.get("domain") or definition.name, uuid=definition.uuid.lower())
        )
    return None if qemu_process.read_status(host, identity) is None else identity


def may_run_here(host: Host, document: Document, guest: Resource) -> bool:
    """Tell whether the cluster has a guest on this node, or may soon: its QEMU is here before that."""
    try:
        return own_name(host) in guest.nodes or find_running_guest(host, document, guest.name) is not None
    except (CommandError, UserError):
        return True


def find_params(document: Document, guest: str) -> Mapping[str, str]:
    """Return the parameters of a guest's resource. Raises UserError if there is no such guest."""
    live = document.records
    guests = sorted(resource.id for resource in live.primitives() if resource.agent in GUEST_AGENTS)
    if guest not in guests:
        raise no_such("guest", guest, guests)
    return effective_params(live, guest)


def read_definition(host: Host, document: Document, guest: str) -> str:
    """Return the definition that a guest is started from. Raises UserError, ViewError."""
    path = definition_path(find_params(document, guest))
    kept = node_facts.name_kept_definitions(guest_definitions.read(document.root))
    if path in kept:
        return kept[path].decode()
    try:
        return host.read_user_text(path)
    except OSError as error:
        raise ViewError(guest, f"cannot read its definition {path}: {error.strerror}") from None
