"""What the rules of ``kvmha cluster check`` mean for the status.

Invariant: every error of the check keeps the status from being well, so a new rule needs no line here. A guest is
"not protected", and loses its predicted time, only by a finding that blocks its failover. Rules do not declare
that for what the prediction counts itself, node by node: missing fence devices, files and capacity.
An error that rests on an assumption is reduced, and leaves the time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from kvmha.cluster import check
from kvmha.cluster.check.rule import ERROR, run_rules
from kvmha.cluster.facts import Facts
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.protection import NOT_PROTECTED, GuestProtection, ProtectionStatus
from kvmha.policy.values.formats import format_duration, format_first
from kvmha.problem import BAD, FAILOVER, REDUCED, WELL, Level, Problem
from kvmha.record import Record
from kvmha.remedy import Advice, advise, join, remedies_of

POINT = "check"

CHECK = "kvmha cluster check --live"

MOST_LINES = 5
MOST_SUBJECTS = 3
MOST_STEPS = 3

RULES = {rule.id: rule for rule in check.RULES if rule.severity == ERROR or rule.blocks}


class Reports(Record):
    """Which of the facts of a running cluster its nodes have reported."""

    ages_s: Mapping[str, float | None]
    """By node that is online, the age of its report; None if it has none."""
    read_without: Callable[[Collection[str]], Facts]
    """Returns the facts without the reports of some nodes."""


def with_findings(
    status: ProtectionStatus, snapshot: ClusterSnapshot, facts: Facts, reports: Reports | None
) -> ProtectionStatus:
    """Return a status with what the check finds; a saved cluster has no ``reports``."""
    findings = sorted(run_rules(facts, tuple(RULES.values()))[0], key=lambda finding: not _is_bad(finding))
    bad = {point.code for point in status.points if point.level == BAD}
    ages = _find_ages(findings, reports) if findings and reports is not None else [""] * len(findings)
    points = [
        _make_point(each, age, snapshot).replace(is_explained=_lacks_share(each, status))
        for each, age in zip(findings, ages)
        if RULES[each.code].point not in bad
    ]
    points.sort(key=lambda point: point.is_explained)
    if len(points) > MOST_LINES:
        more = f"{len(points) - MOST_LINES + 1} more"
        points[MOST_LINES - 1 :] = [points[MOST_LINES - 1].replace(said=more, remedy=advise(CHECK), guests=(), part="")]
    if not findings:
        points = [_make_well_point(facts, reports)]
    reasons: dict[str, str] = {}
    for finding in (each for each in findings if FAILOVER in each.blocks and not each.is_assumed):
        for name in _find_concerned(finding, snapshot):
            reasons.setdefault(name, f"{NOT_PROTECTED}: the rule {finding.code} of kvmha cluster check fails")
    return status.replace(
        points=(*status.points, *points),
        guests=tuple(_without_time(guest, reasons.get(guest.name, "")) for guest in status.guests),
        failed_rules=tuple(dict.fromkeys(finding.code for finding in findings)),
    )


def _lacks_share(finding: Problem, status: ProtectionStatus) -> bool:
    """Tell whether a finding is about a disk on a share that a node has not mounted."""
    shares = (point for point in status.points if point.part == "share" and point.node)
    return finding.code == "local-disk" and any(
        finding.said.startswith(f"{share.subject}/") and {*finding.subjects} <= {*share.guests} for share in shares
    )


def _is_bad(finding: Problem) -> bool:
    return finding.severity == ERROR and not finding.is_assumed


def _make_well_point(facts: Facts, reports: Reports | None) -> Problem:
    point = Problem(code=POINT, level=WELL, said="kvmha cluster check finds no error")
    if reports is None:
        unchecked = "the nodes and corosync.conf" if facts.ring is None else "the nodes"
        message = f"{point.said}; its rules about {unchecked} are not checked"
        return point.replace(said=message, summary=f"no error; {unchecked} are not checked")
    nodes = ", ".join(node for node, age_s in reports.ages_s.items() if age_s is None)
    return point.replace(said=f"no error so far; no report from {nodes} yet") if nodes else point


def _find_ages(findings: Sequence[Problem], reports: Reports) -> list[str]:
    """Return for each finding the oldest report that it rests on; nothing if it is found without reports too."""
    certain = _find_again(findings, reports.read_without(reports.ages_s.keys()))
    reported = [finding for finding in findings if finding not in certain]
    without = {node: _find_again(reported, reports.read_without((node,))) for node in reports.ages_s if reported}
    ages = []
    for finding in findings:
        # If no single report is needed, any of them may be the cause.
        nodes = [node for node, found in without.items() if finding not in found] or reports.ages_s.keys()
        known = [(age_s, node) for node, age_s in reports.ages_s.items() if node in nodes and age_s is not None]
        if finding in certain:
            ages.append("")
        elif known:
            age_s, node = max(known)
            ages.append(f" (reported by {node} {format_duration(age_s if age_s < 60 else age_s // 60 * 60)} ago)")
        else:
            # Without a report there is only the list of the files that a node lacks.
            ages.append(" (by the node's last report)")
    return ages


def _find_again(findings: Sequence[Problem], facts: Facts) -> list[Problem]:
    """Return those of the findings that their rules also find in other facts."""
    rules = tuple(RULES[rule] for rule in dict.fromkeys(finding.code for finding in findings))
    found = {(each.code, each.subjects, each.said) for each in run_rules(facts, rules)[0]}
    return [each for each in findings if (each.code, each.subjects, each.said) in found]


def _make_point(finding: Problem, age: str, snapshot: ClusterSnapshot) -> Problem:
    subjects = format_first(finding.subjects, MOST_SUBJECTS)
    steps = [Advice(" ".join(step.split()), remedies_of(step)) for step in finding.commands or finding.by_hand]
    remedy = join("; ", steps) or "in cluster.yaml, " + finding.yaml
    if len(steps) > MOST_STEPS:
        remedy = advise(CHECK, f"lists {len(steps)} steps")
    elif age and not any("--publish" in each.words for each in remedies_of(remedy)):
        remedy += "; nodes report each hour, and " + advise(CHECK, "asks them now")
    level: Level = BAD if _is_bad(finding) else REDUCED
    doubt = ", in the worst case" if finding.is_assumed else ""
    message = f"{subjects}: {finding.said}{doubt}{age} [{finding.code}]"
    guests = tuple(guest.name for guest in snapshot.guests if guest.name in finding.subjects)
    point = Problem(code=POINT, level=level, said=message, remedy=remedy, blocks=finding.blocks, guests=guests)
    return point.replace(part="link", subjects=finding.subjects) if finding.code == "network-cut" else point


def _find_concerned(finding: Problem, snapshot: ClusterSnapshot) -> set[str]:
    """Return the guests that a finding is about, or that depend on what it is about; all if that cannot be told."""
    concerned: set[str] = set()
    guests = snapshot.guests
    for subject in finding.subjects:
        if any(guest.name == subject for guest in guests):
            concerned.add(subject)
            continue
        fenced = {node.name for node in snapshot.nodes if any(device.name == subject for device in node.fencing)}
        if fenced:
            concerned.update(guest.name for guest in guests if fenced.intersection(guest.nodes))
        elif disks := _find_disks(subject, snapshot):
            concerned.update(guest.name for guest in guests if disks.intersection(guest.disks))
        else:
            concerned.update(guest.name for guest in guests if finding.area != "drbd" or guest.disks)
    return concerned


def _find_disks(subject: str, snapshot: ClusterSnapshot) -> set[str]:
    """Return the DRBD resources that a subject means: by DRBD's name, or that of a replica or its clone."""
    names = {each.name for each in snapshot.resources if subject in (each.name, each.parent)}
    return {each.disk for each in snapshot.replicas if each.resource in names or subject == f"DRBD {each.disk}"}


def _without_time(guest: GuestProtection, reason: str) -> GuestProtection:
    if not reason or guest.usual_s is None:
        return guest
    return guest.replace(usual_s=None, is_within=None if guest.limit_s is None else False, said=reason, wait="")
