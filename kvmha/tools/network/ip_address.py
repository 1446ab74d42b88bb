"""`ip -json address`: the addresses of this machine, with their interfaces and the size of packets these take."""

from __future__ import annotations

from kvmha.policy.hosts.system_facts import LinkAddress

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

ARGV = ("ip", "-json", "address", "show")


def parse(text: str) -> tuple[LinkAddress, ...]:
    """Return all addresses but those of the loopback interface. Raises ValueError if it is not JSON."""
    import json

    return tuple(
        LinkAddress(
            address=address["local"], interface=link["ifname"], mtu=int(link["mtu"]), prefix=int(address["prefixlen"])
        )
        for link in json.loads(text)
        if "LOOPBACK" not in link.get("flags", ())
        for address in link.get("addr_info", ())
        if address.get("local")
    )


def query_addresses(host: Host, *, timeout: float) -> tuple[LinkAddress, ...]:
    """Return this machine's addresses. Raises CommandError, ValueError."""
    return parse(host.run(*ARGV, timeout=timeout).out)


PASSING_INTERFACES = ("veth", "vnet", "tap", "macvtap")
"""How the names of interfaces begin that come and go with guests and containers."""


def parse_connected(text: str) -> tuple[str, ...]:
    """Return the interfaces with a carrier but those of guests and containers. Raises ValueError if it is not JSON."""
    import json

    return tuple(
        link["ifname"]
        for link in json.loads(text)
        if "LOWER_UP" in link.get("flags", ())
        and "LOOPBACK" not in link["flags"]
        and not link["ifname"].startswith(PASSING_INTERFACES)
    )
