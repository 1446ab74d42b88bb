"""The geometry of the charts that templates/charts.html.j2 draws. Places and widths are parts of a hundred."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.policy.recovery import failover_timeline as timeline
from kvmha.policy.recovery.failover_timeline import Moment
from kvmha.policy.values.formats import format_exact_seconds, format_seconds
from kvmha.record import Record

COLOURS = {
    timeline.FAULT: "#c0392b",
    timeline.LOST: "#c0392b",
    timeline.DECIDED: "#d35400",
    timeline.FENCING_ASKED: "#d35400",
    timeline.FENCED: "#b7950b",
    timeline.STORAGE_READY: "#7d6608",
    timeline.START_ASKED: "#7d8c2f",
    timeline.PROCESS_UP: "#4a9a4a",
    timeline.DOMAIN_RUNS: "#4a9a4a",
    timeline.AGENT_DONE: "#2e8b57",
    timeline.STARTED: "#2e8b57",
    timeline.GUEST_AGENT: "#2a8f8f",
    timeline.ANSWERS: "#2471a3",
    timeline.NODE_BACK: "#6c7a99",
    timeline.UNDONE: "#6c7a99",
}
OTHER = "#6c7a99"

PHASES = {"detection": "#c0392b", "decision": "#d35400", "fencing": "#b7950b", "start": "#2e8b57", "boot": "#2471a3"}
"""The colours of the parts of a failover."""

IN_TIME = "#2471a3"
LATE = "#c0392b"
EARLIER = "#9fb4c7"

MAX_WIDTH = 92.0
"""Parts of a hundred that the longest time takes; the rest is for the number behind it."""

MAX_GRID_LINES = 6
"""Lines of time that a telephone has room for."""


class Span(Record):
    """A bar that stands for some seconds."""

    x: float
    width: float
    seconds: float
    colour: str
    label: str = ""


class TimelineChart(Record):
    """What happened, a row for each moment."""

    grid: tuple[tuple[float, float], ...]
    """The lines of time: the place of each, and its seconds."""
    rows: tuple[tuple[Moment, Span], ...]


class RecoveryRow(Record):
    """How long a guest or an address was away."""

    name: str
    span: Span
    is_late: bool
    marks: Mapping[str, float]
    """The places of its prediction and its limit, by their class in the style."""


def list_grid_times(end: float, max_lines: int) -> list[float]:
    """Return the seconds at which a time axis of that length has lines, so that there are not too many."""
    steps = (0.5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600)
    step = next((step for step in steps if end / step <= max_lines), 1800)
    return [number * step for number in range(int(end / step) + 1)]


def find_bar_starts(moments: Sequence[Moment]) -> list[float]:
    """Return when what led to each moment began: at the one before it of the same subject, or for what comes of the
    fencing of its node, at that.
    """
    starts: list[float] = []
    last: dict[str, float] = {}
    fenced = next((moment.at for moment in moments if moment.phase == timeline.FENCED), 0.0)
    for moment in moments:
        previous = last.get(moment.subject)
        starts.append(previous if previous is not None else min(fenced, moment.at))
        last[moment.subject] = moment.at
    return starts


def lay_out_timeline(moments: Sequence[Moment]) -> TimelineChart:
    """Return a row for each moment, with a bar since the one before it of the same subject."""
    end = max([1.0, *(moment.at for moment in moments)])
    scale = MAX_WIDTH / end
    rows = []
    for moment, since in zip(moments, find_bar_starts(moments)):
        seconds = moment.at - since
        colour = COLOURS.get(moment.phase, OTHER)
        rows.append((moment, Span(x=scale * since, width=scale * seconds, seconds=seconds, colour=colour)))
    grid = tuple((scale * seconds, seconds) for seconds in list_grid_times(end, MAX_GRID_LINES))
    return TimelineChart(grid=grid, rows=tuple(rows))


def lay_out_phases(times: Mapping[str, float]) -> list[Span]:
    """Return the parts of one bar, in which the time of a failover went."""
    total = sum(times.values()) or 1.0
    spans = []
    x = 0.0
    for name, seconds in times.items():
        width = 100 * seconds / total
        spans.append(Span(x=x, width=width, seconds=seconds, colour=PHASES[name], label=f"{name} {seconds:.2f} s"))
        x += width
    return spans


def lay_out_recoveries(recoveries: Sequence[Recovery]) -> list[RecoveryRow]:
    """Return a row for each guest and address that is back."""
    shown = [recovery for recovery in recoveries if recovery.took is not None]
    times = (time or 0.0 for recovery in shown for time in (recovery.took, recovery.expected_s, recovery.limit_s))
    scale = MAX_WIDTH / max([1.0, *times])
    return [_lay_out_recovery(recovery, scale) for recovery in shown]


def _lay_out_recovery(recovery: Recovery, scale: float) -> RecoveryRow:
    took = recovery.took or 0.0
    is_late = recovery.limit_s is not None and took > recovery.limit_s
    limit = f"limit {format_exact_seconds(recovery.limit_s)}" if recovery.limit_s is not None else ""
    label = ", ".join(filter(None, (format_seconds(took), recovery.prediction, limit)))
    times = {"foretold": recovery.expected_s, "limit": recovery.limit_s}
    return RecoveryRow(
        name=recovery.name,
        span=Span(x=0.0, width=scale * took, seconds=took, colour=LATE if is_late else IN_TIME, label=label),
        is_late=is_late,
        marks={kind: scale * seconds for kind, seconds in times.items() if seconds is not None},
    )


def lay_out_history(times: Sequence[float]) -> list[Span]:
    """Return a column for each recovery time of drills that are alike, the oldest first, this one last."""
    width = min(100 / len(times), 9.0)
    colours = [EARLIER] * (len(times) - 1) + [IN_TIME]
    return [
        Span(x=place * width + 0.4, width=width - 0.8, seconds=seconds, colour=colour)
        for place, (seconds, colour) in enumerate(zip(times, colours))
    ]
