"""Rules about floating addresses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from kvmha.cluster.check.remedies import APPLY
from kvmha.cluster.check.rule import CIB, ERROR, RING, WARNING, Problem, Rule
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import ADDRESS_AGENTS
from kvmha.cluster.facts.ties import START
from kvmha.policy.network_links import normalize_address
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import parse_interval_ms

if TYPE_CHECKING:
    from kvmha.cluster.check.rule import RuleResult

AREA = "addresses"


def _check_same_address(facts: Facts) -> Iterator[RuleResult]:
    by_address: dict[str, str] = {}
    for resource in facts.resources(ADDRESS_AGENTS):
        ip = normalize_address(resource.params.get("ip", ""), resource.params.get("nic", "").partition(":")[0])
        if ip and by_address.setdefault(ip, resource.id) != resource.id:
            yield Problem(
                subject=resource.id,
                message=f"same address as {by_address[ip]}: two nodes would answer for one address",
                chain=f"ip {ip}",
                yaml="floating_ips: a different ip for each entry",
                by_hand=("give one of the two resources another ip, or remove that resource",),
            )


def _check_address_of_node(facts: Facts) -> Iterator[RuleResult]:
    ring = facts.ring
    addresses = (
        {normalize_address(address): node.name for node in ring.nodes for _, address in node.addresses} if ring else {}
    )
    for resource in facts.resources(ADDRESS_AGENTS):
        owner = addresses.get(normalize_address(resource.params.get("ip", "")))
        if owner:
            yield Problem(
                subject=resource.id,
                message=f"has the address of node {owner}: when the floating IP starts, {owner} drops out of the "
                "cluster",
                chain=f"ip {resource.params['ip']}",
                yaml="floating_ips: an ip that no node has",
                by_hand=(advise(f"pcs resource update {resource.id} ip=ADDRESS", blanks=["ip=ADDRESS"]),),
            )


def _check_address_order(facts: Facts) -> Iterator[RuleResult]:
    if facts.cib is None:
        return
    guests = {guest.id for guest in facts.guests}
    for resource in facts.resources(ADDRESS_AGENTS):
        for colocation in facts.cib.colocations:
            guest = colocation.with_resource
            if colocation.resource == resource.id and guest in guests and not _is_ordered(facts, guest, resource.id):
                yield Problem(
                    subject=resource.id,
                    message=f"no order after {guest}: clients connect before the guest runs",
                    chain=f"{colocation.id}, but no order {guest} then {resource.id}",
                    yaml="floating_ips: follows sets the colocation and the order; " + APPLY,
                    commands=(f"pcs constraint order start {guest} then start {resource.id}",),
                )


def _is_ordered(facts: Facts, one: str, other: str) -> bool:
    """Tell whether either starts first: an order the other way round would make a loop."""
    return facts.ties.is_after((one, START), (other, START)) or facts.ties.is_after((other, START), (one, START))


def _check_address_unwatched(facts: Facts) -> Iterator[RuleResult]:
    for resource in facts.resources(ADDRESS_AGENTS):
        monitors = [op for op in resource.operations if op.name == "monitor" and parse_interval_ms(op.interval)]
        if not monitors:
            yield Problem(
                subject=resource.id,
                message="not monitored: the cluster does not detect a lost address",
                chain="no monitor operation with an interval",
                commands=(f"pcs resource update {resource.id} op monitor interval=10s timeout=20s",),
            )


RULES = (
    Rule(
        id="same-address",
        severity=ERROR,
        area=AREA,
        needs=(CIB,),
        find=_check_same_address,
        looks_at="The addresses of all floating IPs.",
        why="An address can be on one node only.",
    ),
    Rule(
        id="address-of-node",
        severity=ERROR,
        area=AREA,
        needs=(RING, CIB),
        find=_check_address_of_node,
        looks_at="The addresses of the floating IPs against those of the nodes.",
        why="A node needs its own address.",
    ),
    Rule(
        id="address-order",
        severity=WARNING,
        area=AREA,
        needs=(CIB,),
        find=_check_address_order,
        looks_at="That a floating IP starts after the guest that it follows.",
        why="A colocation alone sets no order.",
    ),
    Rule(
        id="address-unwatched",
        severity=WARNING,
        area=AREA,
        needs=(CIB,),
        find=_check_address_unwatched,
        looks_at="The monitor of each floating IP.",
        why="Only a monitored resource is recovered.",
    ),
)
