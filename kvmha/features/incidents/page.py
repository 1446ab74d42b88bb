"""The report of an incident for people: as text for a terminal and a mail, and as a page for a browser."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.cluster.html import charts
from kvmha.cluster.html.rendering import render
from kvmha.features.incidents import analysis
from kvmha.features.incidents.store import Incident
from kvmha.host import dates
from kvmha.policy.recovery.outage_end import START, UNTIL_IT_RUNS
from kvmha.policy.values.formats import format_seconds
from kvmha.remedy import join

UNTIL = "Counted until the service answers, or else the guest agent."
ONLY_UNTIL_RUNS = "Counted until it runs; the time in which a guest boots is not included."

NO_SAVINGS = "Nothing that kvmha knows of."


def format_clock(at: float) -> str:
    """Return a time of this node's day, with tenths of a second."""
    tenths = round(at * 10)
    return f"{dates.format_local(tenths // 10, dates.CLOCK)}.{tenths % 10}"


def format_date(at: float) -> str:
    """Return a date and time of this node, with its time zone."""
    return dates.format_local(at, dates.WITH_ZONE)


def _describe_origin(incident: Incident) -> str:
    cluster = f"Cluster {incident.cluster}, " if incident.cluster else ""
    return f"{cluster}{format_date(incident.at)}. Written by {incident.node} at {format_clock(incident.until)[:-2]}."


def _describe_drill(incident: Incident) -> str:
    return f"This was a drill: {incident.drill}." if incident.drill else ""


def _recovery_row(recovery: Recovery) -> tuple[str, ...]:
    predicted = format_seconds(recovery.expected_s)
    if recovery.is_without_boot and recovery.expected_s is not None:
        predicted += f" {UNTIL_IT_RUNS}"
    times = (analysis.format_outage(recovery), predicted, format_seconds(recovery.limit_s))
    return recovery.name, recovery.node or "nowhere", *times


def _describe_measure(incident: Incident) -> str:
    return UNTIL if any(each.ended_by not in (None, START) for each in incident.recoveries) else ONLY_UNTIL_RUNS


RECOVERY_HEAD = ("", "runs on", "away", "predicted", "limit")


def render_text(incident: Incident) -> str:
    """Return the report as text."""
    return join("\n", _text_lines(incident)) + "\n"


def _text_lines(incident: Incident) -> Iterator[str]:
    yield from filter(None, (incident.title, _describe_drill(incident), _describe_origin(incident)))
    if incident.recoveries:
        yield from ("", "Who was away")
        yield from _align((RECOVERY_HEAD, *map(_recovery_row, incident.recoveries)))
        yield f"  {_describe_measure(incident)}"
    yield from ("", "What happened")
    yield from (f"  {format_clock(moment.at)}  {moment.message}" for moment in incident.moments)
    if incident.recoveries:
        yield from ("", "What would have made it shorter")
        yield from (f"  - {saving}" for saving in incident.savings or (NO_SAVINGS,))
    yield from ("", f"Still unsafe at {format_clock(incident.until)[:-2]}")
    for point in incident.points:
        yield f"  {point.title} ({point.level}): {point.said}"
        yield from ("    " + remedy for remedy in [point.remedy] if remedy)
    if not incident.points:
        yield "  nothing"
    if incident.notes:
        yield from ("", *incident.notes)


def _align(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        yield "  " + "  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip()


def render_html(incident: Incident) -> str:
    """Return the report as one document that needs nothing else."""
    back = list(filter(analysis.is_back, incident.recoveries))
    longest = max(back, key=lambda recovery: recovery.took or 0.0, default=None)
    tiles = [(analysis.format_outage(longest), f"longest outage: {longest.name}")] if longest is not None else []
    return render(
        "incident.html.j2",
        incident=incident,
        origin=_describe_origin(incident),
        drill=_describe_drill(incident),
        figures=[*tiles, (f"{len(back)} of {len(incident.recoveries)}", "are back")],
        are_all_back=len(back) == len(incident.recoveries),
        recovery_chart=charts.lay_out_recoveries(back),
        recovery_head=RECOVERY_HEAD,
        recovery_rows=[_recovery_row(recovery) for recovery in incident.recoveries],
        counted_until=_describe_measure(incident),
        moments=[(format_clock(moment.at), moment.message) for moment in incident.moments],
        phases=charts.lay_out_phases(incident.phases),
        savings=incident.savings or (NO_SAVINGS,),
        until=format_clock(incident.until)[:-2],
    )
