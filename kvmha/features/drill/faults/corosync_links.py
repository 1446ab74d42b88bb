"""The links of corosync on this node, and which interfaces carry them."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.features.drill.faults.plan import COMMAND_TIMEOUT_S, resolve_name
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import ip_address


def read_links(host: Host) -> dict[str, dict[str, str]]:
    """Return the address of each node on each link, by link and node, as this node's corosync.conf has them: pcs writes
    names there as well.
    """
    addresses: dict[str, dict[str, str]] = {}
    for node in corosync_conf.read(host).section("nodelist").all("node"):
        name = node.value("name")
        for number in range(8):
            address = node.value(f"ring{number}_addr")
            if address:
                addresses.setdefault(str(number), {})[name] = address
    return addresses


def find_interfaces(host: Host, link_numbers: tuple[str, ...]) -> tuple[str, ...]:
    """Return the interfaces that carry links on this node, all links' where none is named. Raises UserError."""
    name = own_name(host)
    addresses = read_links(host)
    of_address = {ip.address: ip.interface for ip in ip_address.query_addresses(host, timeout=COMMAND_TIMEOUT_S)}
    names = []
    for number in link_numbers or sorted(addresses):
        address = addresses.get(number, {}).get(name)
        if address is None:
            raise UserError(about(name, f"no such link: {number} (links: {', '.join(sorted(addresses))})"))
        here_by = [of_address[ip] for ip in _resolve(host, address) if ip in of_address]
        if not here_by:
            raise UserError(about(name, f"no interface has the address of link {number}: {address}"))
        names.append(here_by[0])
    return tuple(dict.fromkeys(names))


def find_peers(host: Host, link_numbers: tuple[str, ...]) -> tuple[str, ...]:
    """Return the addresses of all other nodes on links, on all links where none is named. Raises UserError."""
    name = own_name(host)
    links = read_links(host)
    by_node = [links.get(number, {}) for number in link_numbers or sorted(links)]
    addresses = [link_address for nodes in by_node for node, link_address in sorted(nodes.items()) if node != name]
    return tuple(dict.fromkeys(address for link_address in addresses for address in _resolve(host, link_address)))


def _resolve(host: Host, address: str) -> tuple[str, ...]:
    is_number = ":" in address or address.replace(".", "").isdecimal()
    return (address,) if is_number else resolve_name(host, address)
