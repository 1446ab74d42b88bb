"""A drill's report as one page of HTML that needs nothing else, and as JUnit XML."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.downtime.drill_records import ABORTED, ERROR, PASSED, Outcome, Recovery
from kvmha.cluster.html import charts
from kvmha.cluster.html.charts import Span
from kvmha.cluster.html.rendering import render
from kvmha.features.drill import catalogue, drill_statistics
from kvmha.policy.recovery import failover_timeline
from kvmha.record import Record


class JunitCase(Record):
    """What a CI system shows as one test."""

    name: str
    seconds: float = 0.0
    message: str = ""
    """Why it has not passed."""
    is_error: bool = False
    """The drill itself went wrong, not the cluster."""


def render_html(outcome: Outcome, earlier: Sequence[Outcome], journals: str = "") -> str:
    """Return the page; ``earlier`` are the drills that it is compared with, ``journals`` those of the nodes."""
    fates = outcome.expected.fates
    phases = dict.fromkeys(moment.phase for moment in outcome.moments)
    return render(
        "drill.html.j2",
        outcome=outcome,
        has_passed=outcome.result == PASSED,
        figures=_tiles(outcome),
        breaches=[(breach.code, breach.subject, breach.said) for breach in outcome.breaches],
        late=[recovery.name for recovery in outcome.recoveries if recovery.is_late],
        recovery_chart=charts.lay_out_recoveries(outcome.recoveries),
        recovery_rows=[_recovery_row(recovery) for recovery in outcome.recoveries],
        phases=charts.lay_out_phases(drill_statistics.phase_times(outcome)),
        timeline=charts.lay_out_timeline(outcome.moments),
        moments=[(moment.phase, moment.subject, moment.node, _format_cell(moment.at)) for moment in outcome.moments],
        sources=[(phase, failover_timeline.SOURCES.get(phase, "")) for phase in phases],
        comparison=drill_statistics.describe_comparison(outcome, earlier),
        history=_lay_out_history(outcome, earlier),
        fault=_describe_fault(outcome),
        fates=[(fate.name, fate.how, " ".join(fate.nodes) or "nowhere", _format_cell(fate.back_s)) for fate in fates],
        gates=[(name, "open" if is_open else "closed", detail) for name, is_open, detail in outcome.gates],
        closed_gates=[name for name, is_open, _ in outcome.gates if not is_open],
        observation=_describe_observation(outcome),
        journals=journals,
    )


def _tiles(outcome: Outcome) -> list[tuple[str, str]]:
    measured = [recovery for recovery in outcome.recoveries if recovery.took is not None]
    longest = max(measured, key=lambda recovery: recovery.took or 0.0, default=None)
    tiles = [
        (f"{longest.took:.1f} s", f"longest outage: {longest.name}")
        if longest is not None and longest.took is not None
        else ("none", "no outage"),
        (f"{outcome.took_s:.0f} s", "from start to end"),
        (
            str(len(outcome.breaches)) if outcome.breaches else "all held",
            "invariants" + (" broken" if outcome.breaches else ""),
        ),
    ]
    tiles += [
        (f"{len(result.lost)} of {result.acknowledged}", f"acknowledged writes lost: {result.name}")
        for result in outcome.written
    ]
    return tiles


def _describe_fault(outcome: Outcome) -> str:
    drill = catalogue.find_drill(outcome.order.drill)
    hold = f" It lasted {outcome.order.hold_s:g} s at most." if outcome.order.hold_s else ""
    link = f" Link {outcome.order.link}." if outcome.order.link else ""
    # The name of a daemon is written as it is.
    is_name = drill.name.startswith(drill.message.split()[0].rstrip(","))
    description = drill.message if is_name else f"{drill.message[0].upper()}{drill.message[1:]}"
    return f"{description}.{link}{hold} Reverted: {drill.undone}."


def _describe_observation(outcome: Outcome) -> str:
    clocks = ", ".join(f"{node} {value * 1000:+.0f} ms" for node, value in sorted(outcome.offsets.items()))
    stalled = f" The drill's own node stalled for {outcome.stalled_s:.1f} s, which does not count as an outage."
    return (
        f"The processes and addresses of all nodes were checked {outcome.looks} times, never more than "
        f"{outcome.longest_pause_s:.2f} s apart on a node that was up. Clock offsets from the drill's node: {clocks}."
        f"{stalled if outcome.stalled_s else ''}"
    )


def _format_cell(value: float | None) -> str:
    return "-" if value is None else f"{value:.2f}"


def _recovery_row(recovery: Recovery) -> tuple[str, ...]:
    times = (
        recovery.storage_ready,
        recovery.start_asked,
        recovery.process_up,
        recovery.started,
        recovery.guest_agent,
        recovery.answers,
        recovery.gap_s,
        recovery.expected_s,
        recovery.limit_s,
    )
    return recovery.name, recovery.node, *map(_format_cell, times)


def _lay_out_history(outcome: Outcome, earlier: Sequence[Outcome]) -> list[Span]:
    alike = drill_statistics.find_comparable(outcome, earlier)
    times = [other.recovery_s for other in alike if other.recovery_s is not None]
    return charts.lay_out_history((*times, outcome.recovery_s)) if times and outcome.recovery_s is not None else []


def render_junit(outcome: Outcome) -> str:
    """Return the drill as JUnit XML: a case for its course, one for its invariants, one for each promised limit."""
    course = JunitCase(
        name="course",
        seconds=outcome.took_s,
        message=outcome.message if outcome.result not in (PASSED, "broken") else "",
        is_error=outcome.result in (ABORTED, ERROR),
    )
    cases = [course, JunitCase(name="invariants", message="; ".join(breach.said for breach in outcome.breaches))]
    for recovery in outcome.recoveries:
        if recovery.limit_s is not None and recovery.took is not None:
            message = f"back after {recovery.took:.1f} s (limit: {recovery.limit_s:g} s)" if recovery.is_late else ""
            cases.append(JunitCase(name=f"recovery of {recovery.name}", seconds=recovery.took, message=message))
    return render("junit.xml.j2", outcome=outcome, cases=cases)
