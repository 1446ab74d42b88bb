"""Rules, and what they report.

A rule is data: its id, its severity, what it checks and why, the facts that it needs, and a pure function from the
facts to problems. The function reports a problem only if it knows the numbers; what it cannot know it reports as
Unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar, Union

from kvmha.cluster.facts.records import DESCRIPTION, Facts
from kvmha.cluster.facts.ring import Ring
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.policy.timing import Recovery
from kvmha.problem import Severity
from kvmha.record import MESSAGE_AS_SAID, Record
from kvmha.remedy import Remedy, advise, remedies_of
from kvmha.tools.pacemaker.cib import Cib

RuleResult = Union["Problem", "Unknown"]
Find = Callable[[Facts], Iterable[RuleResult]]
Subject = TypeVar("Subject")

ERROR: Final = "error"
WARNING: Final = "warning"
NOTE: Final = "note"
SEVERITIES: tuple[Severity, ...] = (ERROR, WARNING, NOTE)
"""Error: guests, data or the cluster will be lost. Warning: it hurts when something else fails. Note: good to know."""

RING = "corosync.conf"
CIB = "the CIB"
NODES = "the nodes"


class Problem(Record):
    """One problem: its subject, the message, the numbers behind it, and the remedy."""

    subject: str
    message: str
    chain: str = ""
    yaml: str = ""
    """The remedy in cluster.yaml."""
    commands: tuple[str, ...] = ()
    """The remedy as commands, each complete, and safe on any node of the cluster that was checked."""
    by_hand: tuple[str, ...] = ()
    """What a person has to do: with a value that only they know, on one node, or with the cluster stopped."""
    is_assumed: bool = False
    """It rests on a number that nobody has given or measured, or on the worst case."""


class Unknown(Record):
    """Something that a rule could not check, and why."""

    subject: str
    message: str


class Rule(Record):
    """One thing that is checked."""

    id: str
    severity: Severity
    area: str = ""
    """The heading that it stands under; ``in_area`` sets it for a whole table."""
    looks_at: str
    why: str
    find: Find
    needs: tuple[str, ...] = ()
    """Which of RING, CIB and NODES it cannot do without."""
    reads: tuple[str, ...] = ()
    """The fields that it judges whose defaults would pass for facts, where a node has not told them."""


class Finding(Record):
    """A problem, with the rule that found it."""

    rule: str
    severity: Severity
    area: str
    subjects: tuple[str, ...]
    """What it is about; several subjects with the same problem are one finding."""
    message: str
    chain: str
    yaml: str
    commands: tuple[str, ...]
    by_hand: tuple[str, ...] = ()
    is_assumed: bool = False

    _json_keys = MESSAGE_AS_SAID
    _json_properties = ("remedies",)

    @property
    def remedies(self) -> tuple[Remedy, ...]:
        """The commands that it advises: first those that are safe on any node."""
        return remedies_of(*self.commands, *self.by_hand, self.yaml)


class Unchecked(Record):
    """Something that could not be checked, with the rules that needed it."""

    subject: str
    message: str
    rules: tuple[str, ...]

    _json_keys = MESSAGE_AS_SAID


class Report(Record):
    """The result of a check."""

    source: str
    findings: tuple[Finding, ...]
    unknown: tuple[Unchecked, ...]
    rules: int
    """How many rules had the facts that they need."""
    elsewhere: tuple[str, ...]
    """Rules about the nodes themselves, which a description cannot answer."""
    recovery: tuple[tuple[str, Recovery], ...]
    """By node, the predicted recovery after its loss."""

    @property
    def errors(self) -> tuple[Finding, ...]:
        """The findings with which the configuration must not be used."""
        return tuple(finding for finding in self.findings if finding.severity == ERROR)


def in_area(area: str, *rules: Rule) -> tuple[Rule, ...]:
    """Return a table of rules that all have this area."""
    return tuple(rule.replace(area=area) for rule in rules)


def run_rules(facts: Facts, rules: tuple[Rule, ...]) -> tuple[list[Finding], list[Unchecked], list[str], int]:
    """Return findings, what could not be checked, the rules that need the nodes, and the number of rules that ran."""
    problems: dict[tuple[str, ...], list[tuple[Rule, Problem]]] = {}
    unknown: dict[tuple[str, str], list[str]] = {}
    elsewhere: list[str] = []
    rule_count = 0
    for rule in rules:
        if NODES in rule.needs and facts.source == DESCRIPTION and not facts.nodes:
            elsewhere.append(rule.id)
            continue
        lacking = [need for need in rule.needs if not _has_facts(facts, need)]
        for need in lacking:
            unknown.setdefault((need, "not given, or not readable"), []).append(rule.id)
        if lacking:
            continue
        rule_count += 1
        for result in (*_find_untold(facts, rule), *rule.find(facts)):
            if isinstance(result, Unknown):
                unknown.setdefault((result.subject, result.message), []).append(rule.id)
            else:
                key = (rule.id, result.message, result.chain, result.yaml)
                problems.setdefault(key, []).append((rule, result))
    findings = [_finding(rule, [problem for _, problem in same]) for same in problems.values() for rule, _ in same[:1]]
    findings.sort(key=lambda finding: SEVERITIES.index(finding.severity))
    unchecked = [
        Unchecked(subject=subject, message=reason, rules=tuple(dict.fromkeys(ids)))
        for (subject, reason), ids in unknown.items()
    ]
    return findings, unchecked, elsewhere, rule_count


def _find_untold(facts: Facts, rule: Rule) -> Iterator[Unknown]:
    for node in facts.nodes:
        for field in (field for field in rule.reads if field in node.why_unknown):
            yield Unknown(subject=node.node, message=node.why_unknown[field])


def _has_facts(facts: Facts, need: str) -> bool:
    if need == RING:
        return facts.ring is not None
    return need != CIB or facts.cib is not None


def _finding(rule: Rule, problems: list[Problem]) -> Finding:
    """Return one finding for problems with the same message."""
    return Finding(
        rule=rule.id,
        severity=rule.severity,
        area=rule.area,
        subjects=tuple(dict.fromkeys(problem.subject for problem in problems)),
        message=problems[0].message,
        chain=problems[0].chain,
        yaml=problems[0].yaml,
        commands=tuple(dict.fromkeys(advise(command) for problem in problems for command in problem.commands)),
        by_hand=tuple(dict.fromkeys(step for problem in problems for step in problem.by_hand)),
        is_assumed=all(problem.is_assumed for problem in problems),
    )


def for_each(
    list_subjects: Callable[[Facts], Iterable[Subject | Unknown]],
) -> Callable[[Callable[[Facts, Subject], Iterable[RuleResult]]], Find]:
    """Return a decorator that runs the check of one subject on each of them, and reports those that are Unknown."""

    def decorate(check: Callable[[Facts, Subject], Iterable[RuleResult]]) -> Find:
        def find(facts: Facts) -> Iterator[RuleResult]:
            for subject in list_subjects(facts):
                yield from [subject] if isinstance(subject, Unknown) else check(facts, subject)

        return find

    return decorate


def for_each_node(field: str) -> Callable[[Callable[[Facts, NodeFacts], Iterable[RuleResult]]], Find]:
    """Return that decorator for the check of a node that has to report this field."""
    return for_each(lambda facts: list_nodes(facts, field))


def list_nodes(facts: Facts, field: str) -> Iterator[NodeFacts | Unknown]:
    """Yield each node that reports this field, or the Unknown for one that does not."""
    for name in facts.node_names:
        node = facts.facts_of_node(name)
        if node is None:
            yield Unknown(subject=name, message="not asked (run this check there, or give --facts or --via)")
        elif getattr(node, field) is None or (field in node.why_unknown and getattr(node, field) in ((), {}, name)):
            # A field that is never None has its default where the node has not told it.
            yield Unknown(subject=name, message=node.why_unknown.get(field, f"{field} not known"))
        else:
            yield node


def known_nodes(facts: Facts, field: str) -> list[NodeFacts]:
    """Return the nodes that report this field."""
    return [node for node in list_nodes(facts, field) if not isinstance(node, Unknown)]


def find_unknown_nodes(facts: Facts, field: str) -> list[Unknown]:
    """Return the Unknown for each node that does not report this field."""
    return [node for node in list_nodes(facts, field) if isinstance(node, Unknown)]


def required_cib(facts: Facts) -> Cib:
    """Return the CIB, for a rule that needs it."""
    if facts.cib is None:
        raise LookupError("a rule that looks at the CIB must say so in its needs")
    return facts.cib


def required_ring(facts: Facts) -> Ring:
    """Return the facts of corosync.conf, for a rule that needs them."""
    if facts.ring is None:
        raise LookupError("a rule that looks at corosync.conf must say so in its needs")
    return facts.ring
