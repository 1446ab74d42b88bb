"""Rules about the tickets of a second site: that one site has released its resources before the other starts them."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, ERROR, WARNING, Rule, for_each, in_area, not_known, required_cib
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_levels import list_levels
from kvmha.policy.fencing.fencing_levels import without_reserve, worst_case_s
from kvmha.policy.timing.recovery import DECIDE_MOST_S
from kvmha.policy.values.formats import format_exact_seconds, format_list
from kvmha.problem import FAILOVER, Problem
from kvmha.remedy import advise
from kvmha.tools.pacemaker.booth_conf import BoothTicket
from kvmha.tools.pacemaker.cib import Ticket


def _ticket_constraints(facts: Facts) -> Iterator[Ticket | Problem]:
    """Yield each constraint on a ticket, or why the times of that ticket are not known."""
    for constraint in facts.cib.tickets if facts.cib is not None else ():
        if facts.booth is None:
            yield not_known(constraint.ticket, "times are only on the nodes, in /etc/booth")
        else:
            yield constraint


def _find_ticket(facts: Facts, constraint: Ticket) -> BoothTicket | None:
    tickets = facts.booth.tickets if facts.booth is not None else ()
    return next((ticket for ticket in tickets if ticket.name == constraint.ticket), None)


@for_each(_ticket_constraints)
def _check_ticket_overlap(facts: Facts, constraint: Ticket) -> Iterator[Problem]:
    ticket = _find_ticket(facts, constraint)
    if ticket is None:
        return
    policy = constraint.loss_policy or "stop"
    if policy == "freeze":
        yield Problem(
            subject=constraint.resource,
            said="keeps running when the ticket is lost, while the other site starts the resource as well",
            chain=f"loss-policy freeze of {constraint.id}",
            yaml="booth: tickets: {loss_policy: fence}",
            by_hand=(advise(f"pcs constraint ticket add {ticket.name} {constraint.resource} loss-policy=fence"),),
        )
        return
    needed, chain = _longest_fencing(facts) if policy == "fence" else _longest_stop(facts, constraint)
    if ticket.acquire_after < needed:
        yield _describe_overlap(ticket, needed, chain)


@for_each(_ticket_constraints)
def _check_later_levels(facts: Facts, constraint: Ticket) -> Iterator[Problem]:
    ticket = _find_ticket(facts, constraint)
    if ticket is not None and constraint.loss_policy == "fence":
        needed, chain = _longest_fencing(facts, with_later_levels=True)
        if _longest_fencing(facts)[0] <= ticket.acquire_after < needed:
            problem = _describe_overlap(ticket, needed, chain)
            yield problem.replace(said=f"if a fence device fails, {problem.said}")


def _describe_overlap(ticket: BoothTicket, needed: float, chain: str) -> Problem:
    return Problem(
        subject=ticket.name,
        said="the other site may take the ticket before this site has released the resources, which then run twice",
        chain=f"acquire-after {format_exact_seconds(ticket.acquire_after)} < {chain}",
        yaml=f"booth: tickets: {{acquire_after: {int(needed // 10 + 1) * 10}}}",
        by_hand=(f"acquire-after = {int(needed // 10 + 1) * 10}   # in booth.conf, at all sites",),
    )


def _longest_fencing(facts: Facts, *, with_later_levels: bool = False) -> tuple[float, str]:
    """Return the longest time of a node's fencing, and the calculation."""
    worst = 0.0
    which = "a watchdog"
    for node in facts.node_names:
        levels = list_levels(facts, node) if with_later_levels else without_reserve(list_levels(facts, node))
        if worst_case_s(levels) > worst:
            worst = worst_case_s(levels)
            which = ", then ".join(format_list(level.names) for level in levels)
    worst = max(worst, facts.watchdog_wait_s)
    needed = DECIDE_MOST_S + worst
    return needed, f"decision {DECIDE_MOST_S:g} + fencing by {which} {worst:g} = {needed:g} s"


