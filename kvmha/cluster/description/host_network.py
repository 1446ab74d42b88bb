"""Network settings of the nodes that follow from a description: names, certificates, and ports for the firewall."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kvmha.cluster.description import parsers
from kvmha.policy.disks.pools import list_ports
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.policy.maintenance.shutdown import split_ups

# The fields need lxml, and a package's pages are written by a Python without libraries.
if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription, Node

Ports = list[tuple[str, str]]

COROSYNC_PORT = 5405
"""knet's link 0; every further link has the next one (corosync.conf(5), mcastport)."""

EXPORTER_PORT = 9664
"""That of ClusterLabs' ha_cluster_exporter, whose metrics are served there too."""

PCSD_PORT = 2224
LIBVIRT_PORTS = {"tls": 16514, "tcp": 16509}
MIGRATION_PORTS = "49152-49215"
"""Where QEMU receives a guest's memory (qemu.conf, migration_port_min and migration_port_max)."""


def migration_name(node: Node, suffix: str) -> str:
    """Return a node's name on the migration network: its first label with the suffix, and its domain."""
    label, dot, domain = node.name.partition(".")
    return f"{label}{suffix}{dot}{domain}"


def migration_names(description: ClusterDescription) -> dict[str, str]:
    """Return each node's name on the migration network; empty where there is none."""
    suffix = description.migration.suffix
    return {node.name: migration_name(node, suffix) for node in description.nodes if node.migration_address}


def certificate_names(description: ClusterDescription) -> dict[str, str]:
    """Return the subjectAltName of each node's certificate, as openssl writes it."""
    names = migration_names(description)
    alternative_names = {}
    for node in description.nodes:
        hosts = dict.fromkeys((node.name, names.get(node.name, node.name)))
        addresses = dict.fromkeys((*node.addresses, *filter(None, (node.migration_address,))))
        alternative_names[node.name] = ",".join(
            [f"DNS:{name}" for name in hosts] + [f"IP:{address}" for address in addresses]
        )
    return alternative_names


def is_ups_server(node: Node, ups: str) -> bool:
    """Tell whether a UPS's cable is at this node."""
    server = parsers.host(split_ups(ups)[0]).lower()
    return server in node.addresses or is_same_node(server, node.name.lower())


def list_node_addresses(description: ClusterDescription) -> list[str]:
    """Return the addresses of all nodes, those for migrations too."""
    return [address for node in description.nodes for address in (*node.addresses, node.migration_address) if address]


def firewall_ports(
    description: ClusterDescription, more: Iterable[str] = ()
) -> tuple[dict[int, list[str]], Ports, Ports]:
    """Return the nodes' addresses, with ``more``, by IP version, and the TCP and UDP ports that are only for them."""
    addresses = [*list_node_addresses(description), *more]
    links = len(description.nodes[0].addresses)
    last = COROSYNC_PORT + links - 1
    udp: Ports = [(f"{COROSYNC_PORT}-{last}" if links > 1 else str(COROSYNC_PORT), "corosync, a port for each link")]
    tcp: Ports = [(str(PCSD_PORT), "pcsd"), (MIGRATION_PORTS, "guests that move")]
    if description.migration.transport in LIBVIRT_PORTS:
        tcp.append((str(LIBVIRT_PORTS[description.migration.transport]), "libvirt"))
    tcp += list_drbd_ports(description)
    served = {ups for ups in description.ups_by_node.values() for node in description.nodes if is_ups_server(node, ups)}
    tcp += [(port, "the UPS's server") for port in sorted({split_ups(ups)[1] for ups in served})]
    if description.booth:
        booth = description.booth
        addresses += [*(site.address for site in booth.sites), *booth.arbitrators]
        for ports in (tcp, udp):
            ports.append((str(booth.port), "booth"))
    return _group_by_version(addresses), tcp, udp


def list_drbd_ports(description: ClusterDescription) -> Ports:
    """Return the TCP ports of DRBD: those of single resources, and the ranges of pools."""
    ranges = {pool.name: pool.ports for pool in description.pools if pool.ports}
    in_pools = {port for ports in ranges.values() for port in list_ports(ports)}
    single = [(str(disk.port), f"DRBD {disk.name}") for disk in description.drbd if disk.port not in in_pools]
    return single + [(ports, f"DRBD of the pool {name}") for name, ports in ranges.items()]


def list_link_addresses(description: ClusterDescription) -> list[dict[int, list[str]]]:
    """Return for each link the nodes' addresses by IP version."""
    return [_group_by_version(link) for link in zip(*(node.addresses for node in description.nodes))]


def _group_by_version(addresses: Iterable[str]) -> dict[int, list[str]]:
    by_version: dict[int, list[str]] = {4: [], 6: []}
    for address in dict.fromkeys(addresses):
        by_version[ipaddress.ip_address(address).version].append(address)
    return by_version
