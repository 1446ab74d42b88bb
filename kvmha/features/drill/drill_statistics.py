"""Compare a drill with earlier ones, and summarize many drills."""

from __future__ import annotations

import statistics
from collections.abc import Sequence

from kvmha.cluster.downtime.drill_records import BROKEN, PASSED, Outcome
from kvmha.policy.recovery.failover_timeline import ANSWERS, FENCED, FENCING_ASKED, LOST, STARTED
from kvmha.record import Record

COMPARED_DRILLS = 10
"""With how many earlier drills one is compared."""

MIN_RATIO = 1.5
"""From which ratio on a difference is told: runs of one and the same cluster differ by less (docs/recovery-time.md)."""


MIN_PHASE_DIFFERENCE_S = 0.2
"""The least difference of a phase that explains anything."""


class Statistics(Record):
    """A summary of many drills."""

    runs: int
    passed: int
    broken: int
    mean_recovery_s: float | None
    """Mean time to recovery, over all guests and addresses that were away."""
    failures_per_minute: float | None
    """How many times a guest or an address was away in a minute of drills."""
    trend: float | None
    """The mean recovery of the later half by that of the earlier one."""
    failures_trend: float | None = None
    """The failures per minute of the later half by those of the earlier one."""


def phase_times(outcome: Outcome) -> dict[str, float]:
    """Return what each phase of a failover took by itself, in seconds."""
    first = {
        phase: min((m.at for m in outcome.moments if m.phase == phase), default=None)
        for phase in (LOST, FENCING_ASKED, FENCED)
    }
    started, answers = (
        max((m.at for m in outcome.moments if m.phase == phase), default=None) for phase in (STARTED, ANSWERS)
    )
    points = [
        ("detection", 0.0, first[LOST]),
        ("decision", first[LOST], first[FENCING_ASKED]),
        ("fencing", first[FENCING_ASKED], first[FENCED]),
        ("start", first[FENCED], started),
        ("boot", started, answers),
    ]
    return {
        name: round(end - start, 3)
        for name, start, end in points
        if start is not None and end is not None and end >= start
    }


def find_comparable(outcome: Outcome, others: Sequence[Outcome]) -> list[Outcome]:
    """Return the last drills of the same kind that passed before this one, and were measured like it: clients wait for
    the boot of a guest too, of which the cluster knows nothing.
    """
    comparable = [
        other
        for other in others
        if other.order.drill == outcome.order.drill
        and other.result == PASSED
        and other.recovery_s is not None
        and _has_client_answers(other) == _has_client_answers(outcome)
        and other.id < outcome.id
    ]
    return comparable[-COMPARED_DRILLS:]


def _has_client_answers(outcome: Outcome) -> bool:
    """Tell whether clients measured the recovery."""
    return any(recovery.answers is not None for recovery in outcome.recoveries)


def describe_comparison(outcome: Outcome, others: Sequence[Outcome]) -> str:
    """Return how a drill's recovery compares with the median of those before it, and which phase differs most."""
    before = find_comparable(outcome, others)
    recovery_s = outcome.recovery_s
    if recovery_s is None or not before:
        return ""
    usual = statistics.median(other.recovery_s for other in before if other.recovery_s is not None)
    if usual <= 0:
        return ""
    ratio = recovery_s / usual
    count = f"the median of the last {len(before)}" if len(before) > 1 else "the one before"
    if 1 / MIN_RATIO < ratio < MIN_RATIO:
        return f"about as fast as {count} ({recovery_s:.1f} s, {usual:.1f} s)"
    ratio_text = f"{ratio:.1f} times slower" if ratio > 1 else f"{1 / ratio:.1f} times faster"
    own = phase_times(outcome)
    phase_times_before = [phase_times(other) for other in before]
    changes = []
    for name, seconds in own.items():
        earlier = [times[name] for times in phase_times_before if name in times]
        if earlier:
            changes.append((seconds - statistics.median(earlier), name, seconds, statistics.median(earlier)))
    difference = max(changes, default=None) if ratio > 1 else min(changes, default=None)
    reason = ""
    if difference is not None and abs(difference[0]) >= MIN_PHASE_DIFFERENCE_S:
        reason = f": {difference[1]} took {difference[2]:.1f} s instead of {difference[3]:.1f}"
    return f"{ratio_text} than {count}{reason}"


def compute_statistics(outcomes: Sequence[Outcome]) -> Statistics:
    """Return the summary of drills, which come the oldest first."""
    times = [
        [
            recovery.took
            for recovery in outcome.recoveries
            if recovery.took is not None and _had_outage(recovery.took, recovery.gap_s)
        ]
        for outcome in outcomes
    ]
    half = len(times) // 2
    parts = [
        ([s for seconds_of_run in times[first:last] for s in seconds_of_run], _minutes(outcomes[first:last]))
        for first, last in ((0, len(times)), (0, half), (half, len(times)))
    ]
    rates = [len(recoveries_s) / minutes if minutes else None for recoveries_s, minutes in parts]
    means = [statistics.fmean(recoveries_s) if recoveries_s else None for recoveries_s, _ in parts]
    return Statistics(
        runs=len(outcomes),
        passed=sum(outcome.result == PASSED for outcome in outcomes),
        broken=sum(outcome.result == BROKEN for outcome in outcomes),
        mean_recovery_s=_round(means[0]),
        failures_per_minute=_round(rates[0], 3),
        trend=_ratio(means[2], means[1]),
        failures_trend=_ratio(rates[2], rates[1]),
    )


def _minutes(outcomes: Sequence[Outcome]) -> float:
    return sum(outcome.took_s for outcome in outcomes) / 60


def _round(value: float | None, digits: int = 2) -> float | None:
    return None if value is None else round(value, digits)


def _ratio(later: float | None, earlier: float | None) -> float | None:
    return round(later / earlier, 2) if later is not None and earlier else None


def _had_outage(took: float, gap: float | None) -> bool:
    return took > 0 and (gap is None or gap > 1.0)
