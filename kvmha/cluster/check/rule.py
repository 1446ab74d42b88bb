"""Rules, and what they report.

A rule is data: its id, its severity, what it checks and why, the facts that it needs, and a pure function from the
facts to problems. The function reports a problem only if it knows the numbers; what it cannot know it reports with
``not_known``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar

from kvmha.cluster.facts.records import DESCRIPTION, Facts
from kvmha.cluster.facts.ring import Ring
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.policy.timing import Recovery
from kvmha.problem import LEVELS, UNKNOWN, Blocked, Problem, Severity
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import Cib

Find = Callable[[Facts], Iterable[Problem]]
Subject = TypeVar("Subject")

ERROR: Final = "error"
WARNING: Final = "warning"
NOTE: Final = "note"
SEVERITIES: tuple[Severity, ...] = (ERROR, WARNING, NOTE)
"""Error: guests, data or the cluster will be lost. Warning: it hurts when something else fails. Note: good to know."""

RING = "corosync.conf"
CIB = "the CIB"
NODES = "the nodes"

FINDING_KEYS = (
    "rule",
    "severity",
    "area",
    "subjects",
    "said",
    "chain",
    "yaml",
    "commands",
    "by_hand",
    "is_assumed",
    "blocks",
    "remedies",
)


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
    blocks: tuple[Blocked, ...] = ()
    """What its findings put at stake. With one of these even a warning counts for the status, as each error does."""
    point: str = ""
    """The point of the status that says the same: while that is bad, a finding has no line of its own there."""
    reads: tuple[str, ...] = ()
    """The fields that it judges whose defaults would pass for facts, where a node has not told them."""


class Report(Record):
    """The result of a check."""

    source: str
    findings: tuple[Problem, ...]
    """Each has the code of its rule; several subjects with the same problem are one finding."""
    unknown: tuple[Problem, ...]
    """What could not be checked, once for each rule that needed it."""
    rules: int
    """How many rules had the facts that they need."""
    elsewhere: tuple[str, ...]
    """Rules about the nodes themselves, which a description cannot answer."""
    recovery: tuple[tuple[str, Recovery], ...]
    """By node, the predicted recovery after its loss."""

    _problem_keys = FINDING_KEYS

    @property
    def errors(self) -> tuple[Problem, ...]:
        """The findings with which the configuration must not be used."""
        return tuple(finding for finding in self.findings if finding.severity == ERROR)

    def group_unknown(self) -> dict[tuple[str, str], list[str]]:
        """Return the rules that could not check something, by its subject and the reason."""
        rules: dict[tuple[str, str], list[str]] = {}
        for each in self.unknown:
            rules.setdefault((each.subject, each.said), []).append(each.code)
        return rules


def not_known(subject: str, reason: str) -> Problem:
    """Return something that a rule could not check."""
    return Problem(level=UNKNOWN, subject=subject, said=reason)


def in_area(area: str, *rules: Rule) -> tuple[Rule, ...]:
    """Return a table of rules that all have this area."""
    return tuple(rule.replace(area=area) for rule in rules)


def run_rules(facts: Facts, rules: tuple[Rule, ...]) -> tuple[list[Problem], list[Problem], list[str], int]:
    """Return findings, what could not be checked, the rules that need the nodes, and the number of rules that ran."""
    problems: dict[tuple[str, ...], list[tuple[Rule, Problem]]] = {}
    unknown: list[Problem] = []
    elsewhere: list[str] = []
    rule_count = 0
    for rule in rules:
        if NODES in rule.needs and facts.source == DESCRIPTION and not facts.nodes:
            elsewhere.append(rule.id)
            continue
        lacking = [need for need in rule.needs if not _has_facts(facts, need)]
        unknown += (not_known(need, "not given, or not readable").replace(code=rule.id) for need in lacking)
        if lacking:
            continue
        rule_count += 1
        for result in (*_find_untold(facts, rule), *rule.find(facts)):
            if result.level == UNKNOWN:
                unknown.append(result.replace(code=rule.id))
            else:
                key = (rule.id, result.said, result.chain, result.yaml)
                problems.setdefault(key, []).append((rule, result))
    findings = [_finding(rule, [problem for _, problem in same]) for same in problems.values() for rule, _ in same[:1]]
    findings.sort(key=lambda finding: SEVERITIES.index(finding.severity))
    return findings, list(dict.fromkeys(unknown)), elsewhere, rule_count


def _find_untold(facts: Facts, rule: Rule) -> Iterator[Problem]:
    for node in facts.nodes:
        for field in (field for field in rule.reads if field in node.why_unknown):
            yield not_known(node.node, node.why_unknown[field])


def _has_facts(facts: Facts, need: str) -> bool:
    if need == RING:
        return facts.ring is not None
    return need != CIB or facts.cib is not None


def _finding(rule: Rule, problems: list[Problem]) -> Problem:
    """Return one finding for problems with the same message."""
    return problems[0].replace(
        code=rule.id,
        level=LEVELS[rule.severity],
        blocks=rule.blocks,
        area=rule.area,
        subjects=tuple(dict.fromkeys(problem.subject for problem in problems)),
        commands=tuple(dict.fromkeys(advise(command) for problem in problems for command in problem.commands)),
        by_hand=tuple(dict.fromkeys(step for problem in problems for step in problem.by_hand)),
        is_assumed=all(problem.is_assumed for problem in problems),
    )


def for_each(
    list_subjects: Callable[[Facts], Iterable[Subject | Problem]],
) -> Callable[[Callable[[Facts, Subject], Iterable[Problem]]], Find]:
    """Return a decorator that runs the check of one subject on each of them, and reports those that are not known."""

    def decorate(check: Callable[[Facts, Subject], Iterable[Problem]]) -> Find:
        def find(facts: Facts) -> Iterator[Problem]:
            for subject in list_subjects(facts):
                yield from [subject] if isinstance(subject, Problem) else check(facts, subject)

        return find

    return decorate


def for_each_node(field: str) -> Callable[[Callable[[Facts, NodeFacts], Iterable[Problem]]], Find]:
    """Return that decorator for the check of a node that has to report this field."""
    return for_each(lambda facts: list_nodes(facts, field))


def list_nodes(facts: Facts, field: str) -> Iterator[NodeFacts | Problem]:
    """Yield each node that reports this field, or the problem for one that does not."""
    for name in facts.node_names:
        node = facts.facts_of_node(name)
        if node is None:
            yield not_known(name, "not asked (run this check there, or give --facts or --via)")
        elif getattr(node, field) is None or (field in node.why_unknown and getattr(node, field) in ((), {}, name)):
            # A field that is never None has its default where the node has not told it.
            yield not_known(name, node.why_unknown.get(field, f"{field} not known"))
        else:
            yield node


def known_nodes(facts: Facts, field: str) -> list[NodeFacts]:
    """Return the nodes that report this field."""
    return [node for node in list_nodes(facts, field) if not isinstance(node, Problem)]


def find_unknown_nodes(facts: Facts, field: str) -> list[Problem]:
    """Return the problem for each node that does not report this field."""
    return [node for node in list_nodes(facts, field) if isinstance(node, Problem)]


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
