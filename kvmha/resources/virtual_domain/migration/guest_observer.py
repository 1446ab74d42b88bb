"""Ask a guest of this or another node over the network: its service, and who has its addresses."""

from __future__ import annotations

from kvmha.policy.migration.migrated_guest import GuestView, NetworkView
from kvmha.policy.networks.vlan_bridges import OWN_LINK
from kvmha.record import Record
from kvmha.tools.network import link_frames, neighbour, rtnetlink, service_probe
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.host import Host
    from kvmha.policy.networks.network_links import Link
    from kvmha.tools.network.link_frames import FrameCapture

PROBE_LIMIT = 2.0
"""Seconds for a service to answer."""

OWNER_LIMIT = 0.5
"""Seconds for an answer to one question for the owner of an address."""

LISTEN_S = 1.0
"""Seconds for which a guest's frames are read for its addresses."""

MOST_FRAMES = 100
MOST_ADDRESSES = 4


class GuestCard(Record):
    """A network card of a guest on a bridge that leads out of this node."""

    mac: str
    port: str
    """The link by which it is on the bridge while it runs here."""
    bridge: Link
    uplinks: tuple[Link, ...]

    @property
    def packed_mac(self) -> bytes:
        """The MAC address as it is in frames."""
        return bytes.fromhex(self.mac.replace(":", ""))


def find_cards(host: Host, pid: int) -> tuple[GuestCard, ...]:
    """Return the cards of a guest's process whose bridge has a port with a carrier that leads out."""
    links = rtnetlink.links()
    by_index = {link.index: link for link in links}
    cards = []
    for mac in qemu_process.mac_addresses(host.cmdline(pid)):
        # libvirt gives a guest's port the card's address with another first byte, 0xfe (virnetdevtap.c).
        ports = [link for link in links if link.kind == "tun" and link.master and link.mac.hex(":")[2:] == mac[2:]]
        bridge = by_index.get(ports[0].master) if len(ports) == 1 else None
        uplinks = _find_uplinks(links, bridge) if bridge is not None and bridge.kind == "bridge" else ()
        if bridge is not None and uplinks:
            cards.append(GuestCard(mac=mac, port=ports[0].name, bridge=bridge, uplinks=uplinks))
    return tuple(cards)


def has_uplinks(cards: tuple[GuestCard, ...]) -> bool:
    """Tell whether all bridges of these cards still lead out of this node."""
    links = rtnetlink.links()
    return all(_find_uplinks(links, card.bridge) for card in cards)


def _find_uplinks(links: tuple[Link, ...], bridge: Link) -> tuple[Link, ...]:
    ports = (link for link in links if link.master == bridge.index and link.kind != "tun" and link.has_carrier)
    # Such a veth leads to the guests of a VLAN.
    return tuple(port for port in ports if not (port.kind == "veth" and OWN_LINK.fullmatch(port.name)))


def observe_here(host: Host, cards: tuple[GuestCard, ...], probes: tuple[str, ...]) -> GuestView:
    """Return what answers of a guest that runs on this node. Raises OSError."""
    captures = []
    try:
        for card in cards:
            capture = link_frames.FrameCapture(card.port, card.packed_mac, link_frames.SENDER)
            captures.append((card.mac, capture))
        # The answers of its service are among its frames, and the kernel notes who has sent them.
        services = query_services(host, probes)
        addresses = _find_addresses(host, captures)
    finally:
        for _, capture in captures:
            capture.close()
    owners = find_owners(host, cards, addresses)
    # A guest that routes sends frames from addresses of others.
    return GuestView(
        services=services, owners={address: mac for address, mac in addresses.items() if owners[address] == mac}
    )


def query_services(host: Host, probes: tuple[str, ...], timeout: float = PROBE_LIMIT) -> dict[str, str]:
    """Return for each probe why the service does not answer; empty if it does."""
    return {probe: service_probe.find_error(host, probe, timeout) for probe in probes}


def _find_addresses(host: Host, captures: Sequence[tuple[str, FrameCapture]]) -> dict[str, str]:
    """Return the IPv4 addresses that a guest has or sends from, each with the MAC address of its card."""
    macs = {mac for mac, _ in captures}
    macs_by_address = {entry.address: entry.mac.hex(":") for entry in rtnetlink.neighbours()}
    addresses = {address: mac for address, mac in macs_by_address.items() if mac in macs}
    for mac, capture in captures:
        # A card whose address is known needs no waiting.
        until = host.now() + (0.0 if mac in addresses.values() else LISTEN_S / len(captures))
        for _ in range(MOST_FRAMES):
            frame = capture.next_frame(max(until - host.now(), 0.0))
            if frame is None or len(addresses) >= MOST_ADDRESSES:
                break
            address = link_frames.sender_address(frame)
            if address:
                addresses[address] = mac
                until = host.now()
    return addresses


def find_owners(host: Host, cards: tuple[GuestCard, ...], addresses: dict[str, str]) -> dict[str, str]:
    """Return who answers for each address on the bridge of the card that had it; empty for nobody. Raises OSError."""
    by_mac = {card.mac: card for card in cards}
    return {address: _find_owner(host, by_mac[mac], address) for address, mac in addresses.items()}


def _find_owner(host: Host, card: GuestCard, address: str) -> str:
    """Return the card's own MAC address if it answers, else another one that does."""
    port = neighbour.ArpPort(host, card.bridge.name, card.bridge.mac)
    owner = ""
    until = host.now() + OWNER_LIMIT
    try:
        port.probe(address)
        while owner != card.mac:
            claim = port.hear(address, until - host.now())
            if claim is None:
                break
            owner = owner if claim.is_probe else claim.who
        return owner
    finally:
        port.close()


class NetworkObserver:
    """What the bridges of this node learn of the cards of a guest that has left. Raises OSError."""

    def __init__(self, cards: tuple[GuestCard, ...]) -> None:
        self._cards = cards
        self._captures = [
            (card.mac, link_frames.FrameCapture(link.name, card.packed_mac, link_frames.RECEIVER))
            for card in cards
            for link in card.uplinks
        ]

    def is_learnt(self) -> bool:
        """Tell whether frames of all cards come in from outside."""
        return all(self._is_learnt(card) for card in self._cards)

    def finish(self) -> tuple[NetworkView, ...]:
        """Return what was seen, and let go of the links."""
        strays: dict[str, int] = {}
        for mac, capture in self._captures:
            strays[mac] = strays.get(mac, 0) + capture.count()
            capture.close()
        return tuple(
            NetworkView(mac=card.mac, is_learnt=self._is_learnt(card), stray_frames=strays[card.mac])
            for card in self._cards
        )

    @staticmethod
    def _is_learnt(card: GuestCard) -> bool:
        uplinks = {link.index for link in card.uplinks}
        return any(entry.mac == card.packed_mac and entry.index in uplinks for entry in rtnetlink.bridge_table())
