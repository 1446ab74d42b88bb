"""Rules about servers that the cluster needs in order to start, and that are its own guests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.cluster.check.rule import CIB, NODES, WARNING, Rule, in_area, not_known
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import ADDRESS_AGENTS
from kvmha.cluster.facts.servers import list_configured_servers
from kvmha.policy.hosts.node_facts import (
    COROSYNC,
    FENCE_DEVICE,
    NAME_SERVER,
    QUORUM_DEVICE,
    STORAGE_SERVER,
    TIME_SERVER,
    UPS_SERVER,
    Server,
)
from kvmha.policy.networks.network_links import normalize_address
from kvmha.problem import Problem

EFFECTS = {
    QUORUM_DEVICE: "its vote is missing when its node is lost, and in a cold start",
    FENCE_DEVICE: "a lost node cannot be fenced while that is down, and then no guest is recovered",
    STORAGE_SERVER: "in a cold start the storage is missing when the nodes mount it",
    UPS_SERVER: "the nodes cannot read the battery's state when the guests stop, and in a cold start",
    TIME_SERVER: "in a cold start the nodes have no time but that of their own clocks",
    NAME_SERVER: "in a cold start no server resolves {names}",
}

NEEDED_BY_NAME = (COROSYNC, QUORUM_DEVICE, FENCE_DEVICE, STORAGE_SERVER, UPS_SERVER)


def _check_configured(facts: Facts) -> Iterator[Problem]:
    return _find_own(facts, list_configured_servers(facts))


def _check_nodes(facts: Facts) -> Iterator[Problem]:
    configured = {(server.role, server.host) for server in list_configured_servers(facts)}
    told = {problem.chain for problem in _find_own(facts, list_configured_servers(facts))}
    for name in facts.node_names:
        node = facts.facts_of_node(name)
        if node is None:
            yield not_known(name, "not asked (run this check there, or give --facts or --via)")
        elif node.servers is None:
            yield not_known(name, node.why_unknown.get("servers", "servers not known"))
        else:
            own = [
                each for each in node.servers if each.role == TIME_SERVER or (each.role, each.host) not in configured
            ]
            names = sorted({each.host for each in node.servers if each.needs_dns and each.role in NEEDED_BY_NAME})
            problems = _find_own(facts, own, names)
            yield from (problem.replace(subject=name) for problem in problems if problem.chain not in told)


def _find_own(facts: Facts, servers: Sequence[Server], dns_names: Sequence[str] = ()) -> Iterator[Problem]:
    """Yield the servers that run in the cluster; name and time servers only if all of them do."""
    owners = _list_owners(facts)
    for role, effect in EFFECTS.items():
        hosts = [each.host for each in servers if each.role == role]
        owned = {host: owners[form] for host in hosts for form in reversed(_forms(facts, host)) if form in owners}
        if role in (NAME_SERVER, TIME_SERVER) and (set(hosts) - set(owned) or (role == NAME_SERVER and not dns_names)):
            continue
        for host, owner in owned.items():
            names = ", ".join(dns_names) if role == NAME_SERVER else ""
            yield Problem(
                subject=host,
                said=f"the {role} is {owner} of this cluster: {effect.format(names=names)}",
                chain=f"{role} {' = '.join(_forms(facts, host))}",
                by_hand=(f"add {names} to /etc/hosts" if names else f"use a {role} outside the cluster",),
            )


def _forms(facts: Facts, host: str) -> tuple[str, ...]:
    """Return a host's name or address, and the addresses that the nodes resolve it to."""
    resolved = (
        address
        for node in facts.nodes
        for each in node.servers or ()
        if each.host == host
        for address in each.addresses
    )
    return tuple(dict.fromkeys(normalize_address(form).lower() for form in (host, *resolved)))


def _list_owners(facts: Facts) -> dict[str, str]:
    """Return, in words, which guest or floating IP has a name or an address."""
    owners = {guest.id.lower(): f"the guest {guest.id}" for guest in facts.guests}
    for resource in facts.resources(ADDRESS_AGENTS):
        owners[normalize_address(resource.params.get("ip", ""))] = f"the floating IP {resource.id}"
    for server in facts.described_servers:
        owners.update(dict.fromkeys(_forms(facts, server.host) if server.guest else (), f"the guest {server.guest}"))
    return owners


RULES = in_area(
    "cold start",
    Rule(
        id="own-server",
        severity=WARNING,
        needs=(CIB,),
        find=_check_configured,
        looks_at="The hosts of the quorum device, the fence devices, the UPS and the time servers, against guests' "
        "names, their `service.probe`, and the floating IPs.",
        why="A cluster that needs one of its own guests works until the day when everything is off.",
    ),
    Rule(
        id="own-server-of-node",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_nodes,
        looks_at="The same check for each node's servers of guests' storage, its time servers, and its name "
        "servers if a name that the cluster needs is not in /etc/hosts.",
        why="A node needs them before any guest runs.",
    ),
)
