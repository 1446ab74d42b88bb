"""Change single values in the text of a domain definition; the rest stays as the administrator wrote it, byte for byte.

All functions take a definition that ``parse_identity`` has accepted.
"""

from __future__ import annotations

import html
import itertools
import re
from xml.parsers import expat

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_identity, parse_tree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence
    from xml.etree.ElementTree import Element

START_TAG = re.compile(rb"""<[^\s/>]+(?:\s+[^\s=]+\s*=\s*(?:"[^"]*"|'[^']*'))*\s*/?>""")
ATTRIBUTE = re.compile(rb"""\s+([^\s=]+)\s*=\s*("[^"]*"|'[^']*')""")

MACHINE_ALIAS = re.compile(r"(?:pc|q35|virt|microvm)?")
"""Machine types that mean the newest version of QEMU on the node that starts the guest; none is the same."""


DECLARATION = re.compile(r"\s*<\?xml[^>]*\?>\s*")


def without_declaration(xml: str) -> str:
    """Return a definition without its first line <?xml ...?>, which may name the encoding that a file had."""
    found = DECLARATION.match(xml)
    return xml[found.end() :] if found else xml


class _Element(Record):
    """Where an element stands in the text: the start tag ends at ``inner``, the end tag begins at ``inner_end``."""

    path: tuple[str, ...]
    attributes: Mapping[str, str]
    start: int
    inner: int
    inner_end: int
    end: int


Edit = tuple[int, int, str]
"""From where to where in the text, and what comes there instead."""


class DomainText:
    """The text of a definition with its elements; ``edit`` collects changes, and ``text`` has them."""

    def __init__(self, xml: str) -> None:
        self._bytes = xml.encode()
        self._elements = _find_elements(self._bytes)
        self._edits: list[Edit] = []

    @property
    def text(self) -> str:
        """The definition with all changes."""
        parts = []
        end = 0
        for start, stop, new in sorted(self._edits, key=lambda edit: edit[:2]):
            parts += [self._bytes[end:start], new.encode()]
            end = stop
        return b"".join((*parts, self._bytes[end:])).decode()

    def find(self, path: str) -> list[_Element]:
        """Return the elements with this path below ``domain``, such as ``devices/interface``."""
        wanted = ("domain", *path.split("/"))
        return [element for element in self._elements if element.path == wanted]

    def children(self, parent: _Element) -> list[_Element]:
        """Return the elements directly inside another."""
        return [
            element
            for element in self._elements
            if element.path[:-1] == parent.path and parent.start < element.start < parent.end
        ]

    def list_devices(self) -> list[_Element]:
        """Return the elements directly inside ``devices``."""
        return [element for element in self._elements if element.path[:-1] == ("domain", "devices")]

    def set_value(self, path: str, value: str, **attributes: str | None) -> None:
        """Set an element's text and attributes (None removes one); a missing element comes behind the name."""
        elements = self.find(path)
        if not elements:
            given = {name: text for name, text in attributes.items() if text is not None}
            self.insert_after(self.find("name")[0], _format_element(path, given, value))
        for element in elements:
            changed = {name: text for name, text in {**element.attributes, **attributes}.items() if text is not None}
            self._edits.append((element.start, element.end, _format_element(element.path[-1], changed, value)))

    def set_attribute(self, element: _Element, name: str, value: str) -> None:
        """Set an attribute in an element's start tag; one that has this value stays as it is written."""
        if element.attributes.get(name) == value:
            return
        attribute = self._find_attribute(element, name)
        if attribute is None:
            place = element.start + len(f"<{element.path[-1]}".encode())
            self._edits.append((place, place, f" {name}='{html.escape(value)}'"))
        else:
            quote = attribute[2][:1].decode()
            self._edits.append((attribute.start(2), attribute.end(2), f"{quote}{html.escape(value)}{quote}"))

    def remove_attribute(self, element: _Element, name: str) -> None:
        """Remove an attribute and the space before it."""
        attribute = self._find_attribute(element, name)
        if attribute is not None:
            self._edits.append((attribute.start(), attribute.end(), ""))

    def _find_attribute(self, element: _Element, name: str) -> re.Match[bytes] | None:
        attribute = ATTRIBUTE.match(self._bytes, element.start + len(f"<{element.path[-1]}".encode()))
        while attribute is not None and attribute[1].decode() != name:
            attribute = ATTRIBUTE.match(self._bytes, attribute.end())
        return attribute

    def replace(self, element: _Element, new: str) -> None:
        """Put new elements in the place of this one."""
        self._edits.append((element.start, element.end, new))

    def remove(self, element: _Element) -> None:
        """Remove an element and the space before it."""
        self._edits.append((len(self._bytes[: element.start].rstrip()), element.end, ""))

    def insert_before(self, element: _Element, new: str) -> None:
        """Put new elements right before this one."""
        self._edits.append((element.start, element.start, new))

    def insert_after(self, element: _Element, new: str) -> None:
        """Put a new element on a line of its own behind another, as far indented."""
        self._edits.append((element.end, element.end, f"{self._line_start(element)}{new}"))

    def insert_into(self, element: _Element, new: str) -> None:
        """Put a new element before all others inside this one."""
        if element.inner == element.end:
            # <interface type='user'/> gets an end tag.
            tag = self._bytes[element.start : element.end].decode().removesuffix("/>").rstrip()
            self._edits.append((element.start, element.end, f"{tag}>{new}</{element.path[-1]}>"))
            return
        children = self.children(element)
        indentation = self._line_start(children[0]) if children else ""
        self._edits.append((element.inner, element.inner, f"{indentation}{new}"))

    def append(self, element: _Element, new: Sequence[str]) -> None:
        """Put new elements behind all others inside this one."""
        children = self.children(element)
        if children:
            self.insert_after(children[-1], self._line_start(children[-1]).join(new))
        else:
            self.insert_into(element, "".join(new))

    def add_device(self, tag: str, new: str) -> None:
        """Put a new device behind the others of its kind."""
        if self.find(f"devices/{tag}"):
            self.insert_after(self.find(f"devices/{tag}")[-1], new)
        elif self.find("devices"):
            self.insert_into(self.find("devices")[0], new)
        else:
            self.insert_after(self.find("name")[0], f"<devices>{new}</devices>")

    def _line_start(self, element: _Element) -> str:
        """Return the line break and the spaces before an element; nothing if it does not begin a line."""
        before = self._bytes[: element.start].decode()
        spaces = before[len(before.rstrip(" \t")) :]
        return f"\n{spaces}" if before[: len(before) - len(spaces)].endswith("\n") else ""


