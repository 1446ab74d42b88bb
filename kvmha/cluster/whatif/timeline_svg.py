"""A timeline as an SVG image: a row for each thing that happens, a bar from its usual begin to its usual end."""

from __future__ import annotations

from kvmha.cluster.html import charts, report_file
from kvmha.cluster.html.rendering import render
from kvmha.host import Host
from kvmha.policy.cluster.action_times import PlanMoment
from kvmha.policy.recovery.whatif_answer import Answer, Phase
from kvmha.record import Record

MAX_GRID_LINES = 10
COLOURS = {"lost": "#b03030", "fence": "#c06010", "start": "#2f7d32", "stop": "#707070", "move away": "#2060a0"}


class PhaseChart(Record):
    """What follows some events."""

    events: tuple[str, ...]
    moments: tuple[PlanMoment, ...]
    """What never happens is last."""
    end_s: float
    grid_s: tuple[float, ...]


def write(host: Host, path: str, answer: Answer) -> None:
    """Write the image of an answer to a file. Raises UserError."""
    report_file.write_report(host, path, svg(answer))


def svg(answer: Answer) -> str:
    """Return the image of an answer, its phases below each other."""
    return render("whatif.svg.j2", phases=[_lay_out_phase(phase) for phase in answer.phases], colours=COLOURS)


def _lay_out_phase(phase: Phase) -> PhaseChart:
    shown = [moment for moment in phase.moments if moment.begins is not None]
    never = [moment for moment in phase.moments if moment.begins is None]
    end = max((moment.ends.usual_s for moment in shown if moment.ends is not None), default=1.0) or 1.0
    grid = tuple(charts.list_grid_times(end, MAX_GRID_LINES))
    return PhaseChart(events=phase.events, moments=(*shown, *never), end_s=end, grid_s=grid)
