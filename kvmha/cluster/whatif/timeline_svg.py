"""A timeline as an SVG image: a row for each thing that happens, a bar from its usual begin to its usual end."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.errors import cannot_write
from kvmha.tools import xml_text

if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.action_times import PlanMoment
    from kvmha.policy.whatif_answer import Answer, Phase

ROW = 22
LEFT = 260
WIDTH = 620
TOP = 46
COLOURS = {"lost": "#b03030", "fence": "#c06010", "start": "#2f7d32", "stop": "#707070", "move away": "#2060a0"}


def write(host: Host, path: str, answer: Answer) -> None:
    """Write the image of an answer to a file. Raises UserError."""
    try:
        host.write(path, svg(answer))
    except OSError as error:
        raise cannot_write(path, error) from error


def svg(answer: Answer) -> str:
    """Return the image of an answer, its phases below each other."""
    parts = []
    height = 0
    for phase in answer.phases:
        drawn, taken = _phase(phase, height)
        parts.append(drawn)
        height += taken
    width = LEFT + WIDTH + 80
    paper = xml_text.element("rect", width=width, height=height, fill="#ffffff")
    return xml_text.svg(
        paper + "".join(parts),
        width=width,
        height=height,
        viewBox=f"0 0 {width} {height}",
        font_family="sans-serif",
        font_size=13,
    )


def _phase(phase: Phase, top: int) -> tuple[str, int]:
    shown = [moment for moment in phase.moments if moment.begins is not None]
    never = [moment for moment in phase.moments if moment.begins is None]
    end = max((moment.ends.usual_s for moment in shown if moment.ends is not None), default=1.0) or 1.0
    out = [_text(10, top + 22, f"what if: {', '.join(phase.events)}", weight="bold")]
    bottom = top + TOP + ROW * (len(shown) + len(never))
    step = xml_text.time_step(end, 10)
    for number in range(int(end / step) + 1):
        x = LEFT + WIDTH * number * step / end
        out.append(xml_text.element("line", x1=f"{x:.1f}", y1=top + 34, x2=f"{x:.1f}", y2=bottom, stroke="#dddddd"))
        out.append(_text(x - 8, top + 32, f"{number * step:g} s", size=11))
    for place, moment in enumerate((*shown, *never)):
        out.append(_row(moment, top + TOP + ROW * place, end))
    return "".join(out), bottom - top + 24


def _row(moment: PlanMoment, y: int, end: float) -> str:
    where = f" on {moment.node}" if moment.node else ""
    label = _text(10, y + 15, f"{moment.what} {moment.subject}{where}")
    if moment.begins is None or moment.ends is None:
        return label + _text(LEFT, y + 15, "never", colour="#b03030")
    first = moment.begins.usual_s
    last = moment.ends.usual_s
    x = LEFT + WIDTH * first / end
    width = max(WIDTH * (last - first) / end, 3)
    colour = COLOURS.get(moment.what, "#506080")
    bar = xml_text.element("rect", x=f"{x:.1f}", y=y + 4, width=f"{width:.1f}", height=ROW - 8, fill=colour)
    return label + bar + _text(x + width + 4, y + 15, f"{last:.1f}", size=11)


def _text(x: float, y: float, text: str, *, weight: str = "normal", size: int = 13, colour: str = "#202020") -> str:
    return xml_text.element(
        "text", xml_text.escape(text), x=f"{x:.1f}", y=f"{y:.1f}", font_weight=weight, font_size=size, fill=colour
    )
