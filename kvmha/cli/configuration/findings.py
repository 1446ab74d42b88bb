"""What the checks print: their rules, and a report with findings, as text and as JSON."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from kvmha.cluster import check
from kvmha.cluster.check import Report, Rule
from kvmha.policy.values.formats import format_count, format_first
from kvmha.problem import Problem
from kvmha.record import plain

HAS_ERRORS = 1
"""The exit code if there is a finding of the severity error."""

RULES_SHOWN = 6


def announce_queries(*, is_quiet: bool) -> Callable[[str], None]:
    """Return the function that tells a person which node is being asked for its facts."""
    return lambda node: None if is_quiet else print(f"gathering the facts of {node}", file=sys.stderr)


def print_report(report: Report, *, as_json: bool) -> int:
    """Print a report, and return the exit code of the check."""
    if as_json:
        print(json.dumps(_report_as_json(report), indent=2))
    else:
        for line in _report_lines(report):
            print(line)
    return HAS_ERRORS if report.errors else 0


def print_rules(rules: Iterable[Rule], *, as_json: bool) -> None:
    """Print all rules, one to a line or as JSON."""
    if as_json:
        fields = ("id", "severity", "area", "looks_at", "why")
        print(json.dumps([{name: getattr(rule, name) for name in fields} for rule in rules], indent=2))
        return
    for rule in rules:
        print(f"{rule.id:<24} {rule.severity:<8} {rule.area:<11} {rule.looks_at} {rule.why}")


def _report_as_json(report: Report) -> dict[str, Any]:
    values: dict[str, Any] = plain(report)
    unknown = report.group_unknown().items()
    values["unknown"] = [{"subject": subject, "said": reason, "rules": rules} for (subject, reason), rules in unknown]
    values["recovery"] = [{"node": node, **plain(recovery)} for node, recovery in report.recovery]
    values["errors"] = len(report.errors)
    return values


def _report_lines(report: Report) -> Iterator[str]:
    for finding in report.findings:
        yield from _finding_lines(finding)
    if report.unknown:
        yield "not checked, for lack of facts:"
        for (subject, reason), rules in report.group_unknown().items():
            yield f"    {subject}: {reason} ({format_first(rules, RULES_SHOWN)})"
        yield ""
    yield from _recovery_lines(report)
    counts = [
        (len([finding for finding in report.findings if finding.severity == level]), level)
        for level in check.SEVERITIES
    ]
    summary = ", ".join(format_count(count, level) for count, level in counts)
    yield f"{summary}; {report.rules} rules checked"
    if report.elsewhere:
        yield f"{len(report.elsewhere)} more rules check the nodes themselves: kvmha cluster check --live"


def _finding_lines(finding: Problem) -> Iterator[str]:
    yield f"{finding.severity}: {', '.join(finding.subjects)}: {finding.said}  [{finding.code}]"
    if finding.chain:
        yield f"    because      {finding.chain}"
    if finding.yaml:
        yield f"    cluster.yaml {finding.yaml}"
    for number, command in enumerate(finding.commands):
        label = "" if number else "or at once" if finding.yaml else "do"
        yield f"    {label:<12} {command}"
    for number, step in enumerate(finding.by_hand):
        yield f"    {'' if number else 'by hand':<12} {step}"
    yield ""


def _recovery_lines(report: Report) -> Iterator[str]:
    if not report.recovery:
        return
    yield "predicted times from the loss of a node (best case, and worst case that the timeouts allow):"
    for node, recovery in report.recovery:
        if recovery.fenced is None:
            yield f"    {node}: lost after {recovery.lost}; not fenced, so its guests are not recovered"
            continue
        yield f"    {node}: lost after {recovery.lost}, fenced after {recovery.fenced}"
    _, first = report.recovery[0]
    for guest in first.guests:
        recoveries = [g for _, recovery in report.recovery for g in recovery.guests if g.guest == guest.guest]
        start = f"{min(g.started.least_s for g in recoveries):.1f} to {max(g.started.most_s for g in recoveries):.1f} s"
        ends = [g.answers for g in recoveries if g.answers is not None]
        answers = f"{min(e.least_s for e in ends):.1f} to {max(e.most_s for e in ends):.1f} s" if ends else "not known"
        limit = f", limit {guest.limit_s:g} s" if guest.limit_s is not None else ""
        yield f"    {guest.guest}: started after {start}, answers after {answers}{limit}"
    yield f"    because {first.chain}"
    yield ""
