"""The answer of ``kvmha whatif`` as text: warnings, who goes on, the timeline, and what becomes of the guests."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.policy.cluster.action_times import PlanMoment
from kvmha.policy.cluster.stopped_resources import NOT_STARTED
from kvmha.policy.recovery.whatif_answer import DOWN, HELD, STARTS, STAYS, STOPS, TWICE, Answer, Fate, Phase
from kvmha.policy.timing import TimeRange
from kvmha.policy.values.formats import format_seconds
from kvmha.problem import BAD, REDUCED, WELL

SYMBOLS = {BAD: "!!", REDUCED: "! ", WELL: "- "}


def format_head(phase: Phase, *, is_first: bool) -> Iterator[str]:
    """Yield the lines above a phase's timeline: its events, the warnings, and who goes on."""
    yield f"{'what if' if is_first else 'then'}: {', '.join(phase.events)}"
    yield ""
    yield from _cautions(phase)
    for sentence in phase.outlook.said:
        yield f"  {sentence}"
    if phase.outlook.race:
        yield f"  {phase.outlook.race}"
    yield ""
    if not phase.moments:
        yield "  nothing happens"


def format_end(answer: Answer) -> Iterator[str]:
    """Yield the lines below all phases."""
    for unread in answer.unread:
        yield f"not understood: {unread}"
    yield f"Pacemaker's scheduler took {answer.scheduler_s:.2f} s, all else {answer.own_s:.2f} s; nothing was changed"


def _cautions(phase: Phase) -> Iterator[str]:
    order = list(SYMBOLS)
    for caution in sorted(phase.cautions, key=lambda each: order.index(each.level)):
        yield f"  {SYMBOLS[caution.level]} {caution.subject}: {caution.said}  [{caution.code}]"
    if phase.cautions:
        yield ""


TIMELINE_COLUMNS = ("seconds", "from - to", "what", "whom", "where", "")


def timeline_row(moment: PlanMoment) -> tuple[str, ...]:
    """Return a moment's cells in TIMELINE_COLUMNS."""
    if moment.begins is None or moment.ends is None:
        return ("never", "", moment.what, moment.subject, moment.node, moment.said)
    span = f"{moment.begins.least_s:.1f} - {moment.ends.most_s:.1f}"
    return (f"{moment.ends.usual_s:.1f}", span, moment.what, moment.subject, moment.node, moment.said)


def format_fates(phase: Phase) -> Iterator[str]:
    """Yield what becomes of each guest and address; those that stay are one line."""
    quiet = [fate.name for fate in phase.fates if fate.how == STAYS]
    for fate in phase.fates:
        if fate.how != STAYS:
            yield f"  {fate.name}: {_format_fate(fate)}"
    if quiet:
        yield f"  {len(quiet)} stay where they are: {', '.join(quiet[:8])}{' ...' if len(quiet) > 8 else ''}"
    yield ""


def _format_fate(fate: Fate) -> str:
    before = " ".join(fate.before) or "nowhere"
    after = " ".join(fate.after) or "nowhere"
    if fate.how in (HELD, TWICE):
        return f"{fate.how}: {fate.said}"
    if fate.how in (STOPS, DOWN):
        ran = f" (it ran on {before})" if fate.before else ""
        return f"{fate.how}{ran}: {fate.said or NOT_STARTED}"
    back = f", after {_format_range(fate.back)}" if fate.back is not None else ""
    answers = f", answers after {_format_range(fate.answers)}" if fate.answers is not None else ""
    limit = f", limit {fate.limit_s:g} s" if fate.limit_s is not None else ""
    where = f"restarts on {after}" if fate.how == STARTS and before == after else f"{fate.how}: {before} -> {after}"
    return f"{where}{back}{answers}{limit}"


def _format_range(when: TimeRange) -> str:
    return f"{format_seconds(when.usual_s)} ({when.least_s:.1f} at best)"
