"""The definition that a guest is started from: a file, what libvirt keeps of a persistent domain, or what the cluster
keeps (cluster_definition.py).

An error in either is one of this node (5): a copy that is incomplete here may be complete on the next node, and after
a 6 Pacemaker would keep the guest from both.
"""

from __future__ import annotations

from kvmha.host import NOTE_LIMIT_S, CommandTimeout
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.resources.virtual_domain import started_domains
from kvmha.store.files import KNOWN_GUESTS
from kvmha.tools.domain import DomainXmlError, parse_identity

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.migration.migration_parameters import HasParameters
    from kvmha.storage.definition_copies import NodeCopy

READ_LIMIT = 10.0
"""Seconds for reading a file, which may lie on a file server that does not answer."""


class NoSuchDefinition(OcfError):
    """The file does not exist, as on each node where the cluster has not mounted its file system."""


class Definition(Record):
    """A guest's definition: its identity and its text."""

    guest: GuestIdentity
    xml: str
    is_persistent: bool = False
    """The definition is libvirt's, of the domain that the parameter ``domain`` names, and not from a file."""
    node_copy: NodeCopy | None = None
    """Where it is from, if the cluster has lost it."""
    passwords: Mapping[str, str] = {}
    """Those of its displays, which the cluster keeps apart from ``xml``."""


def read_definition(agent: VirtualDomain) -> Definition:
    """Return the definition that the parameters name. Raises OcfError, which says what is wrong with it.

    The definition of a persistent domain comes from libvirt; raises LibvirtError if libvirt cannot be asked.
    """
    if agent.param("config"):
        return parse_file(agent.param("config"), read_file(agent))
    if agent.param("definition"):
        from kvmha.resources.virtual_domain import cluster_definition

        guest, stored, copy = cluster_definition.read_definition(agent)
        return Definition(guest=guest, xml=stored.xml, node_copy=copy, passwords=stored.passwords)
    return _read_from_libvirt(agent)


def read_for_start(agent: VirtualDomain) -> Definition:
    """Return the definition with its passwords in the text. That needs lxml, which no monitor or stop loads."""
    definition = read_definition(agent)
    if not definition.passwords:
        return definition
    from kvmha.tools.domain import graphics_passwords

    return definition.replace(xml=graphics_passwords.put_back(definition.xml, definition.passwords))


def restart_error(agent: VirtualDomain, guest: GuestIdentity) -> str:
    """Return why a guest that runs here could not start again from its definition; empty if it could.

    The definition of a persistent domain is not read.
    """
    if not agent.param("config"):
        return _cluster_restart_error(agent, guest) if agent.param("definition") else ""
    try:
        defined = parse_file(agent.param("config"), read_file(agent)).guest
    except OcfError as error:
        return error.reason
    reason = identity_error(defined, guest)
    return f"config={agent.param('config')} {reason}" if reason else ""


def _cluster_restart_error(agent: VirtualDomain, guest: GuestIdentity) -> str:
    """Return that for the cluster's definition; empty also if the configuration does not answer."""
    from kvmha.resources.virtual_domain import cluster_definition

    try:
        defined = cluster_definition.query_identity(agent)
    except OcfError as error:
        return error.reason
    reason = identity_error(defined, guest) if defined is not None else ""
    return f"the cluster's definition {reason}" if reason else ""


def is_kept_by_libvirt(agent: HasParameters) -> bool:
    """Tell whether the guest is a persistent domain, whose definition libvirt keeps on each node."""
    return bool(agent.param("domain")) and not agent.param("definition")


def identity_error(defined: GuestIdentity, guest: GuestIdentity) -> str:
    """Return an error, to follow the definition's path, if it defines another guest than this; else nothing."""
    if defined.name == guest.name and (defined.uuid == guest.uuid or not defined.uuid or not guest.uuid):
        return ""
    return f"defines {defined.name} ({defined.uuid or 'no UUID'}), not {guest.name} ({guest.uuid})"


def read_file(agent: VirtualDomain) -> bytes:
    """Return the content of the file ``config``. Raises OcfError if it cannot be read in time."""
    path = agent.param("config")
    timeout = min(READ_LIMIT, agent.time_left() * 0.4)
    try:
        return agent.host.call_with_timeout(lambda: agent.host.read_bytes(path), what=path, timeout=timeout)
    except OSError as error:
        # The file system may not be mounted yet, which is not a fault of the installation.
        kind = NoSuchDefinition if isinstance(error, (FileNotFoundError, NotADirectoryError)) else OcfError
        raise kind(codes.ERR_GENERIC, f"config={path}: {error.strerror}") from None
    except CommandTimeout:
        raise OcfError(codes.ERR_GENERIC, f"config={path} could not be read within {timeout:.0f} s") from None


def read_known_guest(agent: VirtualDomain, timeout: float) -> GuestIdentity | None:
    """Return the guest that the file ``config`` defined when this node last read it; None if it never has.

    Raises CommandTimeout.
    """
    path = KNOWN_GUESTS.entry(agent.env.instance).path
    try:
        text = agent.host.call_with_timeout(lambda: agent.host.read(path), what=path, timeout=timeout)
    except OSError:
        return None
    recorded = started_domains.parse(text)
    return recorded.guest if recorded is not None and recorded.source == agent.source else None


def record_known_guest(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Record which guest the file ``config`` defines, if that is new; a failure is only logged."""
    if not agent.param("config"):
        return
    text = f"source={agent.source}\nname={guest.name}\nuuid={guest.uuid}\n"
    try:
        if read_known_guest(agent, NOTE_LIMIT_S) != guest:
            KNOWN_GUESTS.entry(agent.env.instance).write_text(agent.host, text)
    except (OSError, CommandTimeout) as error:
        agent.report.log(f"{guest.label}: cannot record its name and UUID: {error}", warning=True)


def parse_domain(text: str) -> GuestIdentity:
    """Return the identity in the parameter ``domain``: a UUID in its usual form, or else a name."""
    pieces = text.lower().split("-")
    digits = "".join(pieces)
    if [len(piece) for piece in pieces] == [8, 4, 4, 4, 12] and all(digit in "0123456789abcdef" for digit in digits):
        return GuestIdentity(uuid=text.lower())
    return GuestIdentity(name=text)


def parse_file(path: str, xml: bytes) -> Definition:
    """Return the definition in the content of a file. Raises OcfError."""
    try:
        return Definition(guest=parse_identity(xml), xml=xml.decode())
    except UnicodeDecodeError:
        raise OcfError(codes.ERR_INSTALLED, f"config={path} is not UTF-8 text") from None
    except DomainXmlError as error:
        raise OcfError(codes.ERR_INSTALLED, f"config={path} is not a domain definition: {error}") from None


def _read_from_libvirt(agent: VirtualDomain) -> Definition:
    name = agent.param("domain")
    domain = agent.libvirt().persistent_domain(parse_domain(name))
    if domain is None:
        raise OcfError(
            codes.ERR_INSTALLED,
            f'domain="{name}": no such persistent domain on this node (run virsh define on each node that '
            "may run the guest)",
        )
    return Definition(guest=domain.identity, xml=domain.xml, is_persistent=True)
