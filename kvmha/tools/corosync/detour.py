"""The way to a node over another link of corosync, while the link behind its name is dead.

corosync pings each node on each link all the time, so nobody has to wait for a connection that fails. A name in any
other network has no detour.
"""

from __future__ import annotations

from kvmha.host import CommandError, Host
from kvmha.tools.corosync import corosync_cfgtool, corosync_conf
from kvmha.tools.network import network_path

LIMIT_S = 2.0
"""For an answer of corosync, or of the resolver."""

LINKS = range(8)


def find_address(host: Host, name: str) -> str:
    """Return the address to use instead of a host name or address; empty as a rule, and in any doubt."""
    nodes = _read_addresses(host) if name else {}
    try:
        states = corosync_cfgtool.query_connections(host, timeout=LIMIT_S) if nodes else {}
    except CommandError:
        return ""
    for node_id, (node, addresses) in nodes.items():
        alive = [address for link, address in addresses.items() if states.get((link, node_id))]
        dead = [address for link, address in addresses.items() if states.get((link, node_id)) is False]
        if not alive or not dead:
            continue
        usual = _resolve(host, name)
        # The name server may be behind the dead link too.
        is_dead = usual in {_resolve(host, address) for address in dead} if usual else name == node
        if is_dead:
            return alive[0]
    return ""


def list_addresses(host: Host, name: str) -> list[str]:
    """Return the addresses that a detour to the node of this name may have taken."""
    nodes = _read_addresses(host).values()
    return [address for node, addresses in nodes if node == name for address in addresses.values()]


def _read_addresses(host: Host) -> dict[str, tuple[str, dict[str, str]]]:
    """Return by id the name of each node that has several links, and its address on each."""
    try:
        sections = corosync_conf.read(host).section("nodelist").all("node")
    except (OSError, corosync_conf.CorosyncConfError):
        return {}
    nodes = {}
    for node in sections:
        addresses = {str(link): address for link in LINKS if (address := node.value(f"ring{link}_addr"))}
        if len(addresses) > 1:
            nodes[node.value("nodeid")] = (node.value("name") or node.value("ring0_addr"), addresses)
    return nodes


def _resolve(host: Host, name: str) -> str:
    try:
        return network_path.parse_lookup(host.run(*network_path.lookup_argv(name), timeout=LIMIT_S).out)
    except CommandError:
        return ""