def _find_elements(text: bytes) -> list[_Element]:
    elements: list[_Element] = []
    opened: list[tuple[str, dict[str, str], int]] = []
    # The text is UTF-8 now, whatever its first line says.
    parser = expat.ParserCreate("UTF-8")

    def start(tag: str, attributes: dict[str, str]) -> None:
        opened.append((tag, attributes, parser.CurrentByteIndex))

    def end(_tag: str) -> None:
        path = tuple(name for name, _attributes, _start in opened)
        _name, attributes, begin = opened.pop()
        tag = START_TAG.match(text, begin)
        assert tag is not None, "expat has seen a start tag here"
        inner = tag.end()
        inner_end = parser.CurrentByteIndex
        stop = inner if tag[0].endswith(b"/>") else text.index(b">", inner_end) + 1
        elements.append(
            _Element(path=path, attributes=attributes, start=begin, inner=inner, inner_end=inner_end, end=stop)
        )

    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.Parse(text, True)
    return sorted(elements, key=lambda element: element.start)


def _format_element(name: str, attributes: Mapping[str, str], value: str) -> str:
    pairs = "".join(f" {key}='{html.escape(text)}'" for key, text in attributes.items())
    return f"<{name}{pairs}>{html.escape(value)}</{name}>"


# ------------------------------------------------------------------ what makes a guest the same at every start


class Identity(Record):
    """What libvirt generates at every start where a definition does not say it."""

    uuid: str = ""
    cards: tuple[Card, ...] = ()
    machine: str = ""


class Card(Record):
    """A network card: its MAC address, if it has one, and what tells it from the guest's others."""

    mac: str
    network: tuple[str, ...]
    model: str


