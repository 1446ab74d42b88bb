"""Rules about floating addresses."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import APPLY
from kvmha.cluster.check.rule import CIB, ERROR, RING, WARNING, Rule, in_area, required_cib, required_ring
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import ADDRESS_AGENTS
from kvmha.cluster.facts.ties import ACTION_OF_ROLE, START, split_colocation
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.policy.networks.network_links import normalize_address
from kvmha.problem import Problem
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import Cib, Colocation, Resource, is_true, parse_interval_ms

BOOTH_AGENT = "ocf:pacemaker:booth-site"
"""A guest needs it on any node, so its address can move without the guest."""


def _check_same_address(facts: Facts) -> Iterator[Problem]:
    by_address: dict[str, str] = {}
    for resource in facts.resources(ADDRESS_AGENTS):
        ip = normalize_address(resource.params.get("ip", ""), resource.params.get("nic", "").partition(":")[0])
        if ip and by_address.setdefault(ip, resource.id) != resource.id:
            yield Problem(
                subject=resource.id,
                said=f"same address as {by_address[ip]}: two nodes would answer for one address",
                chain=f"ip {ip}",
                yaml="floating_ips: a different ip for each entry",
                by_hand=("give one of the two resources another ip, or remove that resource",),
            )


def _check_address_of_node(facts: Facts) -> Iterator[Problem]:
    nodes = required_ring(facts).nodes
    addresses = {normalize_address(address): node.name for node in nodes for _, address in node.addresses}
    for resource in facts.resources(ADDRESS_AGENTS):
        owner = addresses.get(normalize_address(resource.params.get("ip", "")))
        if owner:
            yield Problem(
                subject=resource.id,
                said=f"has the address of node {owner}: when the floating IP starts, {owner} drops out of the cluster",
                chain=f"ip {resource.params['ip']}",
                yaml="floating_ips: an ip that no node has",
                by_hand=(advise(f"pcs resource update {resource.id} ip=ADDRESS", blanks=["ip=ADDRESS"]),),
            )


def _check_address_order(facts: Facts) -> Iterator[Problem]:
    guests = {guest.id for guest in facts.guests}
    for resource in facts.resources(ADDRESS_AGENTS):
        for colocation in required_cib(facts).colocations:
            guest = colocation.with_resource
            if colocation.resource == resource.id and guest in guests and not _is_ordered(facts, guest, resource.id):
                yield Problem(
                    subject=resource.id,
                    said=f"no order after {guest}: clients connect before the guest runs",
                    chain=f"{colocation.id}, but no order {guest} then {resource.id}",
                    yaml="floating_ips: follows sets the colocation and the order; " + APPLY,
                    commands=(f"pcs constraint order start {guest} then start {resource.id}",),
                )


def _is_ordered(facts: Facts, one: str, other: str) -> bool:
    """Tell whether either starts first: an order the other way round would make a loop."""
    return facts.ties.is_after((one, START), (other, START)) or facts.ties.is_after((other, START), (one, START))


def _check_address_restarts(facts: Facts) -> Iterator[Problem]:
    required = {guest.id: _list_required(facts, guest.id) for guest in facts.guests}
    for address in facts.resources(ADDRESS_AGENTS):
        if needing := [guest for guest, names in required.items() if address.id in names]:
            yield Problem(
                subject=address.id,
                said=f"its failures restart {', '.join(needing)}",
                chain=f"a group, a colocation or a mandatory order puts {address.id} before {needing[0]}",
                by_hand=(f"tie {address.id} to {needing[0]} the other way round, and give it critical=false",),
            )
            continue
        for tie in _list_influences(facts, required_cib(facts), address):
            drawn = [guest.id for guest in facts.guests if _is_drawn(facts, tie, guest.resource)]
            if not drawn:
                continue
            problem = Problem(
                subject=address.id,
                said=f"its failures move {', '.join(drawn)}, by a restart where no live migration is possible",
                chain=f"{tie.id} has influence=true" if tie.influence else f"{tie.id}, without critical=false",
            )
            if tie.influence:
                yield problem.replace(by_hand=(f"set influence=false in {tie.id}",))
            else:
                yield problem.replace(commands=(f"pcs resource meta {tie.resource} critical=false",))


def _list_required(facts: Facts, guest: str) -> set[str]:
    """Return what a guest stops without, through as many steps as it takes."""
    booths = {resource.id for resource in facts.resources((BOOTH_AGENT,))}
    required: set[str] = set()
    waiting = [guest]
    while waiting:
        new = set(facts.ties.list_required(waiting.pop(), START)) - required - booths
        required |= new
        waiting += new
    return required


def _list_influences(facts: Facts, live: Cib, address: Resource) -> Iterator[Colocation]:
    """Yield the colocations, also that of a group, by which an address has a say in where something else runs."""
    ties = [pair for colocation in live.colocations for pair in split_colocation(colocation)]
    group = live.resource(address.parent) if address.parent else None
    if group is not None and group.kind == "group" and is_true(group.meta.get("collocated", "true")):
        members = [member.id for member in group.children]
        pairs = zip(members, members[1:])
        ties += [
            Colocation(id=f"group {group.id}", resource=later, with_resource=earlier, score="INFINITY")
            for earlier, later in pairs
            if later == address.id
        ]
    for tie in ties:
        if address.id in facts.ties.list_primitives(tie.resource):
            # A tag or a template stands for the address itself.
            dependent = live.resource(tie.resource) or address
            if is_true(tie.influence or live.effective(dependent).meta.get("critical", "true")):
                yield tie.replace(resource=dependent.id)


def _is_drawn(facts: Facts, tie: Colocation, guest: Resource) -> bool:
    """Tell whether a guest has to go along when a colocation draws its primary to another node."""
    stickiness = min(parse_score(guest.meta.get("resource-stickiness", "0")) or 0, INFINITY - 1)
    if (parse_score(tie.score) or 0) <= stickiness:
        return False
    primaries = (
        (name, ACTION_OF_ROLE.get(tie.with_role, START)) for name in facts.ties.list_primitives(tie.with_resource)
    )
    return any(facts.ties.count_instances(each) == 1 and facts.ties.is_beside(guest.id, each) for each in primaries)


def _check_address_banned(facts: Facts) -> Iterator[Problem]:
    locations = required_cib(facts).locations
    bans = {(each.resource, each.node) for each in locations if each.node and parse_score(each.score) == -INFINITY}
    for address in facts.resources(ADDRESS_AGENTS):
        for guest in sorted(facts.ties.list_beside(address.id) & {guest.id for guest in facts.guests}):
            nodes = [node for node in facts.node_names if (address.id, node) in bans and (guest, node) not in bans]
            if nodes:
                yield Problem(
                    subject=address.id,
                    said=f"stops when {guest} moves to {', '.join(nodes)}",
                    chain=f"{address.id} is banned from {', '.join(nodes)}, and {guest} is not",
                    yaml=f"the same nodes for {guest} and {address.id}; " + APPLY,
                    by_hand=(f"ban {guest} from {', '.join(nodes)} too, or lift the ban of {address.id}",),
                )


def _check_address_unwatched(facts: Facts) -> Iterator[Problem]:
    for resource in facts.resources(ADDRESS_AGENTS):
        monitors = [op for op in resource.operations if op.name == "monitor" and parse_interval_ms(op.interval)]
        if not monitors:
            yield Problem(
                subject=resource.id,
                said="not monitored: the cluster does not detect a lost address",
                chain="no monitor operation with an interval",
                commands=(f"pcs resource update {resource.id} op monitor interval=10s timeout=20s",),
            )


RULES = in_area(
    "addresses",
    Rule(
        id="same-address",
        severity=ERROR,
        needs=(CIB,),
        find=_check_same_address,
        looks_at="The addresses of all floating IPs.",
        why="An address can be on one node only.",
    ),
    Rule(
        id="address-of-node",
        severity=ERROR,
        needs=(RING, CIB),
        find=_check_address_of_node,
        looks_at="The addresses of the floating IPs against those of the nodes.",
        why="A node needs its own address.",
    ),
    Rule(
        id="address-order",
        severity=WARNING,
        needs=(CIB,),
        find=_check_address_order,
        looks_at="That a floating IP starts after the guest that it follows.",
        why="A colocation alone sets no order.",
    ),
    Rule(
        id="address-restarts-guest",
        severity=WARNING,
        needs=(CIB,),
        find=_check_address_restarts,
        looks_at="Groups, colocations and orders by which a floating IP moves or stops a guest.",
        why="A healthy guest would pay for the failures of an address.",
    ),
    Rule(
        id="address-banned",
        severity=WARNING,
        needs=(CIB,),
        find=_check_address_banned,
        looks_at="The nodes of a floating IP against those of the guest that it follows.",
        why="A running guest moves without regard to its address.",
    ),
    Rule(
        id="address-unwatched",
        severity=WARNING,
        needs=(CIB,),
        find=_check_address_unwatched,
        looks_at="The monitor of each floating IP.",
        why="Only a monitored resource is recovered.",
    ),
)
