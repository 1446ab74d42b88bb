"""The answer of kvmha whatif: who goes on, what happens when, what becomes of each guest, and cautions.

Invariant: what the scheduler planned is taken as it is; where it would not work in reality, that is said beside it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, Literal

from kvmha.policy import placement
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.action_times import PlanMoment
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Resource, ResourceKind
from kvmha.policy.cluster.scheduler_plan import PlannedChange, PlannedTransition
from kvmha.policy.cluster.stopped_resources import NO_PLACE, NOT_STARTED, explain_no_start
from kvmha.policy.placement import admission, node_attributes
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailoverOutlook, FailureEvent
from kvmha.policy.timing import TimeRange, exact_time
from kvmha.problem import BAD, CAUTION_KEYS, REDUCED, WELL, Problem
from kvmha.record import Record
from kvmha.remedy import about, with_remedy

FateOutcome = Literal["stays", "moves live", "starts", "stops", "stays down", "held", "runs twice"]
STAYS: Final = "stays"
MOVES: Final = "moves live"
STARTS: Final = "starts"
STOPS: Final = "stops"
DOWN: Final = "stays down"
HELD: Final = "held"
TWICE: Final = "runs twice"

EXPLAINED = 4
"""For how many guests without a place it is said what speaks against how many nodes; the first ones tell what lacks."""


class Fate(Record):
    """What becomes of a guest or an address."""

    name: str
    kind: ResourceKind
    before: tuple[str, ...]
    after: tuple[str, ...]
    how: FateOutcome
    """stays, moves live, starts, stops, stays down, held (by a node that was not fenced, where it may still run), or
    runs twice: there and elsewhere.
    """
    back: TimeRange | None = None
    """When its start has ended, None where it is not away or does not come back."""
    answers: TimeRange | None = None
    """When it answers, where a description says how long it boots."""
    limit_s: float | None = None
    said: str = ""


class SimulatedEvents(Record):
    """One set of events and the plan of Pacemaker's scheduler for them: the inputs of an answer."""

    events: tuple[str, ...]
    trouble: FailureEvent
    before: ClusterSnapshot
    planned: ClusterSnapshot
    """The cluster at the end of the plan."""
    rounds: tuple[PlannedTransition, ...]
    is_voluntary: bool = False
    """They are nothing that happens to a cluster, but what somebody wants to do: a guest more, or a move."""
    known: tuple[Problem, ...] = ()
    """What was to be said before anything was asked."""

    _problem_keys = CAUTION_KEYS


class Phase(Record):
    """What happens from one set of events until the cluster has come to rest."""

    events: tuple[str, ...]
    outlook: FailoverOutlook
    moments: tuple[PlanMoment, ...]
    fates: tuple[Fate, ...]
    cautions: tuple[Problem, ...]
    over: TimeRange

    _problem_keys = CAUTION_KEYS


class Answer(Record):
    """All phases."""

    source: str
    phases: tuple[Phase, ...]
    unread: tuple[str, ...] = ()
    scheduler_s: float = 0.0
    """How long Pacemaker's scheduler took for it."""
    own_s: float = 0.0

    @property
    def is_alarming(self) -> bool:
        """Whether anything of the level error was found."""
        return any(caution.level == BAD for phase in self.phases for caution in phase.cautions)


def judge_events(asked: tuple[SimulatedEvents, ...], *, bandwidth: float) -> tuple[Phase, ...]:
    """Return what happens after each set of events; ``bandwidth`` is what a move has, in MiB/s."""
    return tuple(
        judge_phase(events, failover.predict_failover(events.before, events.trouble), bandwidth=bandwidth)
        for events in asked
    )


