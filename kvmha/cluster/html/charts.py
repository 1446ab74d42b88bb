"""Charts for reports, as SVG that is as wide as its page.

Widths are parts of a hundred and letters have the size of the page's, so that a chart can be read on a telephone as
on a desk: only what lies between two moments grows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy import failover_timeline as timeline
from kvmha.tools.xml_text import element, escape, svg, time_step

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from kvmha.cluster.downtime.drill_records import Recovery
    from kvmha.policy.failover_timeline import Moment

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

ROW = 34
HEAD = 22
MAX_WIDTH = 92.0
"""Parts of a hundred that the longest time takes; the rest is for the number behind it."""

MAX_GRID_LINES = 6
"""Lines of time that a telephone has room for."""


def phase_colour(phase: str) -> str:
    """Return the colour of a phase."""
    return COLOURS.get(phase, OTHER)


def shorten(name: str, max_length: int = 15) -> str:
    """Return a name as a telephone has room for it; the tables below have all of it."""
    return name if len(name) <= max_length else f"{name[: max_length - 1]}\u2026"


def _svg(height: float, label: str, parts: Sequence[str]) -> str:
    return svg("".join(parts), width="100%", height=f"{height:g}", role="img", aria_label=label)


def _text(x: float, y: float, text: str, *, anchor: str = "start", kind: str = "") -> str:
    style = {"class_": kind} if kind else {}
    return element("text", escape(text), x=f"{x:.2f}%", y=f"{y:g}", text_anchor=anchor, **style)


def _bar(x: float, y: float, width: float, height: float, fill: str) -> str:
    width = max(width, 0.4)
    return element("rect", x=f"{x:.2f}%", y=f"{y:g}", width=f"{width:.2f}%", height=f"{height:g}", rx=3, fill=fill)


def _line(x: float, top: float, bottom: float, kind: str) -> str:
    return element("line", x1=f"{x:.2f}%", y1=f"{top:g}", x2=f"{x:.2f}%", y2=f"{bottom:g}", class_=kind)


def _scale(end: float, height: float) -> list[str]:
    """Return the lines of time, with their seconds on top."""
    step = time_step(end, MAX_GRID_LINES)
    parts = []
    for number in range(int(end / step) + 1):
        x = MAX_WIDTH * number * step / end
        anchor = "start" if number == 0 else "middle"
        parts.append(_line(x, 18, height, "grid"))
        parts.append(_text(x, 12, f"{number * step:g} s", anchor=anchor, kind="dim"))
    return parts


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


def draw_timeline(moments: Sequence[Moment]) -> str:
    """Return what happened, a row for each moment, with a bar since the one before it of the same subject."""
    end = max(*(moment.at for moment in moments), 1.0) if len(moments) > 1 else 1.0
    height = HEAD + ROW * len(moments) + 4
    parts = _scale(end, height)
    for place, (moment, since) in enumerate(zip(moments, find_bar_starts(moments))):
        y = HEAD + ROW * place
        x = MAX_WIDTH * moment.at / end
        first = MAX_WIDTH * since / end
        where = f" on {shorten(moment.node, 9)}" if moment.node else ""
        fill = phase_colour(moment.phase)
        label = (
            f'<tspan class="dim">{moment.at:.2f} s</tspan> '
            f'<tspan class="who">{escape(shorten(moment.subject))}</tspan> {escape(moment.phase + where)}'
        )
        parts.append(element("text", label, x=0, y=y + 13))
        parts.append(_bar(first, y + 19, x - first, 6, fill))
        parts.append(element("circle", cx=f"{x:.2f}%", cy=y + 22, r=5.5, fill=fill))
    return _svg(height, "timeline", parts)


def draw_phases(times: Mapping[str, float]) -> str:
    """Return where the time of a failover went, as one bar and a key to it."""
    end = sum(times.values()) or 1.0
    parts = []
    x = 0.0
    for name, seconds in times.items():
        width = 100 * seconds / end
        parts.append(f'<rect x="{x:.2f}%" y="0" width="{max(width, 0.5):.2f}%" height="26" fill="{PHASES[name]}"/>')
        if width >= 16:
            parts.append(_text(x + width / 2, 18, f"{seconds:.1f} s", anchor="middle", kind="on"))
        x += width
    label = ", ".join(f"{name} {seconds:.2f} s" for name, seconds in times.items())
    keys = "".join(
        f'<span class="key"><i style="background:{PHASES[name]}"></i>{name} {seconds:.2f} s</span>'
        for name, seconds in times.items()
    )
    return f'{_svg(26, label, parts)}<p class="keys">{keys}</p>\n'


def draw_recoveries(recoveries: Sequence[Recovery]) -> str:
    """Return how long each guest and address was away, beside its prediction and its limit."""
    shown = [recovery for recovery in recoveries if recovery.took is not None]
    values = [
        value
        for recovery in shown
        for value in (recovery.took, recovery.expected_s, recovery.limit_s)
        if value is not None
    ]
    if not values:
        return ""
    end = max(*values, 1.0) if len(values) > 1 else max(values[0], 1.0)
    parts = []
    for place, recovery in enumerate(shown):
        y = 44 * place
        took = recovery.took or 0.0
        is_late = recovery.limit_s is not None and took > recovery.limit_s
        label_parts = [f"{shorten(recovery.name, 13)}: {took:.1f} s"]
        label_parts += [recovery.prediction] if recovery.prediction else []
        label_parts += [f"limit {recovery.limit_s:g} s"] if recovery.limit_s is not None else []
        parts.append(_text(0, y + 14, ", ".join(label_parts), kind="late" if is_late else ""))
        parts.append(_bar(0, y + 20, MAX_WIDTH * took / end, 14, "#c0392b" if is_late else "#2471a3"))
        for value, kind in ((recovery.expected_s, "foretold"), (recovery.limit_s, "limit")):
            if value is not None:
                x = MAX_WIDTH * value / end
                parts.append(_line(x, y + 17, y + 37, kind))
    return _svg(44 * len(shown), "recovery of each guest and address", parts)


def draw_history(times: Sequence[float]) -> str:
    """Return the recovery times of drills that are alike, the oldest first, this one last."""
    longest = max(*times, 0.1) if len(times) > 1 else max(times[0], 0.1)
    width = min(100 / len(times), 9.0)
    parts = []
    for place, seconds in enumerate(times):
        height = 56 * seconds / longest
        fill = "#2471a3" if place == len(times) - 1 else "#9fb4c7"
        parts.append(_bar(place * width + 0.4, 74 - height, width - 0.8, height, fill))
        parts.append(_text(place * width + width / 2, 70 - height, f"{seconds:.1f}", anchor="middle", kind="dim"))
    return _svg(78, "the last drills that are alike", parts)
