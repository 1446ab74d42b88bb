"""The definitions that a cluster.yaml brings: files beside it, checked and completed as ``kvmha guest add`` does."""

from __future__ import annotations

import os

from kvmha.actions.admission import definition
from kvmha.actions.admission.author import Author
from kvmha.actions.admission.definition import list_uuids, refuse_taken_uuid
from kvmha.actions.guest_config import guest_limits
from kvmha.cluster.description import guest_sizes
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.features.apply import apply_plan
from kvmha.host import Host
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.domain.rate_limits import with_limits
from kvmha.tools.pacemaker import CIB_FILE, cib
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition


def read_definitions(
    host: Host, described: ClusterDescription, path: str, author: Author
) -> dict[str, StoredDefinition]:
    """Return the definitions that the description at this path brings, by domain. Raises UserError.

    A UUID, MAC address or machine type that a file leaves out is the one that the cluster has already.
    """
    if any(guest.config is None for guest in described.guests):
        _refuse_stopped_cluster(host)
    guests = [guest for guest in described.guests if guest.definition]
    stored = guest_sizes.query_stored(host) if guests else {}
    brought: dict[str, StoredDefinition] = {}
    uuids = list_uuids(stored)
    for guest in guests:
        source = os.path.join(os.path.dirname(path), guest.definition or "")
        new = definition.parse(definition.read_file(host, source), source)
        text, passwords = graphics_passwords.take_out(new.xml)
        text, _notes = definition.complete(host, text, stored[new.name].xml if new.name in stored else "")
        if guest.limits is not None:
            text = with_limits(text, guest_limits.expand(guest.name, text, guest.limits, is_complete=True))
        new = definition.parse(text, source)
        refuse_taken_uuid(uuids, new, source)
        uuids[new.name] = new.uuid
        brought[new.name] = StoredDefinition(
            xml=text, passwords=passwords, changed_at=author.at, changed_by=author.name, changed_on=author.node
        )
    return brought


def _refuse_stopped_cluster(host: Host) -> None:
    """Raise UserError if the cluster keeps definitions and is stopped on this node: guests would get new UUIDs."""
    try:
        saved = host.read_bytes(CIB_FILE, cib.MAX_BYTES)
    except (OSError, ValueError):
        return
    if DEFINITIONS.place.encode() in saved and apply_plan.read_live_cib(host) is None:
        remedy = "start the cluster here first, or run this on another node"
        raise UserError(
            f"the cluster is stopped on {host.name()}, so its guests' definitions cannot be read ({remedy})"
        )
