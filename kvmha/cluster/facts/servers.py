"""The servers that a cluster's configuration names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.hosts.node_facts import (
    COROSYNC,
    FENCE_DEVICE,
    QUORUM_DEVICE,
    SERVICE,
    TIME_SERVER,
    UPS_SERVER,
    Server,
)
from kvmha.policy.maintenance.shutdown import split_ups
from kvmha.tools.network import service_probe

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.cluster.facts.records import Facts


def list_configured_servers(facts: Facts) -> tuple[Server, ...]:
    """Return the hosts that corosync.conf, the fence devices and the description name."""
    ring = facts.ring
    ring_nodes = ring.nodes if ring else ()
    hosts = [(COROSYNC, address) for node in ring_nodes for _, address in node.addresses]
    hosts += [(QUORUM_DEVICE, ring.quorum.device.host)] if ring and ring.quorum.device else []
    hosts += [
        (FENCE_DEVICE, device.params.get(option, ""))
        for device in facts.fence_devices
        for option in ("ip", "ipaddr")
        if device.is_enabled
    ]
    return (*(Server(role=role, host=host) for role, host in hosts if host), *facts.described_servers)


def list_described_servers(description: ClusterDescription) -> tuple[Server, ...]:
    """Return the time and UPS servers of a description, and the hosts at which its guests' services are asked."""
    servers = [Server(role=TIME_SERVER, host=name) for name in description.hosts.time_servers]
    servers += [Server(role=UPS_SERVER, host=split_ups(ups)[0]) for ups in description.ups_by_node.values() if ups]
    servers += [
        Server(role=SERVICE, host=service_probe.parse(guest.service.probe).host, guest=guest.name)
        for guest in description.guests
        if guest.service is not None and not guest.service.probe.startswith("/")
    ]
    return tuple(servers)
