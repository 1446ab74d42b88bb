"""The ways from this host to the other nodes, tried with real packets."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterable

from kvmha.cluster.state.node_bridges import gather_bridges
from kvmha.host import Host
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.hosts.host_facts import Bond, GuestBridge, PeerPath
from kvmha.tools.domain import DomainXmlError, needs
from kvmha.tools.network import bonding, cards, network_path
from kvmha.tools.network.guest_networks import LINKS


def gather_paths(host: Host, addresses: Iterable[tuple[str, str]]) -> tuple[PeerPath, ...]:
    """Return the ways to other nodes, given as name and address. Raises CommandError."""
    return tuple(run_parallel(*(functools.partial(_try_path, host, *peer) for peer in addresses)))


def _try_path(host: Host, node: str, address: str) -> PeerPath:
    def query(argv: tuple[str, ...]) -> str:
        return host.run(*argv, timeout=network_path.LIMIT, ok=None).out

    if ":" not in address and not address.replace(".", "").isdecimal():
        # corosync.conf may have names.
        address = network_path.parse_lookup(query(network_path.lookup_argv(address))) or address
    device = network_path.parse_route(query(network_path.route_argv(address)))
    mtu = cards.read_mtus().get(device)
    carries_mtu, round_trip_ms = network_path.try_path(host, address, mtu) if mtu else (None, None)
    return PeerPath(
        node=node,
        address=address,
        device=device,
        mtu=mtu,
        carries_mtu=carries_mtu,
        round_trip_ms=round_trip_ms,
        speed_mib_s=network_path.link_speed_mib_s(host, device) if device else None,
    )


def gather_bonds(host: Host) -> tuple[Bond, ...]:
    """Return the bonds of this host. Raises OSError."""
    return tuple(
        Bond(name=name, legs=tuple(legs), dead_legs=tuple(leg for leg, is_live in legs.items() if not is_live))
        for name, legs in bonding.read_bonds(host).items()
    )


def gather_guest_bridges(host: Host, definitions: Iterable[str]) -> tuple[GuestBridge, ...]:
    """Return the bridges of the guests with these definitions; all bridges before the first guest. Raises OSError."""
    networks: set[str] = set()
    for xml in definitions:
        with contextlib.suppress(DomainXmlError):
            networks.update(needs.parse(xml).networks)
    every = [name for name in host.list_names(LINKS) if host.exists(f"{LINKS}/{name}/bridge")]
    return gather_bridges(host, networks or every)