def judge_phase(asked: SimulatedEvents, look: FailoverOutlook, *, bandwidth: float) -> Phase:
    """Return what happens after one set of events; ``look`` is the outlook after its trouble."""
    before = asked.before
    planned = asked.planned
    rounds = asked.rounds
    is_loss = bool(set(look.lost) - {node.name for node in before.nodes if not node.is_online})
    begins = action_times.time_of_decision(
        before, action_times.time_to_detect_loss(before) if is_loss else exact_time(0.0)
    )
    moments, over = action_times.schedule_actions(before, look, rounds, begins, bandwidth=bandwidth)
    if is_loss:
        moments = (*_loss_moments(before, look), *moments)
    after = {resource.name: resource.nodes for resource in planned.resources}
    outcomes = _with_missing_files(
        planned, predict_fates(before, after, look, moments, rounds, dead=asked.trouble.dead)
    )
    outcomes = _with_reasons(planned, outcomes)
    moments = _without_refused(moments, outcomes)
    warnings = [*asked.known, *find_cautions(before, planned, look, outcomes)]
    if asked.is_voluntary:
        warnings += admission_cautions(before, planned)
    return Phase(
        events=asked.events,
        outlook=look,
        moments=moments,
        fates=outcomes,
        cautions=tuple(warnings),
        over=over if rounds else TimeRange(),
    )


def _loss_moments(before: ClusterSnapshot, outlook: FailoverOutlook) -> tuple[PlanMoment, ...]:
    when = action_times.time_to_detect_loss(before)
    by = " ".join(outlook.standing)
    return tuple(
        PlanMoment(what="lost", subject=name, begins=when, ends=when, said=f"{by} no longer see it" if by else "")
        for name in outlook.lost
    )


def _without_refused(moments: tuple[PlanMoment, ...], outcomes: tuple[Fate, ...]) -> tuple[PlanMoment, ...]:
    """Return the moments, the last those starts that Pacemaker plans and that fail or are refused."""
    names = {fate.name for fate in outcomes if fate.how in (HELD, STOPS, DOWN)}
    refused = [moment for moment in moments if moment.what == "start" and moment.subject in names]
    kept = tuple(moment for moment in moments if moment not in refused)
    return (*kept, *(moment.replace(begins=None, ends=None) for moment in refused))


def predict_fates(
    before: ClusterSnapshot,
    after: Mapping[str, tuple[str, ...]],
    outlook: FailoverOutlook,
    moments: tuple[PlanMoment, ...],
    rounds: tuple[PlannedTransition, ...],
    *,
    dead: tuple[str, ...] = (),
) -> tuple[Fate, ...]:
    """Return what becomes of everything that serves clients; ``after`` is where the scheduler has it run at the end.

    Of the nodes that are lost, the ``dead`` ones really run nothing any more.
    """
    unfenceable = {fencing.node for fencing in outlook.fencings if fencing.fails}
    unreached = set(outlook.lost) if not outlook.acting else unfenceable
    unfenced = unfenceable if not before.is_fencing_on else set()
    by_subject: dict[str, list[PlanMoment]] = {}
    for moment in moments:
        by_subject.setdefault(moment.subject, []).append(moment)
    planned = {change.subject.partition(":")[0]: change for transition in rounds for change in transition.changes}
    by_name = {resource.name: resource for resource in before.resources}
    names = [resource.name for resource in before.resources if resource.kind == GUEST or resource.kind == "address"]
    names += sorted(name for name in after if name not in by_name)
    outcomes = []
    for name in names:
        resource = by_name.get(name)
        kind = resource.kind if resource is not None else GUEST
        fate = Fate(
            name=name,
            kind=kind,
            before=resource.nodes if resource is not None else (),
            after=after.get(name, ()),
            how=STAYS,
            limit_s=resource.limit_s if resource is not None else None,
        )
        if fate.before and not outlook.standing:
            outcomes.append(fate.replace(how=STOPS, after=(), said="no node is left"))
            continue
        boot = resource.boot_s if resource is not None else None
        if set(fate.before) & unfenced:
            fate = _fate_without_fencing(fate, resource, dead)
        if fate.how == STAYS:
            fate = _predict_fate(fate, by_subject.get(name, []), planned.get(name), unreached - unfenced, boot)
        # The block of a failed migration ends with its node.
        is_left_alone = resource is not None and not resource.is_managed and not resource.has_failed_migration
        if is_left_alone and set(fate.before) & set(outlook.lost):
            how: FateOutcome = STOPS if fate.how == STOPS or set(fate.before) <= set(dead) else HELD
            fate = fate.replace(how=how, after=(), said="the cluster does not manage it, and starts it nowhere else")
        elif fate.how == STAYS and fate.before and set(fate.before) <= set(dead):
            fate = fate.replace(how=STOPS, after=(), said="the cluster counts it as running on a node without power")
        outcomes.append(fate)
    return tuple(outcomes)


