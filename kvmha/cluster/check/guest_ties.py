"""Rules about the colocations and orders between a guest and what it stands on."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.cluster.check.rule import CIB, ERROR, WARNING, Rule, in_area, not_known
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.guest_stacks import GuestStacks, Need
from kvmha.cluster.facts.ties import INVERSE, PROMOTE, START, Ties, invert
from kvmha.problem import FAILOVER, PROTECTION, Problem
from kvmha.record import Record
from kvmha.remedy import advise_step


class MissingTie(Record):
    """A constraint that a need lacks."""

    need: Need
    harm: str
    command: str
    xml: str
    """What the command adds, without an id."""
    is_for_stop: bool = False


def _check_ties(facts: Facts, *, of_failover: bool) -> Iterator[Problem]:
    stacks = GuestStacks(facts)
    missing: dict[tuple[str, str], MissingTie] = {}
    for guest in facts.guests:
        if stacks.has_storage and not facts.definitions_of(guest.resource):
            yield not_known(guest.id, "disks not known (no node that was asked has read its definition)")
        for need in sorted(stacks.list_needs(guest.id), key=lambda each: each.is_assumed):
            for tie in _list_missing(facts.ties, need):
                breaks_failover = not tie.is_for_stop and not stacks.is_on_all_nodes(need)
                if breaks_failover == of_failover:
                    missing.setdefault((guest.id, tie.command), tie)
    risk = _find_risk(facts, [tie for tie in missing.values() if not _find_obstacle(facts.ties, tie.need)])
    for (name, command), tie in missing.items():
        need = tie.need
        problem = Problem(
            subject=name,
            said=tie.harm if need.upper == name else f"stands on {need.upper}, which {tie.harm}",
            chain=need.reason,
            is_assumed=need.is_assumed,
        )
        if obstacle := _find_obstacle(facts.ties, need):
            yield problem.replace(by_hand=(obstacle,))
        elif risk:
            yield problem.replace(by_hand=(advise_step(command, risk, condition="only at a time for maintenance"),))
        else:
            yield problem.replace(commands=(command,))


def _list_missing(ties: Ties, need: Need) -> Iterator[MissingTie]:
    start = (need.upper, START)
    needed = (need.lower, need.action)
    upper = ties.find_outermost(need.upper).id
    around = ties.find_outermost(need.lower)
    lower = around.id if around.kind == "clone" else need.lower
    role = "Promoted" if need.action == PROMOTE else "Started"
    if not ties.is_beside(need.upper, needed):
        target = f"{role} {lower}" if need.action == PROMOTE else lower
        yield MissingTie(
            need=need,
            harm=f"is not kept to a node where {lower} is {role.lower()}: no such colocation",
            command=f"pcs constraint colocation add {upper} with {target}",
            xml=f'<rsc_colocation rsc="{upper}" with-rsc="{lower}" with-rsc-role="{role}" score="INFINITY"/>',
        )
    if not ties.is_after(start, needed):
        harm = f"can start before {lower} is {role.lower()}: no such order"
        yield _make_order(need, harm, (lower, need.action), (upper, START))
    elif not ties.is_after(invert(needed), invert(start)):
        harm = f"can lose {lower} before it has stopped: the order is not symmetrical"
        yield _make_order(need, harm, (upper, "stop"), (lower, INVERSE[need.action])).replace(is_for_stop=True)


def _make_order(need: Need, harm: str, first: tuple[str, str], then: tuple[str, str]) -> MissingTie:
    return MissingTie(
        need=need,
        harm=harm,
        command=f"pcs constraint order {first[1]} {first[0]} then {then[1]} {then[0]}",
        xml=f'<rsc_order first="{first[0]}" first-action="{first[1]}" then="{then[0]}" then-action="{then[1]}"/>',
    )


def _find_obstacle(ties: Ties, need: Need) -> str:
    """Return what to do where one more constraint would make a loop; empty where it would not."""
    around = ties.find_outermost(need.upper).id
    if around == ties.find_outermost(need.lower).id:
        return f"while {around} is stopped, put {need.lower} before {need.upper} in an ordered and colocated group"
    if any(ties.is_after((need.lower, need.action), (name, START)) for name in ties.list_primitives(around)):
        return f"remove the order that puts {around} before {need.lower}, and check again"
    return ""


def _find_risk(facts: Facts, missing: Sequence[MissingTie]) -> str:
    """Return what these constraints would do to resources that run; empty if the scheduler says nothing."""
    constraints = tuple(dict.fromkeys(tie.xml for tie in missing))
    disrupted = facts.try_constraints(constraints) if constraints and facts.try_constraints else None
    if disrupted is None:
        return "it may stop or move resources"
    return f"Pacemaker would stop or move {', '.join(disrupted)}" if disrupted else ""


RULES = in_area(
    "guests",
    Rule(
        id="storage-untied",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=lambda facts: _check_ties(facts, of_failover=True),
        looks_at="Colocations and orders with what a guest stands on, if that moves.",
        why="A failover starts the guest without its storage.",
    ),
    Rule(
        id="tie-missing",
        severity=WARNING,
        blocks=(PROTECTION,),
        needs=(CIB,),
        find=lambda facts: _check_ties(facts, of_failover=False),
        looks_at="The same with clones on all nodes; the order of the stops.",
        why="The guest fails when a node starts or stops.",
    ),
)
