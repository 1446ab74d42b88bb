"""Remove a guest from the cluster: stopped first, while the cluster still knows how. Its disks stay."""

from __future__ import annotations

from kvmha.cluster import merge, stored_description
from kvmha.errors import UserError
from kvmha.guests import live_description, overview, resource_change, safety
from kvmha.guests.change import find_guest, read_definitions
from kvmha.policy import firmware_copies
from kvmha.record import Record
from kvmha.tools import cib, crm_resource
from kvmha.tools.cib import guest_definitions as cib_definitions
from kvmha.tools.cib import own_properties
from kvmha.tools.domain import graphics_passwords

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any as Element

    from kvmha.cluster.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.tools.guest_definitions import StoredDefinition

FOLDER = "/var/lib/kvmha/guests"
"""Where definitions are kept that the cluster has no more."""

IDLE_TIMEOUT_S = 600.0
"""Seconds for the cluster to stop a guest: its own timeout may be long."""


class Removal(Record):
    """What was removed."""

    name: str
    definition: str
    """The file with its definition; empty if none was found."""
    constraints: tuple[str, ...]


def remove_guest(host: Host, name: str, described: ClusterDescription | None) -> Removal:
    """Stop a guest, keep its definition in a file, and remove it from the cluster. Raises UserError, CommandError."""
    root = cib.parse_tree(cib.query(host))
    resource, stored = find_guest(root, name), read_definitions(root)
    domain, path = overview.domain_name(resource), resource.params.get("config", "")
    # A run that was interrupted may have left a definition that the guest does not start from.
    is_kept = bool(resource.params.get("definition"))
    if is_kept and domain in stored:
        path = _write_definition(host, domain, stored[domain])
    _stop_guest(host, name)
    removed: list[str] = []

    def edit(root: Element) -> None:
        definitions = read_definitions(root)
        if domain in definitions:
            if is_kept:
                # Its stop may have taken over disks that had moved.
                _write_definition(host, domain, definitions[domain])
            cib_definitions.write(root, {other: kept for other, kept in definitions.items() if other != domain})
        live = cib.parse(cib.format_tree(root))
        base = live_description.describe(host, live) if described is None else described
        before = live_description.with_live_guests(base, live)
        resource_change.apply_change(root, name, before, resource_change.without_guest(before, name))
        own_properties.remove(root, firmware_copies.BLOCK, firmware_copies.property_name(name))
        removed[:] = resource_change.remove_resource(root, name)
        stored_description.remove_guest(root, name)

    cib.apply_edit(host, edit)
    return Removal(name=name, definition=path, constraints=tuple(removed))


def _write_definition(host: Host, domain: str, kept: StoredDefinition) -> str:
    """Write a definition, passwords included, to a file, and return its path."""
    path = f"{FOLDER}/{domain}.xml"
    host.write(path, graphics_passwords.put_back(kept.xml, kept.passwords), mode=0o600)
    return path


def _stop_guest(host: Host, name: str) -> None:
    """Stop a guest. Raises UserError if it runs on; after that and any interruption the cluster runs it again."""
    cib.apply_edit(host, lambda root: merge.stop_resources(root, [name]))
    try:
        crm_resource.wait_idle(host, timeout=IDLE_TIMEOUT_S)
        status = safety.query_status(host).resource(name)
        if status is not None and status.nodes:
            state = "not managed" if not status.is_managed else "still running after its stop"
            raise UserError(f"{name}: {state}, on {', '.join(status.nodes)} (see kvmha status; it was not removed)")
    except BaseException:
        cib.apply_edit(host, lambda root: merge.cancel_removal(root, [name]))
        raise
