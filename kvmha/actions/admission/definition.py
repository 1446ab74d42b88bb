"""The definition of a guest as its administrator gives it: read, checked, and completed."""

from __future__ import annotations

import errno
import json
import re
import secrets
import shlex
import unicodedata
import uuid
from collections.abc import Mapping

from kvmha.actions.admission import device_addresses, libvirt_access
from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host
from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import QEMU_ARGUMENTS, completion, editor, graphics_passwords, parse_identity, parse_tree
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.memory import parse_memory, parse_vcpus
from kvmha.tools.domain.new_machine import MAC_PREFIX
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

TYPES = ("kvm", "qemu")

REPLACEMENT_CHARACTER = "\ufffd"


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
            raise UserError(about(path, f"{error.strerror}")) from None
        remedy = "a file with the guest's libvirt XML, or the name of a domain of this node's libvirt"
        raise cannot_read(path, error, f"expected {remedy}") from None
    return check_encoding(text, path)


def check_encoding(text: str, source: str) -> str:
    """Return a decoded text with the line ends of Unix. Raises UserError if it was not UTF-8."""
    if REPLACEMENT_CHARACTER in text:
        line = text.count("\n", 0, text.index(REPLACEMENT_CHARACTER)) + 1
        raise UserError(f"{source}:{line}: not UTF-8, perhaps an old Windows encoding (save the file as UTF-8)")
    return text.replace("\r\n", "\n")


def parse(xml: str, source: str) -> Definition:
    """Return a checked definition; error messages call it ``source``. Raises UserError."""
    # The text is UTF-8 by now, whatever encoding its first line had named.
    xml = editor.without_declaration(xml)
    try:
        identity = parse_identity(xml.encode())
        memory = parse_memory(xml)
    except ValueError as error:
        raise UserError(about(source, f"not a guest's definition: {error} (expected libvirt's domain XML)")) from None
    kind = parse_tree(xml).get("type", "")
    if kind not in TYPES:
        raise UserError(about(source, f"type of the domain: {kind or 'none'} (expected {format_list(TYPES, 'or')})"))
    if not identity.name.isprintable() or "/" in identity.name or identity.name != identity.name.strip():
        expected = "one line without /, and without spaces at its ends"
        raise UserError(about(source, f"<name>: not valid: {json.dumps(identity.name)} (expected {expected})"))
    if not memory.mib:
        raise UserError(about(source, "<memory>: missing (expected the guest's memory, such as 2048 MiB)"))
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
    """Return a definition with what libvirt would invent again at every start, and a note on each such thing.

    It comes from ``known``, an earlier definition of the guest, as far as that has it. Addresses get no note. If it
    is only spelled otherwise, it is ``known`` itself: revisions and the digests of cluster apply go by the text.
    """
    text, notes = completion.complete(
        xml,
        completion.read_identity(known) if known else completion.Identity(),
        uuid=lambda: str(uuid.uuid4()),
        mac=lambda: ":".join((MAC_PREFIX, *(f"{byte:02x}" for byte in secrets.token_bytes(3)))),
        machine=lambda: _exact_machine_type(host, xml),
    )
    text = device_addresses.keep(host, text, known)
    return known if editor.is_same(text, known) else text, notes


def is_same(host: Host, xml: str, known: StoredDefinition) -> bool:
    """Tell whether a definition, once completed, is the one that the cluster keeps."""
    text, passwords = graphics_passwords.take_out(editor.without_declaration(xml))
    return (complete(host, text, known.xml)[0], passwords) == (known.xml, dict(known.passwords))


def _exact_machine_type(host: Host, xml: str) -> str:
    """Return the machine type that this node's QEMU has for the definition's; nothing if libvirt does not tell."""
    try:
        return libvirt_access.connect(host).exact_machine_type(xml)
    except CommandError:
        return ""


def autostart_error(name: str, node: str) -> str:
    """Return the message for a domain that the libvirt of a node starts by itself."""
    remedy = "run " + advise(f"virsh autostart --disable {shlex.quote(name)}", node=node, place=f"on {node}")
    return with_remedy(about(name, f"libvirt on {node} starts it at boot, even if it runs on another node"), remedy)


def find_readable_secrets(xml: str) -> tuple[str, ...]:
    """Return the parts of a definition that often hold passwords, which everybody who reads the configuration sees."""
    domain = parse_tree(xml)
    paths = {"qemu:commandline": QEMU_ARGUMENTS.rpartition("/")[0], "sysinfo": "sysinfo"}
    return tuple(name for name, path in paths.items() if domain.find(path) is not None)


def list_uuids(stored: Mapping[str, StoredDefinition]) -> dict[str, str]:
    """Return the UUIDs of definitions by name."""
    return {name: parse_identity(each.xml.encode()).uuid for name, each in stored.items()}


def refuse_taken_uuid(uuids: Mapping[str, str], new: Definition, source: str) -> None:
    """Raise UserError if another guest has the UUID of this definition; ``uuids`` are those of all by name."""
    for name, taken in uuids.items():
        if taken == new.uuid and name != new.name:
            raise UserError(about(source, f"has the UUID of {name} (give the guest a new UUID, or leave <uuid> out)"))
