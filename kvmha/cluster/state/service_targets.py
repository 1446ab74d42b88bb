"""The services and addresses that clients query while something is done to the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, ClusterSnapshot
from kvmha.policy.networks.network_links import normalize_address
from kvmha.tools.network import service_clients, service_probe
from kvmha.tools.network.service_clients import ProbeTarget
from kvmha.tools.pacemaker.cib import Cib


def find_addresses(cib: Cib, snapshot: ClusterSnapshot) -> dict[str, str]:
    """Return the floating IPs, each with the name of its resource."""
    address_params = [
        (effective_params(cib, resource.name), resource.name)
        for resource in snapshot.resources
        if resource.kind == ADDRESS
    ]
    return {
        normalize_address(params.get("ip", ""), params.get("nic", "").partition(":")[0]): name
        for params, name in address_params
    }


def find_targets(
    described: ClusterDescription | None, addresses: Mapping[str, str], watched: Iterable[ProbeTarget]
) -> tuple[ProbeTarget, ...]:
    """Return what was asked for, the services of the cluster's description, and the floating IPs."""
    explicit = tuple(watched)
    names = {target.name for target in explicit}
    found = (*_described_services(described), *_address_targets(addresses))
    return (*explicit, *(target for target in found if target.name not in names))


def _described_services(described: ClusterDescription | None) -> Iterator[ProbeTarget]:
    if described is not None:
        for guest in described.guests:
            probe = guest.service.probe if guest.service is not None else ""
            if probe.startswith(("tcp://", "http://")):
                service = service_probe.parse(probe)
                yield service_clients.ProbeTarget(
                    name=guest.name, kind=service_clients.SERVICE, address=service.host, port=service.port
                )


def _address_targets(addresses: Mapping[str, str]) -> Iterator[ProbeTarget]:
    for address, name in addresses.items():
        if address:
            yield service_clients.ProbeTarget(
                name=name, kind=service_clients.ADDRESS, address=address, port=service_clients.CLOSED_PORT
            )
