"""N+1: for every host that may be lost, a place for each of its guests on those that are left.

Invariant: a plan moves nobody who runs on a survivor, and puts nobody where he may not run or does not fit; where it
says "holds", such places exist for all at once. Whether Pacemaker finds them is another question, which kvmha whatif
asks Pacemaker.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import combinations

from kvmha.policy.placement.host_fit import MEMORY, Bins, find_colocated, find_separations, host_room, static_reasons
from kvmha.policy.placement.hosts_and_guests import GuestDemand, LossPlan, NPlusOne, PlacementCluster, StrandedGuest
from kvmha.policy.placement.packing import STEPS, Packer, PackingItem
from kvmha.problem import Problem

STEPS_OF_ALL = 4_000
"""How many placements the search may try for all plans together where the straight way does not place all."""

STEPS_AT_LEAST = 60

EXPLAINED = 10
"""For how many guests of one plan the reasons are given for every host; more than that say no more."""


class PlacementIndex:
    """What all loss plans of a cluster share: where guests may run at all, which run together, and which apart."""

    def __init__(self, cluster: PlacementCluster) -> None:
        self.cluster = cluster
        self.apart = find_separations(cluster)
        self.blocks = find_colocated(cluster)
        self.guests = {guest.name: guest for guest in cluster.guests}
        self.bins = Bins(cluster)
        self._average = _average_room(cluster)
        self._allowed: dict[object, tuple[str, ...]] = {}

    def allowed(self, guest: GuestDemand) -> tuple[str, ...]:
        """Return the hosts on which a guest may run if nothing else runs there; guests alike share one look."""
        key = (
            guest.memory_mib is None,
            guest.cpus,
            guest.features,
            guest.devices,
            guest.networks,
            guest.storage,
            None if guest.replicas is None else tuple(sorted(guest.replicas.items())),
            tuple(sorted(guest.scores.items())),
            guest.default_score,
            tuple(sorted(guest.missing.items())),
        )
        if key not in self._allowed:
            hosts = sorted(self.cluster.hosts, key=lambda host: host.name)
            self._allowed[key] = tuple(host.name for host in hosts if not any(static_reasons(guest, host)))
        return self._allowed[key]

    def items(self, homeless: list[str], lost: tuple[str, ...]) -> list[PackingItem]:
        """Return the guests of lost hosts as items; one that must run with a survivor's guest goes to that host."""
        items = {}
        for name in homeless:
            block = self.blocks[name]
            members = tuple(member for member in block if member in homeless)
            if members[0] in items:
                continue
            anchors = {self.guests[member].node for member in block if member not in homeless} - {"", *lost}
            hosts = set(self.allowed(self.guests[name])) - set(lost)
            for member in members:
                hosts &= set(self.allowed(self.guests[member]))
            if anchors:
                hosts &= anchors if len(anchors) == 1 else set()
            items[members[0]] = self._item(members, tuple(sorted(hosts)))
        return list(items.values())

    def _item(self, members: tuple[str, ...], hosts: tuple[str, ...]) -> PackingItem:
        usage: dict[str, int] = {}
        for member in members:
            for kind, amount in (self.bins.usages[member] or {}).items():
                usage[kind] = usage.get(kind, 0) + amount
        is_at_odds = any(self.apart[member] & set(members) for member in members)
        return PackingItem(
            name=members[0],
            guests=members,
            claim=usage,
            hosts=() if is_at_odds else hosts,
            apart=frozenset().union(*(self.apart[member] for member in members)),
            priority=max(self.guests[member].priority for member in members),
            size=max((amount / max(self._average.get(kind, 0), 1) for kind, amount in usage.items()), default=0.0),
        )


def _average_room(cluster: PlacementCluster) -> Mapping[str, float]:
    total: dict[str, int] = {}
    for host in cluster.hosts:
        for kind, amount in (host_room(host, cluster) or {}).items():
            total[kind] = total.get(kind, 0) + amount
    return {kind: amount / len(cluster.hosts) for kind, amount in total.items()}


