"""A drill's report as one page of HTML that needs nothing else, and as JUnit XML."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING

from kvmha.cluster.downtime.drill_records import ABORTED, ERROR, PASSED
from kvmha.cluster.html import charts, html_page
from kvmha.cluster.html.html_page import make_details, make_paragraph, make_table
from kvmha.features.drill import catalogue, drill_statistics
from kvmha.policy import failover_timeline
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.cluster.downtime.drill_records import Outcome


def render_html(outcome: Outcome, earlier: Sequence[Outcome], journals: str = "") -> str:
    """Return the page; ``earlier`` are the drills that it is compared with, ``journals`` those of the nodes."""
    order = outcome.order
    title = f"Drill {order.drill} of {order.guest or order.node}"
    badge = "good" if outcome.result == PASSED else "bad"
    body = f"""\
<p class="dim">{escape(_header(outcome))}</p>
<h1>{escape(title)} <span class="badge {badge}">{outcome.result}</span></h1>
{make_paragraph(outcome.message, "ill" if outcome.result != PASSED else "")}{_tiles(outcome)}
{_breaches(outcome)}{_recoveries(outcome)}{_phases(outcome)}{_timeline(outcome)}{_history(outcome, earlier)}
<h2>Fault</h2><p>{escape(_describe_fault(outcome))}</p>
{_expected(outcome)}{_gates(outcome)}<h2>Observation</h2><p>{escape(_describe_observation(outcome))}</p>
{make_details("Log", f"<pre>{escape(chr(10).join(outcome.log))}</pre>")}\
{make_details("Journals of the nodes", f"<pre>{escape(journals)}</pre>") if journals else ""}"""
    return html_page.make_page(title, body)


def _tiles(outcome: Outcome) -> str:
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
    return html_page.make_tiles(tiles)


def _header(outcome: Outcome) -> str:
    when = datetime.datetime.fromtimestamp(outcome.begun_at, datetime.timezone.utc)
    cluster = f"cluster {outcome.cluster}, " if outcome.cluster else ""
    return f"{cluster}{when:%Y-%m-%d %H:%M:%S} UTC, {outcome.took_s:.0f} s, kvmha {outcome.version}, {outcome.id}"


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


def _recoveries(outcome: Outcome) -> str:
    if not outcome.recoveries:
        return ""
    head = (
        "",
        "on",
        "storage ready",
        "start asked",
        "process up",
        "started",
        "guest agent",
        "answers",
        "client waited",
        "predicted",
        "limit",
    )
    rows = [
        (
            recovery.name,
            recovery.node,
            *map(
                _format_cell,
                (
                    recovery.storage_ready,
                    recovery.start_asked,
                    recovery.process_up,
                    recovery.started,
                    recovery.guest_agent,
                    recovery.answers,
                    recovery.gap_s,
                    recovery.expected_s,
                    recovery.limit_s,
                ),
            ),
        )
        for recovery in outcome.recoveries
    ]
    late = [recovery.name for recovery in outcome.recoveries if recovery.is_late]
    late_html = f'<p class="ill">Over their limit: {escape(", ".join(late))}</p>' if late else ""
    key = '<p class="dim">Dashed line: predicted. Solid line: limit.</p>'
    chart = charts.draw_recoveries(outcome.recoveries)
    figures = make_details("All times, in seconds from the fault", make_table(head, rows, 9))
    return f"<h2>Outages</h2>\n{late_html}{chart}{key if chart else ''}{figures}"


def _phases(outcome: Outcome) -> str:
    times = drill_statistics.phase_times(outcome)
    return f"<h2>Time per phase</h2>{charts.draw_phases(times)}" if times else ""


def _timeline(outcome: Outcome) -> str:
    if not outcome.moments:
        return ""
    phases = dict.fromkeys(moment.phase for moment in outcome.moments)
    rows = [(phase, failover_timeline.SOURCES.get(phase, "")) for phase in phases]
    sources = make_details("Sources", make_table(("phase", "source"), rows, 0))
    every = [(moment.phase, moment.subject, moment.node, _format_cell(moment.at)) for moment in outcome.moments]
    table = make_details("Timeline as a table", make_table(("phase", "of", "on", "s"), every, 1))
    return f"<h2>Timeline</h2>\n{charts.draw_timeline(outcome.moments)}{table}{sources}"


def _history(outcome: Outcome, before: Sequence[Outcome]) -> str:
    comparison = drill_statistics.describe_comparison(outcome, before)
    alike = [
        other.recovery_s for other in drill_statistics.find_comparable(outcome, before) if other.recovery_s is not None
    ]
    if not comparison or outcome.recovery_s is None or not alike:
        return ""
    chart = charts.draw_history((*alike, outcome.recovery_s))
    return f"<h2>Comparison with earlier drills</h2>\n{make_paragraph(comparison)}{chart}"


def _breaches(outcome: Outcome) -> str:
    if not outcome.breaches:
        return ""
    rows = [(breach.rule, breach.subject, breach.message) for breach in outcome.breaches]
    return f'<h2 class="ill">Broken invariants</h2>\n{make_table(("rule", "of", "what was seen"), rows, 0)}'


def _expected(outcome: Outcome) -> str:
    prediction = outcome.expected
    if not prediction.fates and not prediction.messages:
        return ""
    rows = [
        (fate.name, fate.how, " ".join(fate.nodes) or "nowhere", _format_cell(fate.back_s)) for fate in prediction.fates
    ]
    # After the first sentence each begins with the name of what it is about, and a name is written as it is.
    first = [f"{text[:1].upper()}{text[1:]}" for text in prediction.messages[:1]]
    paragraphs = "".join(f"<p>{escape(text)}.</p>" for text in (*first, *prediction.messages[1:]))
    table = make_table(("", "expected", "on", "back after, s"), rows, 1) if rows else ""
    return f"<h2>Prediction</h2>\n{paragraphs}{table}"


def _gates(outcome: Outcome) -> str:
    rows = [(name, "open" if is_open else "closed", detail) for name, is_open, detail in outcome.gates]
    closed = [name for name, is_open, _ in outcome.gates if not is_open]
    title = f"Gates: {', '.join(closed)} closed, skipped by --override" if closed else "Gates: all open"
    return make_details(title, make_table(("gate", "", ""), rows, 0), is_open=bool(closed)) if rows else ""


def render_junit(outcome: Outcome) -> str:
    """Return the drill as JUnit XML: a case for its course, one for its invariants, one for each promised limit."""
    order = outcome.order
    name = f"{order.drill} {order.guest or order.node}"
    cases = [
        _case(
            name,
            "course",
            outcome.message if outcome.result not in (PASSED, "broken") else "",
            outcome.took_s,
            is_error=outcome.result in (ABORTED, ERROR),
        )
    ]
    cases.append(_case(name, "invariants", "; ".join(breach.message for breach in outcome.breaches), 0.0))
    for recovery in outcome.recoveries:
        if recovery.limit_s is not None and recovery.took is not None:
            message = f"back after {recovery.took:.1f} s (limit: {recovery.limit_s:g} s)" if recovery.is_late else ""
            cases.append(_case(name, f"recovery of {recovery.name}", message, recovery.took))
    failures = sum("<failure" in case for case in cases)
    errors = sum("<error" in case for case in cases)
    return (
        f'<?xml version="1.0" encoding="UTF-8"?>\n<testsuite name="kvmha drill" tests="{len(cases)}" '
        f'failures="{failures}" errors="{errors}" time="{outcome.took_s:.1f}">\n{"".join(cases)}</testsuite>\n'
    )


def _case(of: str, name: str, message: str, seconds: float, *, is_error: bool = False) -> str:
    head = f'  <testcase classname="{escape(of)}" name="{escape(name)}" time="{seconds:.2f}"'
    if not message:
        return f"{head}/>\n"
    element = "error" if is_error else "failure"
    return f'{head}><{element} message="{escape(message)}"/></testcase>\n'
