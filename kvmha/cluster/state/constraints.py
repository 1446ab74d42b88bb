"""Read constraints into the values that decisions use: one resource, one node, one score.

Tags, patterns, sets and rules on node attributes are resolved; a rule that asks for something else, such as a date, is
left out and reported, unless it is one of kvmha's own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.cluster.facts.ties import resolve_names, split_colocation
from kvmha.policy.cluster.cluster_snapshot import ColocationScore, LocationScore, ResourceRole, parse_score
from kvmha.tools.pacemaker.cib import Cib, Expression, Location, Rule
from kvmha.tools.pacemaker.cib.holds import DATED_PREFIXES

Attributes = Mapping[str, Mapping[str, str]]


class ConstraintReader:
    """Reads the constraints of one configuration; what it does not understand gathers in ``unread``."""

    def __init__(self, cib: Cib, attributes: Attributes) -> None:
        self.cib = cib
        self.attributes = attributes
        """By node, permanent and transient ones together."""
        self.unread: list[str] = []
        self.names = tuple(resource.id for resource in cib.walk())
        self.families = resolve_names(cib)

    def preferences(self) -> tuple[LocationScore, ...]:
        """Return all location constraints, for every node to which they say something."""
        return tuple(preference for location in self.cib.locations for preference in self._location(location))

    def pairings(self) -> tuple[ColocationScore, ...]:
        """Return all colocations that choose a node; members of a set follow each other in their turn."""
        pairings = []
        for pair in (pair for colocation in self.cib.colocations for pair in split_colocation(colocation)):
            score = self._score(pair.id, pair.score)
            if score is None or pair.is_on_any_node:
                continue
            pairings += [
                ColocationScore(
                    id=pair.id, resource=a, with_resource=b, score=score, role=pair.role, with_role=pair.with_role
                )
                for a in self.resolve_name(pair.resource)
                for b in self.resolve_name(pair.with_resource)
            ]
        return tuple(pairings)

    def _location(self, each: Location) -> Iterator[LocationScore]:
        names = self._resources_of(each)
        if each.node:
            score = self._score(each.id, each.score)
            if score is not None:
                yield from (self._preference(each, name, each.node, score) for name in names)
        for rule in each.rules:
            disk = _find_disk(rule)
            for node in self.attributes:
                score = self._rule_score(each, rule, node)
                if score is not None:
                    yield from (self._preference(each, name, node, score, rule.role, disk) for name in names)

    def _preference(
        self, each: Location, name: str, node: str, score: int, role: ResourceRole = "", disk: str = ""
    ) -> LocationScore:
        return LocationScore(id=each.id, resource=name, node=node, score=score, role=role or each.role, disk=disk)

    def _resources_of(self, each: Location) -> tuple[str, ...]:
        if each.pattern:
            try:
                wanted = each.pattern.lstrip("!")
                is_not = each.pattern.startswith("!")
                return tuple(name for name in self.names if bool(re.search(wanted, name)) != is_not)
            except re.error:
                self.unread.append(f"{each.id}: pattern ignored, not a regular expression: {each.pattern}")
                return ()
        chosen = [each.resource] if each.resource else [name for one in each.sets for name in one.resources]
        return tuple(dict.fromkeys(name for one in chosen for name in self.resolve_name(one)))

    def resolve_name(self, name: str) -> tuple[str, ...]:
        """Return the resources that a name in a constraint means: of a tag its own, and of a group or clone all."""
        return self.families.get(name, (name,))

    def _score(self, where: str, text: str) -> int | None:
        score = parse_score(text)
        if score is None:
            self.unread.append(f"{where}: score ignored, not a number or INFINITY: {text}")
        return score

    def _rule_score(self, each: Location, rule: Rule, node: str) -> int | None:
        """Return the score that a rule gives on a node; None where it does not hold, or cannot be told."""
        holds = self._holds(each.id, rule, node)
        if not holds:
            return None
        if rule.score_attribute:
            return parse_score(self.attributes.get(node, {}).get(rule.score_attribute, "0"))
        return self._score(each.id, rule.score)

    def _holds(self, where: str, rule: Rule, node: str) -> bool | None:
        answers = [self._expression_holds(where, one, node) for one in rule.expressions]
        if rule.join == "or":
            return True if True in answers else None if None in answers else False
        return False if False in answers else None if None in answers else True

    def _expression_holds(self, where: str, one: Rule | Expression, node: str) -> bool | None:
        if isinstance(one, Rule):
            return self._holds(where, one, node)
        if one.kind != "expression":
            message = f"{where}: rule ignored, it depends on more than node attributes: {one.kind}"
            if message not in self.unread and not where.startswith(DATED_PREFIXES):
                self.unread.append(message)
            return None
        return expression_holds(one.attributes, {"#uname": node, **self.attributes.get(node, {})})


def _find_disk(rule: Rule) -> str:
    """Return the DRBD resource whose promotion score is all that a rule asks for; empty for any other rule."""
    if len(rule.expressions) != 1 or isinstance(rule.expressions[0], Rule):
        return ""
    name = rule.expressions[0].attributes.get("attribute", "")
    return name.removeprefix(PROMOTION_SCORE_PREFIX) if name.startswith(PROMOTION_SCORE_PREFIX) else ""


def expression_holds(expression: Mapping[str, str], values: Mapping[str, str]) -> bool | None:
    """Tell whether an expression holds for a node's attributes (Pacemaker Explained, Node Attribute Expressions)."""
    actual = values.get(expression.get("attribute", ""))
    operation = expression.get("operation", "")
    if operation in ("defined", "not_defined"):
        return (actual is not None) == (operation == "defined")
    wanted = expression.get("value", "")
    kind = expression.get("type") or ("number" if operation in ("lt", "gt", "lte", "gte") else "string")
    if actual is None:
        # Nothing is less than anything: only "is not" holds for what is not there.
        return operation == "ne"
    order = _compare(actual, wanted, kind)
    if order is None:
        return None
    answers = {"eq": order == 0, "ne": order != 0}
    answers.update({"lt": order < 0, "gt": order > 0, "lte": order <= 0, "gte": order >= 0})
    return answers.get(operation)


def _compare(one: str, other: str, kind: str) -> int | None:
    if kind == "string":
        a = one.lower()
        b = other.lower()
        return (a > b) - (a < b)
    if kind == "version":
        left, right = ([int(number) for number in re.findall(r"\d+", text)] for text in (one, other))
        return (left > right) - (left < right)
    try:
        x = float(one)
        y = float(other)
    except ValueError:
        return None
    return (x > y) - (x < y)
