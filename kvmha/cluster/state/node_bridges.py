"""What each node tells the others of its guests' bridges: their uplinks, and their spanning tree."""

from __future__ import annotations

from collections.abc import Collection
from urllib.parse import quote, unquote

from kvmha.host import Host
from kvmha.policy.hosts.host_facts import GuestBridge
from kvmha.store.attributes import BRIDGES
from kvmha.store.decoding import list_of
from kvmha.tools.libvirt import network_bridges
from kvmha.tools.network import guest_networks, rtnetlink
from kvmha.tools.pacemaker import node_attributes

TIMEOUT_S = 10.0


def gather_bridges(host: Host, networks: Collection[str]) -> tuple[GuestBridge, ...]:
    """Return the bridges of this node behind the networks that definitions name. Raises OSError."""
    links = rtnetlink.links() if networks else ()
    bridges = []
    for network in sorted(networks):
        name = (network_bridges.read_links(host, network) or [network])[0]
        link = guest_networks.find_outer_link(name, links)
        uplink = guest_networks.find_uplink(host, link, links, timeout=TIMEOUT_S) if link is not None else None
        if link is not None and uplink is not None:
            # libvirt's own bridges have spanning tree, and no uplink.
            delay_s = guest_networks.read_stp_delay_s(host, link, timeout=TIMEOUT_S) if uplink else 0
            bridges.append(GuestBridge(network=network, name=link.name, uplink=uplink, stp_delay_s=delay_s))
    return tuple(bridges)


def publish(host: Host, bridges: tuple[GuestBridge, ...]) -> None:
    """Tell the other nodes of this node's bridges. Raises CommandError."""
    # attrd_updater prints a value between quotes, as it is.
    text = quote(BRIDGES.render(bridges), safe="[]{}:,")
    node_attributes.write(host, BRIDGES, text, timeout=TIMEOUT_S)


def query(host: Host) -> dict[str, tuple[GuestBridge, ...]]:
    """Return the bridges of the nodes that have told them. Raises CommandError."""
    texts = node_attributes.of_all_nodes(host, BRIDGES, timeout=TIMEOUT_S)
    by_node = {node: BRIDGES.load(unquote(text), list_of(GuestBridge)) for node, text in texts.items()}
    return {node: bridges for node, bridges in by_node.items() if bridges is not None}
