"""The definition that the cluster keeps of a guest, in Pacemaker's configuration (definition=cluster).

Invariant: such a guest is started from nothing else, or from a copy that is known to be current. A file or a persistent
domain of a node may be older than the guest's last run, and name a disk that it has not written to since.
"""

from __future__ import annotations

from kvmha.host import CommandError, CommandMissing
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.remedy import about
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools.domain import DomainXmlError, forgets_tpm, parse_identity
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.definition_copies import NodeCopy
    from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

REMEDY = "kvmha guest undo --all restores it"

QUERY_LIMIT = 10.0
"""Seconds for one answer of the cluster's configuration."""

WAIT_SHARE = 2 / 3
"""Share of the action's time in which a configuration that does not answer is asked again; the start needs the rest."""

RETRY_INTERVAL = 1.0


def read_definition(agent: VirtualDomain) -> tuple[GuestIdentity, StoredDefinition, NodeCopy | None]:
    """Return the guest's identity and definition, and the node's copy if it is from there.

    Asks again while the configuration does not answer. Raises OcfError.
    """
    name = agent.param("domain")
    started_at = agent.host.now()
    limit = agent.time_left() * WAIT_SHARE
    while True:
        seconds = agent.host.now() - started_at
        try:
            return _query_definition(agent, timeout=min(QUERY_LIMIT, max(limit - seconds, RETRY_INTERVAL)))
        except CommandMissing:
            raise
        except CommandError as error:
            agent.report.log(f"{name}: waiting for its definition: {error}", warning=True)
        seconds = agent.host.now() - started_at
        if seconds + RETRY_INTERVAL > limit:
            reason = (
                f"the cluster's configuration does not answer, and {name} is started from nothing else; "
                f"tried for {seconds:.0f} s"
            )
            raise OcfError(codes.ERR_GENERIC, reason)
        agent.host.sleep(RETRY_INTERVAL)


def query_identity(agent: VirtualDomain) -> GuestIdentity | None:
    """Return the guest that the cluster defines; None if the configuration does not answer. Raises OcfError."""
    try:
        return _query_definition(agent, timeout=min(QUERY_LIMIT, agent.time_left() / 4))[0]
    except CommandError:
        return None


def describe_own_definition(agent: VirtualDomain, guest: GuestIdentity) -> str:
    """Return the message for a definition of the guest that libvirt has on this node, as ``virsh edit`` leaves one.

    Pacemaker cuts a reason after 127 characters (seen with 2.1.5), so the remedies must stand before that.
    """
    name = guest.name
    node = agent.env.node or "this node"
    if _would_lose_tpm(agent, guest):
        return about(
            name,
            f"its definition on {node} keeps its TPM (after the next stop: virsh undefine --keep-nvram "
            f"--keep-tpm {name})",
        )
    return about(
        name,
        f"edited by virsh on {node} only (kvmha guest take {name} keeps that, virsh undefine --keep-nvram "
        f"{name} drops it)",
    )


def _would_lose_tpm(agent: VirtualDomain, guest: GuestIdentity) -> bool:
    """Tell whether the running guest would lose its TPM's content if libvirt had no definition of it at its stop."""
    xml = qemu_process.parse_definition(qemu_process.read_status_xml(agent.host, guest))
    return bool(xml) and forgets_tpm(xml)


def _query_definition(
    agent: VirtualDomain, *, timeout: float
) -> tuple[GuestIdentity, StoredDefinition, NodeCopy | None]:
    """Ask once for what ``read_definition`` returns. Raises OcfError; CommandError without an answer."""
    name = agent.param("domain")
    stored, copy = query_stored(agent, name, timeout=timeout)
    if copy is not None and agent.env.action == "start":
        agent.report.log(f"{name}: using this node's copy of its definition ({REMEDY})", warning=True)
    try:
        guest = parse_identity(stored.xml.encode())
    except DomainXmlError as error:
        raise OcfError(codes.ERR_INSTALLED, about(name, f"the cluster's definition cannot be used: {error}")) from None
    if guest.name != name:
        raise OcfError(codes.ERR_INSTALLED, about(name, f"its definition in the cluster has the name {guest.name}"))
    return guest, stored, copy


def query_stored(agent: VirtualDomain, name: str, *, timeout: float) -> tuple[StoredDefinition, NodeCopy | None]:
    """Return a stored definition, with this node's copy if it is from there. Raises OcfError, CommandError."""
    try:
        stored = guest_definitions.query(agent.host, timeout=timeout).get(name)
    except DefinitionsError as error:
        refusal = OcfError(codes.ERR_GENERIC, about(name, f"cannot read its definition: {error}"))
    else:
        if stored is not None:
            return stored, None
        refusal = OcfError(codes.ERR_INSTALLED, about(name, f"no definition in the cluster's configuration ({REMEDY})"))
    from kvmha.storage import definition_copies

    copy = agent.host.call_with_timeout(
        lambda: definition_copies.query(agent.host, agent.env.node), what=DEFINITION_COPY.path, timeout=timeout
    )
    if name in copy.current:
        return copy.current[name], copy
    if name in copy.guests:
        agent.report.log(f"{name}: this node's copy of its definition may be outdated, and is not used", warning=True)
    raise refusal
