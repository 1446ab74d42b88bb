"""What makes a guest the same at every start: its UUID, MAC addresses and exact machine type.

All functions take a definition that ``parse_identity`` has accepted.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Sequence
from xml.etree.ElementTree import Element

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_identity, parse_tree
from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
)

MACHINE_ALIAS = re.compile(r"(?:pc|q35|virt|microvm)?")
"""Machine types that mean the newest version of QEMU on the node that starts the guest; none is the same."""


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
    editor = DomainEditor(xml)
    known = read_identity(xml)
    notes = []
    if not parse_identity(xml.encode()).uuid:
        new_uuid = known.uuid or earlier.uuid or uuid()
        editor.set_value("uuid", new_uuid)
        notes.append(_UUID_NOTE.format(new_uuid))
    for interface, card, inherited in zip(
        editor.find("devices/interface"), known.cards, inherit_macs(known.cards, earlier.cards)
    ):
        if not card.mac:
            address = inherited or mac()
            if interface.find("mac") is None:
                prepend(interface, make("mac"))
            interface.findall("mac")[0].set("address", address)
            notes.append(_MAC_NOTE.format(address))
    is_same_family = earlier.machine and (not known.machine or ("q35" in earlier.machine) == (known.machine == "q35"))
    exact = (earlier.machine if is_same_family else machine()) if MACHINE_ALIAS.fullmatch(known.machine) else ""
    if exact and exact != known.machine:
        for element in editor.find("os/type"):
            element.set("machine", exact)
            notes.append(_MACHINE_NOTE.format(exact))
    for backend in editor.find("devices/tpm/backend[@type='emulator']"):
        # Otherwise its state does not outlive a stop (forgets_tpm).
        if "persistent_state" not in backend.attrib:
            backend.set("persistent_state", "yes")
            notes.append("persistent_state of its TPM")
    return editor.xml, tuple(notes)