def plan_loss(survey: PlacementIndex, lost: tuple[str, ...], *, steps: int = STEPS) -> LossPlan:
    """Return the plan for the loss of these nodes: where their guests go, and which have no place."""
    bins = survey.bins
    away = [(guest, host) for host in lost for guest in sorted(bins.guests[host])]
    for guest, host in away:
        bins.take(guest, host)
    items = survey.items([guest for guest, _ in away], lost)
    packer = Packer(bins, items, steps=steps)
    packing = packer.pack()
    by_name = {item.name: item for item in items}
    left = [(by_name[name], member) for name in packing.left_out for member in by_name[name].guests]
    stranded = tuple(
        explain_stranded(survey, item, member, lost, is_full=number < EXPLAINED)
        for number, (item, member) in enumerate(left)
    )
    placed = {member: host for name, host in packing.placed.items() for member in by_name[name].guests}
    # The bins are shared by all plans, and are left as they were found.
    packer.clear()
    for guest, host in away:
        bins.put(guest, host)
    return LossPlan(lost=lost, placed=dict(sorted(placed.items())), stranded=stranded, is_proven=packing.is_proven)


def has_plan(survey: PlacementIndex, lost: tuple[str, ...], *, steps: int) -> bool:
    """Tell whether the plan for a loss holds, without saying which it is."""
    bins = survey.bins
    away = [(guest, host) for host in lost for guest in sorted(bins.guests[host])]
    for guest, host in away:
        bins.take(guest, host)
    packer = Packer(bins, survey.items([guest for guest, _ in away], lost), steps=steps)
    is_packed = packer.whole()
    packer.clear()
    for guest, host in away:
        bins.put(guest, host)
    return is_packed


def explain_stranded(
    survey: PlacementIndex, item: PackingItem, guest: str, lost: tuple[str, ...], *, is_full: bool = True
) -> StrandedGuest:
    """Say why a guest finds no host among those that are left, with all others where the plan puts them.

    Where not for every host, then for the first by name.
    """
    need = survey.guests[guest]
    demand = need.replace(apart=tuple(sorted(survey.apart[guest])))
    reasons: list[Problem] = []
    nearest: tuple[int, str] | None = None
    survivors = sorted((host for host in survey.cluster.hosts if host.name not in lost), key=lambda host: host.name)
    explained = survivors if is_full else survivors[:1]
    for host in explained:
        static = list(static_reasons(need, host))
        full = list(survey.bins.why_full(demand, host.name, item.claim))
        reasons += [*static, *full]
        lack = survey.bins.short(item.claim, host.name)
        others = {reason.code for reason in full} - {MEMORY}
        if host.name in item.hosts and set(lack) == {MEMORY} and not others:
            nearest = min(filter(None, (nearest, (lack[MEMORY], host.name))))
    if not reasons:
        message = (
            f"no node is left for {guest}"
            if not survivors
            else f"{guest}: a guest that it is colocated with is on another node"
        )
        reasons = [Problem(code="no-host", subject=guest, said=message)]
    return StrandedGuest(
        guest=guest,
        short_mib=None if nearest is None else nearest[0],
        nearest="" if nearest is None else nearest[1],
        reasons=tuple(reasons),
    )


def list_losses(cluster: PlacementCluster, depth: int) -> list[tuple[str, ...]]:
    """Return every loss of so many hosts, of those that are there to be lost."""
    there = sorted(host.name for host in cluster.hosts if host.is_available)
    return list(combinations(there, depth))


def plan_losses(cluster: PlacementCluster, depth: int = 1) -> NPlusOne:
    """Return a plan for the loss of every host (depth 1), or of every pair (depth 2)."""
    survey = PlacementIndex(cluster)
    all_losses = list_losses(cluster, depth)
    steps = max(STEPS_AT_LEAST, min(STEPS, STEPS_OF_ALL // max(len(all_losses), 1)))
    return NPlusOne(depth=depth, plans=tuple(plan_loss(survey, lost, steps=steps) for lost in all_losses))


def plan_server_room_losses(cluster: PlacementCluster) -> NPlusOne:
    """Return a plan for the loss of every server room with several hosts; that of one host is in ``plan_losses``."""
    names = {host.name for host in cluster.hosts}
    losses = [hosts for _, hosts in sorted(cluster.server_rooms.items()) if len(hosts) > 1 and names.issuperset(hosts)]
    survey = PlacementIndex(cluster) if losses else None
    return NPlusOne(depth=1, plans=tuple(plan_loss(survey, lost) for lost in losses) if survey else ())
