"""The report of an incident for people: as text for a terminal and a mail, and as a page for a browser."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from kvmha.cluster.html import charts, html_page
from kvmha.cluster.html.html_page import BADGES, make_details, make_paragraph, make_points, make_table, make_tiles
from kvmha.policy.formats import format_seconds
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from kvmha.cluster.downtime.drill_records import Recovery
    from kvmha.features.incidents.store import Incident

UNTIL = "Counted until it runs; the time in which a guest boots is not included."

NO_SAVINGS = "Nothing that kvmha knows of."


def format_clock(at: float) -> str:
    """Return a time of this node's day, with tenths of a second."""
    tenths = round(at * 10)
    return f"{time.strftime('%H:%M:%S', time.localtime(tenths // 10))}.{tenths % 10}"


def format_date(at: float) -> str:
    """Return a date and time of this node, with its time zone."""
    return time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(at))


def _describe_origin(incident: Incident) -> str:
    cluster = f"Cluster {incident.cluster}, " if incident.cluster else ""
    return f"{cluster}{format_date(incident.at)}. Written by {incident.node} at {format_clock(incident.until)[:-2]}."


def _describe_drill(incident: Incident) -> str:
    return f"This was a drill: {incident.drill}." if incident.drill else ""


def _recovery_row(recovery: Recovery) -> tuple[str, ...]:
    took = "still away" if recovery.started is None else format_seconds(recovery.started)
    times = (took, format_seconds(recovery.expected_s), format_seconds(recovery.limit_s))
    return recovery.name, recovery.node or "nowhere", *times


RECOVERY_HEAD = ("", "runs on", "away", "predicted", "limit")


def render_text(incident: Incident) -> str:
    """Return the report as text."""
    return "\n".join(_text_lines(incident)) + "\n"


def _text_lines(incident: Incident) -> Iterator[str]:
    yield from filter(None, (incident.title, _describe_drill(incident), _describe_origin(incident)))
    if incident.recoveries:
        yield from ("", "Who was away")
        yield from _align((RECOVERY_HEAD, *map(_recovery_row, incident.recoveries)))
        yield f"  {UNTIL}"
    yield from ("", "What happened")
    yield from (f"  {format_clock(moment.at)}  {moment.message}" for moment in incident.moments)
    if incident.recoveries:
        yield from ("", "What would have made it shorter")
        yield from (f"  - {saving}" for saving in incident.savings or (NO_SAVINGS,))
    yield from ("", f"Still unsafe at {format_clock(incident.until)[:-2]}")
    for point in incident.points:
        yield f"  {point.title} ({point.level}): {point.said}"
        yield from (f"    {remedy}" for remedy in [point.remedy] if remedy)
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
    level = f' <span class="badge {BADGES.get(incident.level, "fair")}">cluster: {escape(incident.level)}</span>'
    savings = "".join(f"<li>{escape(saving)}</li>\n" for saving in incident.savings or (NO_SAVINGS,))
    phases = charts.draw_phases(incident.phases) if incident.phases else ""
    moments = [(format_clock(moment.at), moment.message) for moment in incident.moments]
    body = f"""\
{make_paragraph(_describe_origin(incident), "dim")}<h1>{escape(incident.title)}{level if incident.level else ""}</h1>
{make_paragraph(_describe_drill(incident))}{_recoveries(incident)}<h2>What happened</h2>
{make_table(("time", "event"), moments, 0)}\
{f"<h2>What would have made it shorter</h2>{phases}<ul>{savings}</ul>" if incident.recoveries else ""}
<h2>Still unsafe at {format_clock(incident.until)[:-2]}</h2>
{make_points(incident.points) if incident.points else make_paragraph("Nothing.")}\
{"".join(make_paragraph(note, "dim") for note in incident.notes)}"""
    return html_page.make_page(incident.title, body)


def _recoveries(incident: Incident) -> str:
    """Return who was away: the longest outage, a chart, and the figures."""
    if not incident.recoveries:
        return ""
    back = [recovery for recovery in incident.recoveries if recovery.started is not None]
    longest = max(back, key=lambda recovery: recovery.started or 0.0, default=None)
    tiles = [(format_seconds(longest.started), f"longest outage: {longest.name}")] if longest is not None else []
    tiles.append((f"{len(back)} of {len(incident.recoveries)}", "are back"))
    table = make_table(RECOVERY_HEAD, list(map(_recovery_row, incident.recoveries)), 3)
    chart = charts.draw_recoveries(incident.recoveries)
    details = make_details("All figures", table, is_open=len(back) < len(incident.recoveries))
    return f"{make_tiles(tiles)}<h2>Who was away</h2>\n{chart}{details}{make_paragraph(UNTIL, 'dim')}"
