"""Check that the target node of a migration has the guest's definition, and no other domain of its name or UUID."""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain import definition
from kvmha.tools.domain import DomainXmlError, parse_identity

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain.migration.migration_parameters import HasParameters
    from kvmha.tools.libvirt import Libvirt

FILE_LIMIT = 10.0
"""Seconds to read the definition through libvirt, which opens every file of the folder first."""


def definition_error(agent: HasParameters, guest: GuestIdentity, peer: Libvirt, *, is_persistent: bool) -> str:
    """Return why a node cannot manage a guest, to follow the node's name; empty if it can.

    ``is_persistent`` says that the guest's definition migrates with it. Raises LibvirtError if the node cannot be
    asked.
    """
    reason = _namesake_error(guest, peer)
    if reason:
        return reason
    if agent.param("config"):
        return _file_error(agent.param("config"), guest, peer)
    if not definition.is_kept_by_libvirt(agent):
        # The cluster keeps it, for the target too.
        return ""
    if not is_persistent and peer.persistent_domain(guest) is None:
        return f"has no persistent domain {guest.name}, and the one that runs is not persistent either"
    return ""


def _namesake_error(guest: GuestIdentity, peer: Libvirt) -> str:
    """Return an error if the node has another domain with the guest's name or UUID: libvirt then refuses the guest."""
    for identity in (GuestIdentity(name=guest.name), GuestIdentity(uuid=guest.uuid)):
        domain = peer.domain(identity)
        if domain is not None and domain.identity != guest:
            existing = f"{domain.identity.name} ({domain.identity.uuid})"
            return f"has the domain {existing}, and {guest.name} has the UUID {guest.uuid}: virsh undefine removes it"
    return ""


def _file_error(path: str, guest: GuestIdentity, peer: Libvirt) -> str:
    xml = peer.read_file(path, limit=FILE_LIMIT)
    if xml is None:
        return f"has no {path}, from which {guest.name} would start again"
    try:
        reason = definition.identity_error(parse_identity(xml), guest)
    except DomainXmlError as fault:
        return f"has a {path} that is not a domain definition: {fault}"
    return f"has a {path} that {reason}" if reason else ""
