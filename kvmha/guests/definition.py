"""The definition of a guest as its administrator gives it: read, checked, and completed."""

from __future__ import annotations

import errno
import json
import re
import secrets
import shlex
import unicodedata
import uuid

from kvmha.cluster.adopt_evidence import libvirt_uri
from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.record import Record
from kvmha.tools.domain import forgets_tpm, graphics_passwords, parse_identity, parse_tree
from kvmha.tools.domain import text as domain_text
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.memory import parse_memory, parse_vcpus
from kvmha.tools.libvirt import Libvirt
from kvmha.tools.libvirt.definitions import Definitions

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host
    from kvmha.tools.guest_definitions import StoredDefinition
    from kvmha.tools.libvirt.definitions import KeptDomain

LIBVIRT_URI = "qemu:///system"

LIBVIRT_TIMEOUT_S = 10.0

TYPES = ("kvm", "qemu")

REPLACEMENT_CHARACTER = "\ufffd"

MAC_PREFIX = "52:54:00"
"""The addresses that libvirt and QEMU give to guests."""


class Definition(Record):
    """A checked definition, and what it says of the guest's size."""

    xml: str
    name: str
    uuid: str
    memory_mib: int
    vcpus: int
    disks: tuple[str, ...]
    """The paths of the disks that it cannot start without."""


def read_file(host: Host, path: str) -> str:
    """Return the text of a definition that somebody wrote. Raises UserError, also for an encoding that is not UTF-8."""
    try:
        text = host.read_user_text(path)
    except OSError as error:
        if error.errno == errno.EILSEQ:
            raise UserError(f"{path}: {error.strerror}") from None
        remedy = "a file with the guest's libvirt XML, or the name of a domain of this node's libvirt"
        raise cannot_read(path, error, f"expected {remedy}") from None
    return check_encoding(text, path)


def check_encoding(text: str, source: str) -> str:
    """Return a decoded text with the line ends of Unix. Raises UserError if it was not UTF-8."""
    if REPLACEMENT_CHARACTER in text:
        line = text.count("\n", 0, text.index(REPLACEMENT_CHARACTER)) + 1
        raise UserError(f"{source}:{line}: not UTF-8, as an old Windows encoding (save the file as UTF-8)")
    return text.replace("\r\n", "\n")


def parse(xml: str, source: str) -> Definition:
    """Return a checked definition; error messages call it ``source``. Raises UserError."""
    # The text is UTF-8 by now, whatever encoding its first line had named.
    xml = domain_text.without_declaration(xml)
    try:
        identity, memory = parse_identity(xml.encode()), parse_memory(xml)
    except ValueError as error:
        raise UserError(f"{source}: not a guest's definition: {error} (expected libvirt's domain XML)") from None
    kind = parse_tree(xml).get("type", "")
    if kind not in TYPES:
        raise UserError(f"{source}: type of the domain: {kind or 'none'} (expected {' or '.join(TYPES)})")
    if not identity.name.isprintable() or "/" in identity.name or identity.name != identity.name.strip():
        expected = "one line without /, and without spaces at its ends"
        raise UserError(f"{source}: <name>: not valid: {json.dumps(identity.name)} (expected {expected})")
    if not memory.mib:
        raise UserError(f"{source}: <memory>: missing (expected the guest's memory, such as 2048 MiB)")
    return Definition(
        xml=xml,
        name=identity.name,
        uuid=identity.uuid,
        memory_mib=memory.mib,
        vcpus=parse_vcpus(xml) or 1,
        disks=tuple(disk.path for disk in parse_disks(xml) if disk.path and not disk.is_optional),
    )


def resource_name(domain: str) -> str:
    """Return the name of a domain as Pacemaker takes it for a resource: ``Windows 10`` becomes ``Windows-10``."""
    letters = unicodedata.normalize("NFKD", domain).encode("ascii", "ignore").decode()
    name = re.sub(r"[^\w.-]+", "-", letters)
    return name if re.match(r"[A-Za-z_]", name) else f"guest-{name.lstrip('-')}".rstrip("-")


def complete(host: Host, xml: str, known: str = "") -> tuple[str, tuple[str, ...]]:
    """Return a definition with what libvirt would invent anew at every start, and a note on each such thing.

    It comes from ``known``, an earlier definition of the guest, as far as that has it.
    """
    return domain_text.complete(
        xml,
        domain_text.read_identity(known) if known else domain_text.Identity(),
        uuid=lambda: str(uuid.uuid4()),
        mac=lambda: ":".join((MAC_PREFIX, *(f"{byte:02x}" for byte in secrets.token_bytes(3)))),
        machine=lambda: _exact_machine_type(host, xml),
    )