def read_identity(xml: str) -> Identity:
    """Return what a definition says of these."""
    domain = parse_tree(xml)
    # libvirt takes the UUID from there too, and refuses a definition with two.
    uuid = (domain.findtext("uuid") or "").strip() or domain.findtext("sysinfo/system/entry[@name='uuid']") or ""
    return Identity(
        uuid=uuid.strip(),
        cards=tuple(_read_card(card) for card in domain.findall("devices/interface")),
        machine=find_attribute(domain, "os/type", "machine"),
    )


def _read_card(card: Element) -> Card:
    # A running guest's network names its bridge as well.
    names = ("network", "portgroup") if card.get("type") == "network" else ("bridge", "dev", "path")
    return Card(
        mac=find_attribute(card, "mac", "address"),
        network=(
            *(find_attribute(card, "source", name) for name in names),
            *(tag.get("id", "") for tag in card.findall("vlan/tag")),
        ),
        model=find_attribute(card, "model", "type"),
    )


def inherit_macs(cards: Sequence[Card], earlier: Sequence[Card]) -> list[str]:
    """Return the address of each card: its own, that of the same card before, or nothing. None is given twice.

    A card is the same by its network and model; else by its network; else by its place, if the number is as it was.
    """
    macs = [card.mac for card in cards]
    tests: tuple[Callable[[int, int], bool], ...] = (
        lambda new, old: cards[new].replace(mac="") == earlier[old].replace(mac=""),
        lambda new, old: cards[new].network == earlier[old].network,
        lambda new, old: new == old and len(cards) == len(earlier),
    )
    for is_same, new, old in itertools.product(tests, range(len(cards)), range(len(earlier))):
        if not macs[new] and earlier[old].mac.lower() not in map(str.lower, macs) and is_same(new, old):
            macs[new] = earlier[old].mac
    return macs


_UUID_NOTE = "UUID {}"
_MAC_NOTE = "MAC address {}"
_MACHINE_NOTE = "machine type {}"


def list_inherited_notes(earlier_xml: str) -> set[str]:
    """Return the notes that ``complete`` makes on what it takes from a guest's earlier definition."""
    earlier = read_identity(earlier_xml)
    macs = (_MAC_NOTE.format(card.mac) for card in earlier.cards)
    return {_UUID_NOTE.format(earlier.uuid), *macs, _MACHINE_NOTE.format(earlier.machine)}


def complete(
    xml: str, earlier: Identity, *, uuid: Callable[[], str], mac: Callable[[], str], machine: Callable[[], str]
) -> tuple[str, tuple[str, ...]]:
    """Return the definition with UUID, MAC addresses and exact machine type, and a note on each that was missing.

    They come from the guest's ``earlier`` definition, or else from the functions. An empty machine type leaves the
    definition's own.
    """
    text = DomainText(xml)
    known = read_identity(xml)
    notes = []
    if not parse_identity(xml.encode()).uuid:
        new_uuid = known.uuid or earlier.uuid or uuid()
        text.set_value("uuid", new_uuid)
        notes.append(_UUID_NOTE.format(new_uuid))
    for interface, card, inherited in zip(
        text.find("devices/interface"), known.cards, inherit_macs(known.cards, earlier.cards)
    ):
        if not card.mac:
            address = inherited or mac()
            empty = [child for child in text.children(interface) if child.path[-1] == "mac"]
            if empty:
                text.set_attribute(empty[0], "address", address)
            else:
                text.insert_into(interface, f"<mac address='{address}'/>")
            notes.append(_MAC_NOTE.format(address))
    is_same_family = earlier.machine and (not known.machine or ("q35" in earlier.machine) == (known.machine == "q35"))
    exact = (earlier.machine if is_same_family else machine()) if MACHINE_ALIAS.fullmatch(known.machine) else ""
    if exact and exact != known.machine:
        for element in text.find("os/type"):
            text.set_attribute(element, "machine", exact)
            notes.append(_MACHINE_NOTE.format(exact))
    for backend in _forgetful_tpms(text):
        text.set_attribute(backend, "persistent_state", "yes")
        notes.append("persistent_state of its TPM")
    return text.text, tuple(notes)


def _forgetful_tpms(text: DomainText) -> Iterable[_Element]:
    """Return the emulated TPMs that do not say that their state outlives a stop (``forgets_tpm``)."""
    return [
        backend
        for backend in text.find("devices/tpm/backend")
        if backend.attributes.get("type") == "emulator" and "persistent_state" not in backend.attributes
    ]
