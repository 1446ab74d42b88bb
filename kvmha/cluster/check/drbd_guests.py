"""Rules about guests that hold their DRBD disks."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.cluster.check.rule import (
    CIB,
    ERROR,
    NODES,
    WARNING,
    Rule,
    find_unknown_nodes,
    in_area,
    known_nodes,
    not_known,
    required_cib,
)
from kvmha.cluster.description import primary_role
from kvmha.cluster.facts import Facts
from kvmha.problem import FAILOVER, Problem
from kvmha.remedy import advise
from kvmha.tools.libvirt import hook
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT, GUEST_AGENT
from kvmha.tools.pacemaker.cib import Cib, Expression, is_true


def _check_drbd_convert(facts: Facts) -> Iterator[Problem]:
    for name in primary_role.list_retired(required_cib(facts)):
        yield Problem(
            subject=name,
            said=primary_role.RETIRED,
            chain="no node can start or stop it, so its guest cannot start",
            by_hand=(primary_role.CONVERSION,),
        )


def _check_drbd_hook(facts: Facts) -> Iterator[Problem]:
    if not any(map(primary_role.list_named, facts.resources((GUEST_AGENT,)))):
        return
    yield from find_unknown_nodes(facts, "has_libvirt_hook")
    for node in known_nodes(facts, "has_libvirt_hook"):
        if not node.has_libvirt_hook:
            yield Problem(
                subject=node.node,
                said="no guest on DRBD can migrate to this node: its libvirt lacks the hook that promotes the disks",
                chain=f"{hook.PATH} is missing, or not executable",
                by_hand=(
                    f"install kvmha's package again on {node.node}, or after pip: "
                    + advise("kvmha install-agents", node=node.node, place="there"),
                ),
            )


def _check_drbd_untied(facts: Facts) -> Iterator[Problem]:
    live = required_cib(facts)
    ties = primary_role.list_ties(live)
    in_sets = {name for each in live.colocations for one in each.sets for name in one.resources}
    for guest in facts.resources((GUEST_AGENT,)):
        named = primary_role.list_named(guest)
        if named and (guest.parent or guest.id in in_sets):
            yield not_known(guest.id, "its constraints are those of a group or a set")
            continue
        lacking = [f"{disk}: {lack}" for disk in named for lack in _list_lacking(live, guest.id, disk)]
        lacking += [f"{disk}: not in drbd_resources" for disk in ties.get(guest.id, ()) if disk not in named]
        if lacking:
            yield Problem(
                subject=guest.id,
                said="is not tied to a DRBD disk: it can start without the disk, or lose it while it runs",
                chain="; ".join(lacking),
                yaml="guests: name the resource under disks; "
                + advise(f"kvmha cluster apply cluster.yaml --overwrite {guest.id}", blanks=["cluster.yaml"]),
                by_hand=("add what is missing, as docs/drbd.md shows it; make the order of the starts again, last",),
            )


def _list_lacking(live: Cib, guest: str, disk: str) -> Iterator[str]:
    """Yield what a guest lacks of the constraints for a disk that it holds."""
    replicas = (each for each in live.primitives() if each.agent == DRBD_AGENT)
    clone = next((each.parent for each in replicas if each.params.get("drbd_resource") == disk), None)
    if clone is None:
        yield f"no clone of {DRBD_AGENT}"
        return
    colocated = (each for each in live.colocations if (each.resource, each.with_resource) == (guest, clone))
    if not any(each.score.lstrip("+") == "INFINITY" for each in colocated):
        yield f"no colocation with {clone}"
    orders = [each for each in live.orders if {each.first, each.then} == {guest, clone} and each.kind != "Optional"]
    if not any(each.first == clone and is_true(each.symmetrical or "true") for each in orders):
        yield f"no symmetrical order after {clone}"
    if not any((each.first, each.first_action) == (guest, "stop") for each in orders[:1]):
        yield f"no order of its stop before that of {clone}, as the first order between the two"
    rules = (rule for each in live.locations if each.resource == guest for rule in each.rules)
    parts = (part for rule in rules if rule.score == "-INFINITY" for part in rule.expressions)
    terms = (part.attributes for part in parts if isinstance(part, Expression))
    attribute = PROMOTION_SCORE_PREFIX + disk
    if not any((term.get("operation"), term.get("attribute")) == ("not_defined", attribute) for term in terms):
        yield f"no rule against nodes without {attribute}"


RULES = in_area(
    "drbd",
    Rule(
        id="drbd-untied",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_drbd_untied,
        looks_at="That drbd_resources of a guest and its constraints name the same disks.",
        why="The agent promotes the disks, and only the constraints keep the guest to current replicas.",
    ),
    Rule(
        id="drbd-hook",
        severity=WARNING,
        needs=(CIB, NODES),
        find=_check_drbd_hook,
        looks_at="kvmha's hook of libvirt on each node, if guests hold DRBD disks.",
        why="The hook promotes the disks on the target of a migration.",
    ),
    Rule(
        id="drbd-convert",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_drbd_convert,
        looks_at="Resources of the former agent DRBDPrimary.",
        why="Their guests cannot start.",
    ),
)
