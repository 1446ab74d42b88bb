"""Rules about corosync's links: that a second one helps, and that packets fit."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from kvmha.cluster.check.remedies import ONLY_NEW, advise_while_stopped
from kvmha.cluster.check.rule import (
    ERROR,
    NODES,
    NOTE,
    RING,
    WARNING,
    Rule,
    find_unknown_nodes,
    for_each_node,
    in_area,
    known_nodes,
    not_known,
    required_ring,
)
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.problem import Problem
from kvmha.remedy import advise, advise_step

KNET_OVERHEAD = 28
"""IPv4 and UDP; knet's own header and the encryption are extra (with knet_mtu 0 knet finds the size by itself)."""


def _check_link_failover(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if len(ring.links) < 2:
        return
    for link in ring.totem.links:
        if link.down_ms >= ring.totem.token:
            yield Problem(
                subject=f"link {link.number}",
                said="if this link fails, the token is lost before knet switches to another link",
                chain=f"knet_ping_interval {link.ping_interval} + knet_ping_timeout {link.ping_timeout} = "
                f"{link.down_ms} ms; {ring.totem.token_chain}",
                yaml="timing: leave knet_ping_interval and knet_ping_timeout out, so that they follow the token",
                by_hand=advise_while_stopped(
                    f"pcs cluster link update {link.number} options ping_interval={ring.totem.token // 4} "
                    f"ping_timeout={ring.totem.token // 2}"
                ),
            )


def _check_link_ping(facts: Facts) -> Iterator[Problem]:
    for link in required_ring(facts).totem.links:
        if link.ping_timeout < link.ping_interval:
            yield Problem(
                subject=f"link {link.number}",
                said="timeout shorter than the ping interval: the link counts as down before the next ping, and flaps",
                chain=f"knet_ping_interval {link.ping_interval} ms; knet_ping_timeout {link.ping_timeout} ms",
                yaml="timing: knet_ping_timeout at least twice knet_ping_interval",
                by_hand=advise_while_stopped(
                    f"pcs cluster link update {link.number} options ping_timeout={link.ping_interval * 2}"
                ),
            )


def _check_one_link(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if len(ring.links) == 1 and len(ring.nodes) > 1:
        yield Problem(
            subject=f"link {ring.links[0]}",
            said="the only link: if its switch or cable fails, a healthy node is fenced",
            yaml="nodes: a second address for each node, on a network of its own",
            by_hand=("pcs cluster link add " + " ".join(f"{node.name}=ADDRESS" for node in ring.nodes),),
        )


def _check_links_one_network(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    networks: dict[str, int] = {}
    for number in ring.links:
        for address in sorted(address for _, address in ring.addresses(number)):
            network = _network_of(address)
            if network and networks.setdefault(network, number) != number:
                yield Problem(
                    subject=f"link {number}",
                    said=f"in the same network as link {networks[network]}: both links fail together",
                    chain=f"{address} is in {network}",
                    yaml="nodes: addresses of another network for each link",
                )
                break


def _network_of(address: str) -> str:
    """Return the network that an address most likely belongs to; empty for a name."""
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return ""
    return str(ipaddress.ip_network(f"{ip}/{24 if ip.version == 4 else 64}", strict=False))


@for_each_node("addresses")
def _check_links_one_interface(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    ring = required_ring(facts)
    interfaces: dict[str, int] = {}
    for number in ring.links:
        mine = dict(ring.addresses(number)).get(node.node)
        for address in node.addresses or ():
            if address.address == mine and interfaces.setdefault(address.interface, number) != number:
                yield Problem(
                    subject=node.node,
                    said=f"links {interfaces[address.interface]} and {number} share the interface "
                    f"{address.interface} and fail together",
                    yaml="nodes: addresses on interfaces of their own for each link",
                )


def _check_mtu_differs(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    yield from find_unknown_nodes(facts, "addresses")
    for number in ring.links:
        sizes = {}
        for node in known_nodes(facts, "addresses"):
            mine = dict(ring.addresses(number)).get(node.node)
            address = next((address for address in node.addresses or () if address.address == mine), None)
            if address is None:
                yield not_known(node.node, f"no interface has the address {mine} of link {number}")
            else:
                sizes[node.node] = address
        if len({address.mtu for address in sizes.values()}) > 1:
            least = min(address.mtu for address in sizes.values())
            yield Problem(
                subject=f"link {number}",
                said="MTU differs between the nodes: large packets are lost, which shows only under load",
                chain=", ".join(f"{name} {address.interface} {address.mtu}" for name, address in sorted(sizes.items())),
                yaml=f"network: {{mtu: {least}}}, until the interfaces agree",
                by_hand=tuple(
                    advise_step(f"ip link set {address.interface} mtu {least}", node=name)
                    for name, address in sorted(sizes.items())
                    if address.mtu != least
                ),
            )


def _check_mtu_large(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if not ring.mtu:
        return
    yield from find_unknown_nodes(facts, "addresses")
    for node in known_nodes(facts, "addresses"):
        wanted = {address for number in ring.links for name, address in ring.addresses(number)}
        for address in node.addresses or ():
            if address.address in wanted and ring.mtu > address.mtu - KNET_OVERHEAD:
                yield Problem(
                    subject=node.node,
                    said=f"corosync's packets are too large for {address.interface}",
                    chain=f"knet_mtu {ring.mtu} > mtu {address.mtu} - {KNET_OVERHEAD} = {address.mtu - KNET_OVERHEAD}",
                    yaml="network: leave mtu out, so that knet detects the MTU",
                    by_hand=(
                        "take knet_mtu and netmtu out of corosync.conf on every node   # with the cluster stopped",
                    ),
                )


def _check_link_mode(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if ring.link_mode == "rr" and len(ring.links) > 1:
        yield Problem(
            subject="corosync",
            said="link_mode rr uses all links in turn, so the slowest link sets the pace",
            yaml="network: {link_mode: passive}",
            by_hand=advise_while_stopped("pcs cluster config update transport link_mode=passive"),
        )


def _check_encryption_off(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if ring.transport == "knet" and "none" in (ring.cipher, ring.hash):
        yield Problem(
            subject="corosync",
            said="traffic not protected: any host that reaches corosync's ports can join the cluster, and read and "
            "change the configuration",
            chain=f"crypto_cipher {ring.cipher}, crypto_hash {ring.hash}",
            yaml="network: {crypto_cipher: aes256, crypto_hash: sha256}",
            by_hand=(advise("pcs cluster config update crypto cipher=aes256 hash=sha256"),),
        )


def _check_transport_old(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    if ring.transport != "knet":
        yield Problem(
            subject="corosync",
            said=f"the transport {ring.transport} has one link, no encryption, and no adjustable MTU",
            yaml=f"the templates use knet; {ONLY_NEW}",
            by_hand=("set transport: knet in corosync.conf on every node, with the cluster stopped",),
        )


def _check_address_is_name(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    for number in ring.links:
        for name, address in ring.addresses(number):
            try:
                ipaddress.ip_address(address)
            except ValueError:
                yield Problem(
                    subject=name,
                    said=f"link {number} uses the name {address}: without a name server corosync does not start",
                    yaml="nodes: addresses instead of names",
                )


RULES = in_area(
    "membership",
    Rule(
        id="link-failover",
        severity=ERROR,
        needs=(RING,),
        find=_check_link_failover,
        looks_at="knet's ping interval and timeout against the token, with more than one link.",
        why="A second link is useless if it takes over only after the node is lost.",
    ),
    Rule(
        id="link-ping",
        severity=ERROR,
        needs=(RING,),
        find=_check_link_ping,
        looks_at="knet's ping timeout against its ping interval.",
        why="A link without a ping within its timeout counts as down.",
    ),
    Rule(
        id="one-link",
        severity=WARNING,
        needs=(RING,),
        find=_check_one_link,
        looks_at="The number of links.",
        why="With one link, a cable decides whether a node is alive.",
    ),
    Rule(
        id="links-one-network",
        severity=WARNING,
        needs=(RING,),
        find=_check_links_one_network,
        looks_at="The networks of the links (/24 for IPv4, /64 for IPv6).",
        why="Links in one network fail together, and the kernel may send both over one interface.",
    ),
    Rule(
        id="links-one-interface",
        severity=ERROR,
        needs=(RING, NODES),
        find=_check_links_one_interface,
        looks_at="The interfaces that carry the links on each node.",
        why="Two links over one interface are one link.",
    ),
    Rule(
        id="mtu-differs",
        severity=ERROR,
        needs=(RING, NODES),
        find=_check_mtu_differs,
        looks_at="The MTU of the interfaces along each link.",
        why="Small packets pass and large ones do not, so the cluster breaks under load.",
    ),
    Rule(
        id="mtu-large",
        severity=ERROR,
        needs=(RING, NODES),
        find=_check_mtu_large,
        looks_at="knet_mtu or netmtu against the MTU of the interfaces.",
        why="Packets that do not fit are lost.",
    ),
    Rule(
        id="link-mode",
        severity=WARNING,
        needs=(RING,),
        find=_check_link_mode,
        looks_at="link_mode.",
        why="With rr a bad link slows the good ones down.",
    ),
    Rule(
        id="encryption-off",
        severity=WARNING,
        needs=(RING,),
        find=_check_encryption_off,
        looks_at="crypto_cipher and crypto_hash.",
        why="Without a key anyone on the network can act as a node, and the CIB holds the fence devices' passwords.",
    ),
    Rule(
        id="transport-old",
        severity=WARNING,
        needs=(RING,),
        find=_check_transport_old,
        looks_at="corosync's transport.",
        why="udp and udpu have neither several links nor encryption.",
    ),
    Rule(
        id="address-is-name",
        severity=NOTE,
        needs=(RING,),
        find=_check_address_is_name,
        looks_at="Host names in place of addresses in corosync.conf.",
        why="A cluster should start without a name server.",
    ),
)
