"""Nodes and guests for placement, from the snapshot of a cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kvmha.policy.cluster.cluster_snapshot import (
    GUEST,
    INFINITY,
    ClusterSnapshot,
    Node,
    ReplicaScore,
    Resource,
    add_scores,
)
from kvmha.policy.placement import node_attributes
from kvmha.policy.placement.host_fit import CPUS, MEMORY, Bins
from kvmha.policy.placement.hosts_and_guests import (
    UP_TO_DATE,
    GuestDemand,
    HostCapacity,
    PlacementCluster,
)
from kvmha.policy.recovery.server_rooms import list_dispensable
from kvmha.policy.values.formats import format_list, format_mib
from kvmha.record import Record


class Shortage(Record):
    """A node on which more runs than it has."""

    node: str
    need_mib: int
    have_mib: int
    guests: tuple[str, ...]
    said: str


COUNTING_STRATEGIES = ("utilization", "minimal", "balanced")
"""The values of placement-strategy with which Pacemaker counts (*Pacemaker Explained*, Utilization)."""


def cluster_from_snapshot(snapshot: ClusterSnapshot) -> PlacementCluster:
    """Return the hosts and guests of a snapshot. Guests that are not meant to run, and run nowhere, are left out."""
    counts = snapshot.properties.get("placement-strategy", "default") in COUNTING_STRATEGIES
    guests = [guest for guest in snapshot.guests if guest.nodes or guest.is_wanted]
    scores: dict[str, dict[str, int]] = {}
    for preference in snapshot.preferences:
        if not preference.role or preference.role == "Started":
            own = scores.setdefault(preference.resource, {})
            # What the replicas say of a node is in ``replicas``, and is no wish and no ban.
            own[preference.node] = add_scores(own.get(preference.node, 0), 0 if preference.disk else preference.score)
    paired = _guest_colocations(snapshot)
    disks = _disk_states(snapshot)
    kinds = node_attributes.announced_kinds(snapshot)
    hosts = tuple(_host_capacity(node) for node in snapshot.members)
    demands = (
        _guest_demand(snapshot, guest, scores.get(guest.name, {}), paired.get(guest.name, ((), ())), disks, kinds)
        for guest in guests
    )
    # A guest of guest create names dozens of features, and nodes declare only those in which they differ.
    declared = {name for host in hosts for name in host.features or ()}
    return PlacementCluster(
        hosts=hosts,
        guests=tuple(
            each.replace(features=tuple(name for name in each.features if name in declared)) if each.features else each
            for each in demands
        ),
        utilization=_utilization_names(snapshot) if counts else (),
        server_rooms=list_dispensable(snapshot),
    )


def _utilization_names(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the utilization attributes that guests name."""
    return tuple(sorted({name for guest in snapshot.guests for name in guest.utilization}))


def _host_capacity(node: Node) -> HostCapacity:
    return HostCapacity(
        name=node.name,
        memory_mib=node.memory_mib,
        cpus=node.cpus,
        huge_pages=node_attributes.huge_page_pools(node),
        features=node_attributes.parse_attribute_names(node, node_attributes.FEATURE),
        devices=node_attributes.parse_attribute_names(node, node_attributes.DEVICE),
        networks=node_attributes.parse_attribute_names(node, node_attributes.NETWORK),
        storage=node_attributes.parse_attribute_names(node, node_attributes.STORAGE),
        capacity=node.utilization,
        is_available=node.is_usable,
        why_unavailable=_why_unavailable(node),
    )


def _why_unavailable(node: Node) -> str:
    states = {
        "unclean": node.is_unclean,
        "offline": not node.is_online,
        "in standby": node.is_standby,
        "in maintenance": node.is_maintenance,
        "still joining": node.is_pending,
    }
    return next((state for state, holds in states.items() if holds), "")


def _named_needs(guest: Resource, kinds: frozenset[str]) -> dict[str, Any]:
    """Return what a guest needs by name, of the kinds of which a node says what it has."""
    needs = guest.needs
    if needs is None:
        return {}
    fields = {
        "networks": node_attributes.NETWORK,
        "devices": node_attributes.DEVICE,
        "storage": node_attributes.STORAGE,
        "features": node_attributes.FEATURE,
    }
    values: dict[str, Any] = {
        name: node_attributes.needed_names(needs, kind) if kind in kinds else () for name, kind in fields.items()
    }
    # Memory that is in pages of several sizes, or in part, counts as ordinary.
    if node_attributes.PAGES in kinds and len(needs.huge_pages) == 1:
        ((size, mib),) = needs.huge_pages.items()
        values["page_kib"] = int(size) if guest.memory_mib is not None and mib >= guest.memory_mib else 0
    return values