def _with_missing_files(planned: ClusterSnapshot, outcomes: tuple[Fate, ...]) -> tuple[Fate, ...]:
    """Return the fates, without the starts for which every node lacks a file that the guest needs."""
    if not any(any(guest.missing.values()) for guest in planned.guests):
        return outcomes
    cluster = placement.cluster_from_snapshot(planned)
    fates = []
    for fate in outcomes:
        obstacles = placement.find_missing_files(cluster, fate.name) if fate.how == STARTS else ()
        if obstacles and all(reason.numbers for reason in obstacles):
            message = "; ".join(reason.said for reason in obstacles)
            fates.append(
                fate.replace(how=STOPS if fate.before else DOWN, after=(), back=None, answers=None, said=message)
            )
        else:
            fates.append(fate)
    return tuple(fates)


def _with_reasons(planned: ClusterSnapshot, outcomes: tuple[Fate, ...]) -> tuple[Fate, ...]:
    """Return the fates with "no place" only where room is the reason; after the first ones that is not looked into."""
    unplaced = [fate.name for fate in outcomes if fate.said == NO_PLACE]
    heads = {name: explain_no_start(planned, name)[0] for name in unplaced[:EXPLAINED]}
    rest = NO_PLACE if {*heads.values()} == {NO_PLACE} else NOT_STARTED
    return tuple(fate.replace(said=heads.get(fate.name, rest)) if fate.said == NO_PLACE else fate for fate in outcomes)


def _fate_without_fencing(fate: Fate, resource: Resource | None, dead: tuple[str, ...]) -> Fate:
    """Return what becomes of something whose node is lost while fencing is off; unchanged where it just restarts."""
    there = " ".join(fate.before)
    elsewhere = " ".join(fate.after)
    if resource is not None and resource.refuses_second_copy:
        message = f"it may still run on {there}, and starts nowhere else until {there} is back or confirmed to be off"
        return fate.replace(how=HELD, after=(), said=f"{message} (kvmha cluster start --without {fate.before[0]})")
    if fate.after and not set(fate.before) <= set(dead):
        message = f"it runs on {there}, and Pacemaker starts it on {elsewhere} as well: fencing is off"
        return fate.replace(how=TWICE, after=(*fate.before, *fate.after), said=message)
    return fate


def _predict_fate(
    fate: Fate, moments: list[PlanMoment], planned: PlannedChange | None, unreached: set[str], boot: float | None
) -> Fate:
    # "node availability" is the scheduler's word for having no node that may run it.
    reason = planned.reason if planned is not None and planned.reason != "node availability" else ""
    starts = [moment for moment in moments if moment.what == "start"]
    arrivals = [moment for moment in moments if moment.what == "arrive"]
    if set(fate.before) & unreached:
        return fate.replace(
            how=HELD, after=(), said=f"it may still run on {' '.join(fate.before)}, and is started nowhere else"
        )
    if any(moment.begins is None for moment in (*starts, *arrivals)):
        return fate.replace(how=DOWN, after=(), said="it waits for something that never happens")
    if starts:
        ends = starts[-1].ends
        answers = ends.plus(exact_time(boot)) if ends is not None and boot is not None else None
        return fate.replace(how=STARTS, back=ends, answers=answers, said=reason)
    if arrivals:
        return fate.replace(how=MOVES, back=None, said=reason)
    if fate.before and not fate.after:
        return fate.replace(how=STOPS, said=reason or NO_PLACE)
    if not fate.before and not fate.after:
        return fate.replace(how=DOWN, said=reason)
    return fate


