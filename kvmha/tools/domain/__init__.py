"""Domain definitions (libvirt's formatdomain): the one parser, and who a definition defines.

Each module of this folder reads or edits one aspect. Only ``disks`` knows how a disk is written down.
"""

from __future__ import annotations

from xml.parsers import expat

from kvmha.policy.guests.guest import GuestIdentity

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

MAX_DEPTH = 256
"""As deep as libvirt's own parser goes."""

QEMU_ARGUMENTS = "{http://libvirt.org/schemas/domain/qemu/1.0}commandline/{*}arg"
"""The path of the arguments that go to QEMU past libvirt."""


class DomainXmlError(ValueError):
    """The text is not a usable domain definition; the message says what is wrong with it."""


def parse_tree(xml: str) -> Element:
    """Return the element ``domain`` of a definition, or of libvirt's status file. Raises DomainXmlError."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except (ElementTree.ParseError, ValueError) as error:
        raise DomainXmlError(f"it is not well-formed XML: {error}") from None
    domain = root.find("domain") if root.tag == "domstatus" else root
    if domain is None or domain.tag != "domain":
        raise DomainXmlError(f"its root is <{root.tag}> (expected <domain>)")
    return domain


def find_attribute(parent: Element, path: str, name: str, default: str = "") -> str:
    """Return an attribute of the first element with that path."""
    element = parent.find(path)
    # lxml refuses to look for an empty name.
    return default if element is None or not name else element.get(name, default)


def parse_number(text: str) -> int:
    """Return a number as C reads it, and so libvirt: 0x10, 16 and 020 are the same; 0 for any other text."""
    text = text.strip().lower()
    is_octal = len(text) > 1 and text.isdecimal() and text[0] == "0"
    try:
        return int(text, 8 if is_octal else 0)
    except ValueError:
        return 0


def parse_identity(xml: bytes) -> GuestIdentity:
    """Return the name and UUID of a definition: those directly below ``<domain>``, never others of the same name.

    Entities are refused, because a definition needs none and they can make a small file large.
    """
    path: list[str] = []
    texts: dict[str, list[str]] = {}
    parser = expat.ParserCreate()

    def start(tag: str, _attributes: dict[str, str]) -> None:
        path.append(tag)
        if len(path) > MAX_DEPTH:
            raise DomainXmlError(f"its elements are nested deeper than {MAX_DEPTH}")
        if path in (["domain", "name"], ["domain", "uuid"]):
            if tag in texts:
                raise DomainXmlError(f"it has a second <{tag}>")
            texts[tag] = []

    def end(_tag: str) -> None:
        path.pop()

    def characters(text: str) -> None:
        if len(path) == 2 and path[0] == "domain" and path[1] in texts:
            texts[path[1]].append(text)

    def entity(*_arguments: object) -> None:
        raise DomainXmlError("it declares entities")

    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.CharacterDataHandler = characters
    parser.EntityDeclHandler = entity
    try:
        parser.Parse(xml, True)
    except expat.ExpatError as error:
        raise DomainXmlError(f"it is not well-formed XML: {error}") from None
    except DomainXmlError:
        raise
    except (LookupError, ValueError) as error:
        # What pyexpat raises for an encoding that Python does not know, or that has more than one byte per character.
        raise DomainXmlError(f"its encoding cannot be read: {error}") from None
    name = "".join(texts.get("name", []))
    if not name.strip():
        raise DomainXmlError("it has no <name> below <domain>")
    return GuestIdentity(name=name, uuid=_canonical_uuid("".join(texts.get("uuid", [])).strip()))


def _canonical_uuid(uuid: str) -> str:
    """Write a UUID as QEMU's command line has it; libvirt reads it with dashes, without them, and in capitals."""
    digits = uuid.replace("-", "").lower()
    if not digits:
        return ""
    if len(digits) != 32 or any(digit not in "0123456789abcdef" for digit in digits):
        raise DomainXmlError(f"its <uuid> is not a UUID: {uuid}")
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def has_connected_agent(xml: str) -> bool:
    """Tell whether the definition of a running guest has a guest agent's channel that the agent has open."""
    path = "devices/channel/target[@name='org.qemu.guest_agent.0'][@state='connected']"
    return bool(xml) and parse_tree(xml).find(path) is not None


def parse_nvram(xml: str) -> str:
    """Return the path of the file that holds what the firmware remembers; empty if the definition names none."""
    domain = parse_tree(xml)
    return find_attribute(domain, "os/nvram/source", "file") or (domain.findtext("os/nvram") or "").strip()


def forgets_tpm(xml: str) -> bool:
    """Tell whether an emulated TPM of the definition does not say what becomes of its state.

    libvirt then removes the state whenever a transient guest ends (qemuTPMEmulatorCleanupHost; seen with 9.0).
    """
    backends = parse_tree(xml).findall("devices/tpm/backend[@type='emulator']")
    return any(backend.get("persistent_state") is None for backend in backends)