def _longest_stop(facts: Facts, constraint: Ticket) -> tuple[float, str]:
    """Return the longest time to stop what a constraint binds, and the calculation."""
    names = {constraint.resource, *(name for group in constraint.sets for name in group.resources)}
    worst = 0.0
    which = constraint.resource
    cib = required_cib(facts)
    for resource in cib.primitives():
        if resource.id in names or resource.parent in names:
            limit = facts.timeout_s(cib.effective(resource), "stop")[0]
            if limit > worst:
                worst = limit
                which = resource.id
    needed = DECIDE_MOST_S + worst
    return needed, f"decision {DECIDE_MOST_S:g} + stop of {which} {worst:g} = {needed:g} s"


def _check_ticket_retries(facts: Facts) -> Iterator[Problem]:
    yield from (each for each in _ticket_constraints(facts) if isinstance(each, Problem))
    if facts.booth is not None:
        for ticket in facts.booth.tickets:
            total = ticket.timeout * (ticket.retries + 1)
            if total >= ticket.renewal:
                yield Problem(
                    subject=ticket.name,
                    said="the next renewal is due before the retries of the last renewal have ended, "
                    "and a valid ticket "
                    "is lost",
                    chain=f"timeout {ticket.timeout:g} x (retries {ticket.retries} + 1) = {total:g} s >= renewal "
                    f"{ticket.renewal:g} s",
                    yaml=f"booth: tickets: {{expire: {int(total * 2) + 60}}}",
                    by_hand=(f"expire = {int(total * 2) + 60}   # in booth.conf, at all sites",),
                )


def _check_ticket_voters(facts: Facts) -> Iterator[Problem]:
    yield from (each for each in _ticket_constraints(facts) if isinstance(each, Problem))
    booth = facts.booth
    if booth is not None and booth.sites and (len(booth.sites) + len(booth.arbitrators)) % 2 == 0:
        yield Problem(
            subject="booth",
            said="even number of voters: if half of the voters are cut off, neither half has a majority, and no "
            "ticket is granted or renewed",
            chain=f"{len(booth.sites)} sites + {len(booth.arbitrators)} arbitrators",
            yaml="booth: arbitrators: an arbitrator at a third site",
            by_hand=("arbitrator = ADDRESS   # in booth.conf, at all sites",),
        )


@for_each(_ticket_constraints)
def _check_ticket_unknown(facts: Facts, constraint: Ticket) -> Iterator[Problem]:
    if _find_ticket(facts, constraint) is None:
        yield Problem(
            subject=constraint.ticket,
            said=f"no such ticket in booth: {constraint.resource or 'a resource that needs the ticket'} runs nowhere",
            chain=f"constraint {constraint.id}",
            yaml="booth: tickets: a ticket of this name",
            by_hand=(f'ticket = "{constraint.ticket}"   # in booth.conf, at all sites',),
        )


RULES = in_area(
    "tickets",
    Rule(
        id="ticket-overlap",
        severity=ERROR,
        needs=(CIB,),
        find=_check_ticket_overlap,
        looks_at="acquire-after of each ticket against the fencing, or the stop, of the ticket's resources.",
        why="boothd(8): in this time the site that lost a ticket releases its resources.",
    ),
    Rule(
        id="ticket-later-level",
        severity=WARNING,
        needs=(CIB,),
        find=_check_later_levels,
        looks_at="acquire-after against a fencing by the last level.",
        why="The levels before it time out first.",
    ),
    Rule(
        id="ticket-retries",
        severity=ERROR,
        find=_check_ticket_retries,
        looks_at="timeout times retries of each ticket against its renewal.",
        why="boothd(8) requires the retries to end before the next renewal.",
    ),
    Rule(
        id="ticket-voters",
        severity=ERROR,
        find=_check_ticket_voters,
        looks_at="The number of sites and arbitrators.",
        why="A ticket is granted by a majority.",
    ),
    Rule(
        id="ticket-unknown",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_ticket_unknown,
        looks_at="The tickets that constraints name against those of booth.",
        why="A resource whose ticket nobody grants never starts.",
    ),
)
