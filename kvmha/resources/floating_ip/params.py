"""The parameters of ocf:kvmha:FloatingIP."""

from __future__ import annotations

from kvmha.ocf.spec import Param

_FAILED_OR_DEGRADED = (
    "Values: failed (1: it is recovered, if need be on another node); degraded (190: the cluster shows it)."
)

# In the order in which help pages show them: which address and where, start, announcements, health, stop.
PARAMS = (
    Param(
        name="ip",
        required=True,
        identity=True,
        unique_group="address",
        shortdesc="The address",
        longdesc="""The IPv4 or IPv6 address, without a prefix length. All spellings of an address are the same
        address. An IPv6 address may name its link: fe80::1%br0. A link-local address is searched for only on its
        link.""",
    ),
    Param(
        name="cidr_netmask",
        kind="integer",
        minimum=1,
        maximum=128,
        identity=True,
        shortdesc="Length of the network prefix in bits",
        longdesc="""Length of the network prefix in bits. Not set: the prefix length of the network on the link that
        contains the address.""",
    ),
    Param(
        name="nic",
        identity=True,
        shortdesc="The link",
        longdesc="""Name, or alternative name, of the link that carries the address. Not set: the link that has
        another address whose network contains this one. That link is searched for only at start.""",
    ),
    Param(
        name="broadcast",
        identity=True,
        default="+",
        shortdesc="IPv4 broadcast address",
        longdesc="""Broadcast address of an IPv4 address. +: the one that follows from the prefix. -: no broadcast
        address.""",
    ),
    Param(
        name="iflabel",
        identity=True,
        shortdesc="IPv4 label",
        longdesc="""Label of an IPv4 address: the part after the link's name and a colon. The whole label, with the
        link's name, has at most 15 characters.""",
    ),
    Param(
        name="noprefixroute",
        kind="boolean",
        default="false",
        identity=True,
        shortdesc="Create no route to the network",
        longdesc="Do not let the kernel create a route to the address's network.",
    ),
    Param(
        name="metric",
        kind="integer",
        minimum=1,
        maximum=4_294_967_295,
        identity=True,
        shortdesc="Metric of the network's route",
        longdesc="Metric of the route to the address's network. Not set: the kernel's default.",
    ),
    Param(
        name="preferred_lft",
        default="forever",
        identity=True,
        shortdesc="Preferred lifetime, s",
        longdesc="""How many seconds the address is preferred, or forever. With 0 the node answers on the address,
        but does not choose it as the source of its own connections.""",
    ),
    Param(
        name="network_namespace",
        identity=True,
        shortdesc="Network namespace",
        longdesc="""Name of the network namespace (ip netns) that contains the link. Stop finds the address there
        even if the namespace has lost its name since.""",
    ),
    Param(
        name="lvs_support",
        kind="boolean",
        default="false",
        identity=True,
        shortdesc="Keep a stopped address on lo (LVS direct routing)",
        longdesc="""For LVS direct routing, IPv4 only. While the resource is stopped on this node, the address stays
        on lo with a prefix of 32 bits. The node can then serve the packets that a director on another node sends to
        it.""",
    ),
    Param(
        name="lvs_ipv6_addrlabel",
        kind="boolean",
        default="false",
        identity=True,
        shortdesc="Do not choose the address as a source (IPv6)",
        longdesc="""For LVS direct routing, IPv6 only. Give the address its own label (ip addrlabel), so that the
        node does not choose it as the source of its own connections.""",
    ),
    Param(
        name="lvs_ipv6_addrlabel_value",
        kind="integer",
        default="99",
        minimum=0,
        maximum=4_294_967_294,
        identity=True,
        shortdesc="Label of lvs_ipv6_addrlabel",
        longdesc="Number of the label that lvs_ipv6_addrlabel sets.",
    ),
    Param(
        name="start_probe",
        shortdesc="Service that must answer before the address is added",
        longdesc="""The service behind the address, as tcp://HOST:PORT or http://HOST:PORT/PATH. Start adds the
        address when the service accepts a connection, or answers with an HTTP status below 400. It fails if that
        does not happen within its timeout. Empty: start does not wait.""",
    ),
    Param(
        name="duplicate_wait",
        kind="integer",
        default="20",
        minimum=0,
        maximum=5_000,
        shortdesc="Time to find another machine with the address, ms",
        longdesc="""Before start announces the address, it asks on the link for this many milliseconds whether another
        machine has it (RFC 5227 for IPv4, neighbour solicitations for IPv6); it adds the address in the last 3 of
        them. It keeps listening while it announces the address, for at least 100 ms. If another machine has the
        address, the start fails and names that machine's Ethernet address; neighbours that were told already are sent
        back to that machine. Raise it on a network with machines that answer slowly. 0: do not ask.""",
    ),
    Param(
        name="nodad",
        kind="boolean",
        default="false",
        shortdesc="Do not look for an IPv6 duplicate",
        longdesc="Take an IPv6 address without asking whether another machine has it, as duplicate_wait=0 does.",
    ),
    Param(
        name="arp_count",
        kind="integer",
        default="3",
        minimum=0,
        maximum=100,
        shortdesc="Announcements at start",
        longdesc="""How many times start announces the address, by gratuitous ARP (request and reply) or by an
        unsolicited neighbour advertisement. 0: no announcement.""",
    ),
    Param(
        name="arp_interval",
        kind="integer",
        default="50",
        minimum=1,
        maximum=10_000,
        shortdesc="Time between two announcements, ms",
        longdesc="Time between two announcements in milliseconds. The start action ends after the last one.",
    ),
    Param(
        name="arp_count_refresh",
        kind="integer",
        default="0",
        minimum=0,
        maximum=100,
        shortdesc="Announcements in every monitor",
        longdesc="How many times every monitor announces the address, for IPv4 and IPv6.",
    ),
    Param(
        name="announce_time",
        kind="integer",
        default="60",
        minimum=0,
        maximum=86_400,
        shortdesc="How long monitors announce after a start, s",
        longdesc="""For this many seconds after a start, each monitor announces the address once more. This reaches
        neighbours that missed the first announcements, such as those behind a switch that was still learning. 0: no
        such announcements.""",
    ),
    Param(
        name="check_link_status",
        kind="boolean",
        default="true",
        shortdesc="Check the carrier of the link",
        longdesc="""Check the carrier of the link and of the links below it: the link under a VLAN, the members of a
        bond or team, and the ports of a bridge that lead out of the node.""",
    ),
    Param(
        name="on_link_down",
        default="failed",
        choices=("failed", "degraded"),
        shortdesc="Result for an address whose link has no carrier",
        longdesc=f"""Result of the monitor for an address whose link is down or has no carrier, or lies on a link
        without one. {_FAILED_OR_DEGRADED} A start on such a link fails if this is failed, and goes on if it is
        degraded.""",
    ),
    Param(
        name="on_member_down",
        default="degraded",
        choices=("running", "degraded"),
        shortdesc="Result for a bond that lost a member",
        longdesc="""Result of the monitor for an address whose bond or team works but has a member without a
        carrier: running (0) or degraded (190: the cluster shows it).""",
    ),
    Param(
        name="link_grace",
        kind="integer",
        default="0",
        minimum=0,
        maximum=3_600,
        shortdesc="How long the link or the gateway may be away, s",
        longdesc="""How many seconds the link may be without a carrier, or the gateway silent, before on_link_down
        or on_gateway_down applies. Until then the result is degraded (190). The last monitor before that time is
        over waits for its end.""",
    ),
    Param(
        name="check_gateway",
        shortdesc="A neighbour that must answer",
        longdesc="""Address of a neighbour, such as the router. Every monitor asks it on the address's link, by ARP
        or by a neighbour solicitation. Empty: no neighbour is asked.""",
    ),
    Param(
        name="on_gateway_down",
        default="degraded",
        choices=("failed", "degraded"),
        shortdesc="Result for an address whose gateway does not answer",
        longdesc=f"""Result of the monitor when check_gateway does not answer. {_FAILED_OR_DEGRADED} If the gateway
        itself has failed, another node is no better for the address.""",
    ),
    Param(
        name="on_conflict",
        default="degraded",
        choices=("failed", "degraded"),
        shortdesc="Result for an address that another machine has, too",
        longdesc=f"""Result of a monitor of depth 10 that finds another machine with the address. The reason names
        that machine's Ethernet address. {_FAILED_OR_DEGRADED} With degraded, the address is announced again at
        once.""",
    ),
    Param(
        name="drop_connections",
        kind="boolean",
        default="false",
        shortdesc="Delete tracked connections at stop",
        longdesc="""After removing the address, delete the tracked connections to it (conntrack -D, which must be
        installed). Otherwise this node's firewall or NAT may remember a connection and keep it on this node.""",
    ),
    Param(
        name="flush_routes",
        kind="boolean",
        default="false",
        shortdesc="Flush learned routes at stop",
        longdesc="""After removing the address, flush the routes that the kernel has learned (ip route flush cache):
        redirects and path MTUs.""",
    ),
)