def _guest_demand(
    snapshot: ClusterSnapshot,
    guest: Resource,
    scores: Mapping[str, int],
    paired: tuple[tuple[str, ...], tuple[str, ...]],
    disks: Mapping[str, Mapping[str, str]],
    kinds: frozenset[str],
) -> GuestDemand:
    together, apart = paired
    demand = GuestDemand(
        name=guest.name,
        memory_mib=guest.memory_mib,
        cpus=guest.cpus or 0,
        replicas=_join_disk_states([disks.get(disk, {}) for disk in guest.disks]) if guest.disks else None,
        missing=guest.missing,
        utilization=guest.utilization,
        scores=scores,
        default_score=0 if snapshot.is_symmetric else -INFINITY,
        apart=apart,
        together=together,
        priority=guest.priority,
        node=guest.nodes[0] if guest.nodes else "",
    )
    # Most clusters say nothing of their nodes, and a copy of a record costs as much as the first one.
    return demand.replace(**_named_needs(guest, kinds)) if kinds and guest.needs is not None else demand


def _join_disk_states(states: list[Mapping[str, str]]) -> dict[str, str]:
    """Return by node the state of several disks: a node serves if it has all of them up to date."""
    nodes = {node for state in states for node in state}
    return {
        node: next((state.get(node, "") for state in states if state.get(node, "") != UP_TO_DATE), UP_TO_DATE)
        for node in sorted(nodes)
    }


def _disk_states(snapshot: ClusterSnapshot) -> dict[str, dict[str, str]]:
    """Return by DRBD resource and node the state of the disk, as far as promotion scores tell it."""
    states: dict[str, dict[str, str]] = {}
    for replica in snapshot.replicas:
        states.setdefault(replica.disk, {})[replica.node] = _disk_state(replica)
    return states


def _disk_state(replica: ReplicaScore) -> str:
    """Return the state that a promotion score stands for; a side without a disk of its own needs its peer."""
    if replica.score is None or replica.score <= 0:
        return "without a promotion score"
    return UP_TO_DATE if replica.is_up_to_date else f"not known to be up to date (score {replica.score})"


def _guest_colocations(snapshot: ClusterSnapshot) -> dict[str, tuple[tuple[str, ...], tuple[str, ...]]]:
    """Return by guest with whom it must run, and from whom it is kept apart; optional colocations are ignored."""
    guests = {resource.name for resource in snapshot.resources if resource.kind == GUEST}
    together: dict[str, list[str]] = {}
    apart: dict[str, list[str]] = {}
    for pairing in snapshot.pairings:
        if pairing.resource in guests and pairing.with_resource in guests and abs(pairing.score) >= INFINITY:
            chosen = together if pairing.score > 0 else apart
            chosen.setdefault(pairing.resource, []).append(pairing.with_resource)
    return {name: (tuple(together.get(name, ())), tuple(apart.get(name, ()))) for name in {*together, *apart}}


def find_shortages(snapshot: ClusterSnapshot) -> tuple[Shortage, ...]:
    """Return the nodes that would have more to carry than they have, where both is known."""
    cluster = cluster_from_snapshot(snapshot)
    bins = Bins(cluster)
    shortages = []
    for host in sorted(cluster.hosts, key=lambda host: host.name):
        lacks = [name for name, left in bins.left[host.name].items() if left < 0]
        if not lacks or host.memory_mib is None:
            continue
        have = (host.memory_mib or 0) - host.reserved_mib
        need = have - bins.left[host.name].get(MEMORY, 0)
        guests = tuple(sorted(bins.guests[host.name]))
        parts = [_describe_lack(name, -bins.left[host.name][name]) for name in sorted(lacks)]
        message = f"{host.name}: short of {format_list(parts)} for {', '.join(guests)}"
        shortages.append(Shortage(node=host.name, need_mib=need, have_mib=have, guests=guests, said=message))
    return tuple(shortages)


def _describe_lack(name: str, amount: int) -> str:
    if name == MEMORY:
        return f"{format_mib(amount)} of memory"
    return f"{amount} processors" if name == CPUS else f"{amount} of the {name}"
