"""What nodes offer to guests by name, such as networks and devices, from their attributes in the CIB.

Invariant: what no node says is not reckoned with, for or against, and is told; what one node says and another does not
speaks against the other.
"""

from __future__ import annotations

from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node
from kvmha.policy.guests import normalize
from kvmha.policy.guests.guest_needs import GuestNeeds
from kvmha.policy.values.formats import format_first

NETWORK = "network"
DEVICE = "device"
STORAGE = "storage"
FEATURE = "cpu-feature"
PAGES = "huge-pages"

ATTRIBUTES = {
    NETWORK: "has-networks",
    DEVICE: "has-devices",
    STORAGE: "has-storage",
    FEATURE: "has-cpu",
    PAGES: "huge-pages",
}
"""By kind, the name of the node's attribute: names with commas between; of huge pages SIZE:MIB, the size in KiB.
``none`` is nothing."""

NOTHING = ("", "none")

KIND_NAMES = {
    NETWORK: "networks",
    DEVICE: "devices",
    STORAGE: "storage",
    FEATURE: "features of processors",
    PAGES: "huge pages",
}

SETTINGS = {
    NETWORK: "nodes[].networks",
    DEVICE: "nodes[].devices",
    STORAGE: "nodes[].storage",
    FEATURE: "nodes[].cpu",
    PAGES: "hosts.hugepages",
}
"""By kind, the field of cluster.yaml from which the attribute is written."""


def parse_attribute_names(node: Node, kind: str) -> tuple[str, ...] | None:
    """Return the names that a node says it has; None where it says nothing of that kind."""
    text = node.attributes.get(ATTRIBUTES[kind])
    return None if text is None else parse_names(text, kind)


def parse_names(text: str, kind: str) -> tuple[str, ...]:
    """Return the names in the text of such an attribute, each in the spelling in which guests' needs are read."""
    names = [name.strip() for name in text.split(",") if name.strip() not in NOTHING]
    if kind == DEVICE:
        return tuple(normalize.normalize_device(name) or name for name in names)
    return tuple(map(normalize.normalize_path, names)) if kind == STORAGE else tuple(names)


def huge_page_pools(node: Node) -> dict[str, int]:
    """Return the MiB of each pool of huge pages that a node says it has, by the size of its pages in KiB."""
    mib_by_size = {}
    for pair in parse_attribute_names(node, PAGES) or ():
        size, _, amount = pair.partition(":")
        if size.isascii() and size.isdecimal() and amount.isascii() and amount.isdecimal() and len(amount) < 10:
            mib_by_size[str(int(size))] = int(amount)
    return mib_by_size


def announced_kinds(snapshot: ClusterSnapshot) -> frozenset[str]:
    """Return the kinds of which at least one node says what it has."""
    names = {name for node in snapshot.members for name in node.attributes}
    return frozenset(kind for kind, name in ATTRIBUTES.items() if name in names)


def needed_names(needs: GuestNeeds, kind: str) -> tuple[str, ...]:
    """Return what a guest needs of a kind."""
    names = {
        NETWORK: needs.networks,
        DEVICE: needs.devices,
        STORAGE: needs.storage,
        FEATURE: needs.features,
        PAGES: tuple(f"{size} KiB" for size in needs.huge_pages),
    }
    return names[kind]


def has_unchecked_pages(snapshot: ClusterSnapshot) -> bool:
    """Tell whether a guest needs huge pages, and no node says how many it has."""
    guests = (guest for guest in snapshot.guests if guest.nodes or guest.is_wanted)
    return PAGES not in announced_kinds(snapshot) and any(guest.needs and guest.needs.huge_pages for guest in guests)


def describe_unchecked(snapshot: ClusterSnapshot) -> str:
    """Return in a sentence what guests need and no node says that it has; empty where nothing was left out."""
    notes = []
    kinds = announced_kinds(snapshot)
    guests = [guest for guest in snapshot.resources if guest.kind == GUEST and (guest.nodes or guest.is_wanted)]
    for kind in ATTRIBUTES:
        needy = [guest for guest in guests if guest.needs is not None and needed_names(guest.needs, kind)]
        if needy and kind not in kinds and needy[0].needs is not None:
            example = f"{needy[0].name} needs {needed_names(needy[0].needs, kind)[0]}"
            remedy = f"set {SETTINGS[kind]} in cluster.yaml"
            notes.append(f"not checked whether each node has the guests' {KIND_NAMES[kind]} ({example}; {remedy})")
    unread = [guest.name for guest in guests if guest.needs is None]
    if unread and kinds:
        names = format_first(unread, 1)
        notes.append(f"no definition was read of {names}, so the devices and networks that it needs are not checked")
    return "; ".join(notes)
