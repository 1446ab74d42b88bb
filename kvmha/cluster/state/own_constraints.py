"""Recognise kvmha's own location constraints by their ids, and read what they do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.policy.own_constraints import (
    DISK_COPY,
    EXCLUSION,
    MOVE,
    NEW_DISK,
    RESTART,
    SHUTDOWN,
    STAY,
    TARGET,
    OwnConstraint,
)
from kvmha.tools.pacemaker.cib import Cib, Expression, Rule, move_constraint, shutdown_hold, stay_constraint
from kvmha.tools.pacemaker.crm_mon import parse_time

DATED_PREFIXES = (move_constraint.PREFIX, move_constraint.STAY_PREFIX, shutdown_hold.PREFIX)
"""The ids of those whose rules have an end date."""

EXCLUSION_PREFIX = "drbd-fence-"
NEW_DISK_SUFFIX = "-being-made"


def read_own_constraints(cib: Cib) -> tuple[OwnConstraint, ...]:
    """Return them; the several constraints of one move are one."""
    constraints = []
    moves: dict[str, list[Rule]] = {}
    for location in cib.locations:
        name = location.resource
        rules = location.rules
        if location.id.startswith(move_constraint.PREFIX):
            moves.setdefault(name, []).extend(rules)
        elif location.id.startswith(move_constraint.STAY_PREFIX):
            node = _read_node(rules, "eq")
            kind = TARGET if any(rule.id.endswith(stay_constraint.TARGET_MARK) for rule in rules) else STAY
            constraints.append(OwnConstraint(kind=kind, resource=name, node=node, until=_read_end(rules)))
        elif location.id.startswith(shutdown_hold.PREFIX):
            end = _read_end(rules)
            constraints.append(OwnConstraint(kind=SHUTDOWN, resource=name, until=end, stopped_until=end))
        elif location.id.startswith(EXCLUSION_PREFIX) and (node := _read_node(rules, "eq")):
            constraints.append(OwnConstraint(kind=EXCLUSION, resource=name, node=node))
        elif location.id.endswith(NEW_DISK_SUFFIX) and location.node:
            constraints.append(OwnConstraint(kind=NEW_DISK, resource=name, node=location.node))
    return (*constraints, *(_read_move(name, rules) for name, rules in moves.items()))


def _read_move(resource: str, rules: Sequence[Rule]) -> OwnConstraint:
    wishes = [rule for rule in rules if rule.score == "INFINITY"]
    bans = [rule for rule in rules if rule.score == "-INFINITY"]
    stopped_until = _read_end([rule for rule in bans if not _read_node([rule], "eq")])
    if source := _read_node(bans, move_constraint.NOT_EQUAL):
        return OwnConstraint(kind=DISK_COPY, resource=resource, node=source, stopped_until=stopped_until)
    kind = RESTART if any(rule.id.endswith(move_constraint.RESTART_MARK) for rule in rules) else MOVE
    node = _read_node(wishes, "eq")
    until = _read_end(wishes)
    return OwnConstraint(kind=kind, resource=resource, node=node, until=until, stopped_until=stopped_until)


def _list_expressions(rules: Sequence[Rule]) -> Iterator[Expression]:
    return (each for rule in rules for each in rule.expressions if isinstance(each, Expression))


def _read_node(rules: Sequence[Rule], operation: str) -> str:
    named = (each.attributes for each in _list_expressions(rules) if each.attributes.get("attribute") == "#uname")
    return next((values.get("value", "") for values in named if values.get("operation") == operation), "")


def _read_end(rules: Sequence[Rule]) -> float:
    dates = (each for each in _list_expressions(rules) if each.kind == "date_expression")
    return max((parse_time(date.attributes.get("end", "")) or 0.0 for date in dates), default=0.0)