def find_cautions(
    before: ClusterSnapshot, planned: ClusterSnapshot, outlook: FailoverOutlook, found: tuple[Fate, ...]
) -> Iterator[Problem]:
    """Yield where the plan would not work in reality, or should be known; ``planned`` is the cluster at its end."""
    yield from outlook.warnings
    explained = 0
    for fate in found:
        if fate.how in (HELD, TWICE):
            code = "held" if fate.how == HELD else "runs-twice"
            yield Problem(code=code, level=BAD, subject=fate.name, said=fate.said)
        elif fate.how in (STOPS, DOWN) and (
            fate.before or (fate.kind == GUEST and not _was_stopped(before, fate.name))
        ):
            verb = "come back" if fate.before else "start"
            message = about(f"it does not {verb}", fate.said or NOT_STARTED)
            if fate.kind == GUEST and fate.said in ("", NO_PLACE, NOT_STARTED) and explained < EXPLAINED:
                explained += 1
                head, reasons = explain_no_start(planned, fate.name)
                message = about(f"it does not {verb}", with_remedy(head, reasons))
            yield Problem(code="not-recovered", level=BAD, subject=fate.name, said=message)
        end = fate.answers or fate.back
        if fate.limit_s is not None and end is not None and end.usual_s > fate.limit_s:
            message = f"it is back after {end.usual_s:.1f} s as a rule (limit {fate.limit_s:g} s)"
            yield Problem(code="limit", level=REDUCED, subject=fate.name, said=message)
    yield from _shortage_cautions(before, planned)
    yield from _missing_need_cautions(planned, found)
    yield from _stale_disk_cautions(planned, found)
    yield from _margin_cautions(outlook)


def _was_stopped(before: ClusterSnapshot, name: str) -> bool:
    resource = before.resource(name)
    return resource is not None and not resource.is_wanted


def _shortage_cautions(before: ClusterSnapshot, planned: ClusterSnapshot) -> Iterator[Problem]:
    """Yield the nodes that would have more on them than they have, and had not before."""
    needs = {shortage.node: shortage.need_mib for shortage in placement.find_shortages(before)}
    for shortage in placement.find_shortages(planned):
        if shortage.need_mib > needs.get(shortage.node, 0):
            yield Problem(code="no-memory", level=BAD, subject=shortage.node, said=shortage.said)


def _missing_need_cautions(planned: ClusterSnapshot, outcomes: tuple[Fate, ...]) -> Iterator[Problem]:
    """Yield the guests that would start or move to where something lacks that they need by name."""
    if not node_attributes.announced_kinds(planned) and not any(any(g.missing.values()) for g in planned.guests):
        return
    there = placement.cluster_from_snapshot(planned)
    for fate in outcomes:
        if fate.how not in (MOVES, STARTS):
            continue
        for node in fate.after:
            for reason in placement.reasons_against(there, fate.name, node):
                if reason.code in (*node_attributes.ATTRIBUTES, placement.FILES):
                    yield Problem(code="lacking", level=BAD, subject=fate.name, said=reason.said)


def admission_cautions(before: ClusterSnapshot, planned: ClusterSnapshot) -> Iterator[Problem]:
    """Yield why an act that is left to people, a guest more or a move, should not be done: it takes the reserve."""
    answer = admission.judge_admission(
        placement.cluster_from_snapshot(before), placement.cluster_from_snapshot(planned)
    )
    if not answer.is_admitted:
        for reason in answer.reasons:
            yield Problem(code="n-plus-one", level=BAD, subject=reason.subject, said=reason.said)


def _stale_disk_cautions(planned: ClusterSnapshot, outcomes: tuple[Fate, ...]) -> Iterator[Problem]:
    by_name = {resource.name: resource for resource in planned.resources}
    for fate in outcomes:
        resource = by_name.get(fate.name)
        if resource is None or fate.how not in (MOVES, STARTS):
            continue
        for disk in resource.disks:
            scores = planned.replica_scores(disk)
            for node in fate.after:
                score = scores.get(node)
                if node not in planned.up_to_date_nodes(disk):
                    score_text = "has no score" if score is None else f"has the score {score}"
                    message = f"its disk {disk} on {node} {score_text}: it is not known to be up to date there"
                    yield Problem(code="disk-stale", level=BAD, subject=fate.name, said=message)


def _margin_cautions(outlook: FailoverOutlook) -> Iterator[Problem]:
    for verdict in outlook.judgement.parts:
        if verdict.part.members == outlook.acting and outlook.lost and len(outlook.acting) > 1 and not verdict.spare:
            message = (
                f"afterwards {' '.join(outlook.acting)} can lose no further node: one more failure stops everything"
            )
            yield Problem(code="no-margin", level=WELL, subject="quorum", said=message)