def is_same(host: Host, xml: str, known: StoredDefinition) -> bool:
    """Tell whether a definition, once completed, is the one that the cluster keeps."""
    text, passwords = graphics_passwords.take_out(domain_text.without_declaration(xml))
    return (complete(host, text, known.xml)[0], passwords) == (known.xml, dict(known.passwords))


def _exact_machine_type(host: Host, xml: str) -> str:
    """Return the machine type that this node's QEMU has for the definition's; nothing if libvirt does not tell."""
    deadline = host.now() + LIBVIRT_TIMEOUT_S
    try:
        return Libvirt(host, LIBVIRT_URI, lambda: max(deadline - host.now(), 0.0)).exact_machine_type(xml)
    except CommandError:
        return ""


def read_domain(host: Host, name: str) -> KeptDomain:
    """Return the domain of that name of this node's libvirt. Raises UserError if it cannot be taken over."""
    domains = domains_at(host)
    domain = domains.kept_domain(name)
    if domain is None:
        names = ", ".join(domains.domain_names()) or "none"
        raise UserError(f"{name}: no such file, and no such domain in libvirt on {own_name(host)} (domains: {names})")
    if domain.is_saved:
        remedy = f"virsh start {name} continues from it, virsh managedsave-remove {name} drops it"
        raise UserError(f"{name}: libvirt keeps a saved state of its memory ({remedy}; nothing was changed)")
    return domain


def node_uri(host: Host, params: Mapping[str, str], node: str) -> str:
    """Return where the libvirt of a node is reached, by the parameters of a guest's resource."""
    return LIBVIRT_URI if node == own_name(host, (node,)) else libvirt_uri(params, node)


def domains_at(host: Host, uri: str = LIBVIRT_URI) -> Definitions:
    """Return the connection to the definitions of a libvirt, by default this node's."""
    deadline = host.now() + LIBVIRT_TIMEOUT_S
    return Definitions(host, uri, lambda: max(deadline - host.now(), 0.0))


def release_domain(host: Host, domain: KeptDomain, uri: str = LIBVIRT_URI) -> str:
    """Have a libvirt, by default this node's, give up its definition; return why it still has it, or nothing.

    libvirt deletes the state of a TPM when a transient guest ends whose definition does not say persistent_state='yes'
    (seen with 9.0), and a running guest's definition cannot be changed.
    """
    name = domain.identity.name
    if not domain.is_persistent:
        return ""
    undefine = f"virsh undefine --keep-nvram --keep-tpm {shlex.quote(name)}"
    try:
        domains = domains_at(host, uri)
        now = domains.kept_domain(name)
        if now is None or not now.is_persistent:
            return ""
        domains.disable_autostart(name)
        if now.xml != domain.xml:
            return f"changed in the meantime (kvmha guest take {name} keeps that)"
        if now.live_xml and forgets_tpm(now.live_xml):
            return f"its TPM would lose its state at the next stop (after that stop: {undefine})"
        domains.undefine(name)
    except CommandError as error:
        return f"{error} ({undefine})"
    return ""


def snapshots_error(domain: KeptDomain, node: str) -> str:
    """Return what is lost of a domain's snapshots once the cluster has it; nothing if it has none."""
    if not domain.snapshots:
        return ""
    remedy = "their data stay in its images: qemu-img snapshot -l lists them, virsh snapshot-delete removes one"
    return (
        f"{domain.identity.name}: libvirt on {node} will forget its snapshots {', '.join(domain.snapshots)} ({remedy})"
    )


def autostart_error(name: str, node: str) -> str:
    """Return the message for a domain that the libvirt of a node starts by itself."""
    remedy = f"virsh autostart --disable {shlex.quote(name)} there"
    return f"{name}: libvirt on {node} starts it at boot, wherever the cluster has it ({remedy})"


def find_readable_secrets(xml: str) -> tuple[str, ...]:
    """Return the parts of a definition that often hold passwords, which everybody who reads the configuration sees."""
    text = domain_text.DomainText(xml)
    return tuple(path for path in ("qemu:commandline", "sysinfo") if text.find(path))
