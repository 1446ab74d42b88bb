"""Announce an address by ARP or neighbour discovery, and find other machines that have it."""

from __future__ import annotations

from kvmha.host import read_or_empty
from kvmha.policy.networks.network_links import split_zone
from kvmha.tools.network import neighbour, rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.networks.network_links import Address, Link
    from kvmha.resources.floating_ip import FloatingIP
    from kvmha.tools.network.neighbour import AddressOwner, ArpPort, NdpPort

PROBE_ENDS = (0.25, 0.5, 1.0)
"""Three probes, as in RFC 5227 (section 1.1): the share of the whole time at which the wait after each one ends."""

CONFLICT_WAIT = 0.5
"""Seconds for which a monitor listens for another owner."""

# Requests to a gateway, and seconds for each of them.
GATEWAY_TRIES = 3
GATEWAY_WAIT = 0.4

ANNOUNCE_RESERVE = 2.0
"""Seconds of an action that announcements may not use."""


def open_port(agent: FloatingIP, link: Link, ip: str) -> ArpPort | NdpPort | None:
    """Return a port for the address's family, or None on a link without neighbours. Raises OSError."""
    if not link.mac or not any(link.mac):
        return None
    if ":" not in ip:
        return neighbour.ArpPort(agent.host, link.name, link.mac)
    forwarding = read_or_empty(agent.host, f"/proc/sys/net/ipv6/conf/{link.name}/forwarding")
    is_router = forwarding.strip() not in ("", "0")
    return neighbour.NdpPort(agent.host, link.name, link.index, link.mac, is_router=is_router)


def find_owner(agent: FloatingIP, link: Link, port: ArpPort | NdpPort, ip: str, seconds: float) -> AddressOwner | None:
    """Return another machine that has an address on a link, or None. Raises OSError."""
    begun = agent.host.now()
    for share in PROBE_ENDS:
        port.probe(ip)
        # Counted from the beginning: each wait ends a little late, and that would add up.
        owner = hear_other_owner(agent, link, port, ip, begun + seconds * share - agent.host.now())
        if owner:
            return owner
    return None


def find_other_owner(agent: FloatingIP, place: Address) -> str | None:
    """Return which other machine has an address that is configured here; None also if the check fails."""
    link = agent.read_link(place.index)
    try:
        port = open_port(agent, link, place.address)
        if port is None:
            return None
        try:
            owner = find_owner(agent, link, port, place.address, min(CONFLICT_WAIT, agent.time_left(ANNOUNCE_RESERVE)))
        finally:
            port.close()
    except OSError as error:
        agent.report.log(f"{place.address}: cannot look for a duplicate on {link.name}: {error}", warning=True)
        return None
    return owner.who if owner else None


def announce_address(agent: FloatingIP, place: Address, count: int) -> None:
    """Announce an address. It works without that: neighbours with an old entry find the new place when that ages."""
    link = agent.read_link(place.index)
    try:
        port = open_port(agent, link, place.address)
        if port is None:
            return
        try:
            send_announcements(agent, link, port, place.address, count)
        finally:
            port.close()
    except OSError as error:
        agent.report.log(f"{place.address}: cannot announce it on {link.name}: {error}", warning=True)


def send_announcements(
    agent: FloatingIP, link: Link, port: ArpPort | NdpPort, ip: str, count: int, *, asks_owner: bool = False
) -> AddressOwner | None:
    """Announce an address and listen meanwhile; return another machine that claims it, or None. Raises OSError.

    With ``asks_owner`` each announcement is followed by a probe: Linux does not object to an announcement, but answers
    a probe.
    """
    interval = agent.param("arp_interval") / 1000
    # The action has to end in its time, whatever the number of announcements.
    count = min(count, 1 + int(agent.time_left(ANNOUNCE_RESERVE) / interval))
    for turn in range(count):
        port.announce(ip)
        if asks_owner:
            port.probe(ip)
        owner = hear_other_owner(agent, link, port, ip, interval) if turn + 1 < count else None
        if owner:
            return owner
    return None


def gateway_error(agent: FloatingIP, place: Address) -> str | None:
    """Return why the gateway cannot be reached from an address's link, or None if it answers."""
    gateway = split_zone(agent.param("check_gateway"))[0]
    link = agent.read_link(place.index)
    try:
        port = open_port(agent, link, place.address)
        if port is None:
            return None
        try:
            for _ in range(GATEWAY_TRIES):
                port.solicit(gateway, place.address)
                if port.hear(gateway, min(GATEWAY_WAIT, agent.time_left())):
                    return None
        finally:
            port.close()
    except OSError as error:
        return f"cannot ask check_gateway={gateway} on {link.name}: {error.strerror or error}"
    return f"check_gateway={gateway} does not answer on {link.name}"


def hear_other_owner(
    agent: FloatingIP, link: Link, port: ArpPort | NdpPort, ip: str, seconds: float
) -> AddressOwner | None:
    """Return the next other machine that has an address, or None when the time is up.

    This node's own frames may come back through another member of a bond. Of two machines that probe at the same time
    the one with the lower Ethernet address continues, so that not both of them give up.
    """
    deadline = agent.host.now() + seconds
    own_macs: set[str] = set()
    while True:
        owner = port.hear(ip, max(deadline - agent.host.now(), 0))
        if owner is None:
            return None
        own_macs = own_macs or {other.mac.hex(":") for other in rtnetlink.links()}
        if owner.who not in own_macs and not (owner.is_probe and owner.who > link.mac.hex(":")):
            return owner.replace(who=owner.who or "another machine that asks for it")
