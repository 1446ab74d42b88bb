"""The status as tables for a terminal, as narrow as 80 columns."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from kvmha.cli.output import wrap_line
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, FENCING, GUEST, ClusterSnapshot
from kvmha.policy.protection import GuestProtection, ProtectionStatus
from kvmha.policy.protection.records import Cause
from kvmha.policy.values.formats import format_age, format_first
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL, Problem

STYLES = {WELL: "green", REDUCED: "yellow", BAD: "bold red", UNKNOWN: "yellow"}

GUEST_STYLES = {
    "running": STYLES[WELL],
    **dict.fromkeys(("starting", "booting", "monitoring", "stopping", "stopped", "paused"), ""),
}
"""The states of ordinary work. Where one is a fault, a point says so."""

GAP = 2

MORE = " ..."

MOST_NAMED = 5


def render_status(
    snapshot: ClusterSnapshot, status: ProtectionStatus, *, taken_at: str, width: int, is_verbose: bool = False
) -> Group:
    """Return the status as tables; ``taken_at`` is the time of the snapshot, ``width`` that of the terminal.

    Causes come first. Beside them only ``is_verbose`` shows their symptoms, and what is well.
    """
    head = Text.assemble(
        (snapshot.cluster or "cluster", "bold"), "  ", (status.level, STYLES[status.level]), f"  {taken_at}"
    )
    parts: list[RenderableType] = [head, *(_format_cause(cause, snapshot.at, width) for cause in status.causes)]
    if is_verbose or not status.causes:
        parts += [_points_table(status.points, width), _nodes_table(snapshot), _guests_table(status)]
    else:
        others = [point for point in status.points if _needs_person(point) and not point.is_explained]
        parts += [_points_table(others, width)] if others else []
        parts += [_group_guests(status), Text("kvmha status --verbose shows all")]
    unread = [Text(f"ignored: {problem}", style=STYLES[UNKNOWN]) for problem in snapshot.unread]
    return Group(head, *(each for part in parts[1:] for each in ("", part)), *unread)


def _format_cause(cause: Cause, now: float | None, width: int) -> Text:
    # The time may be by another node's clock.
    age = f", {format_age(now - cause.since)}" if cause.since and now and cause.since <= now else ""
    lines = (*cause.effects, "remedy: " + cause.remedy)
    below = "".join(f"\n{wrap_line('    ' + line, width)}" for line in lines)
    return Text.assemble((wrap_line(cause.said + age, width), "bold"), below)


def _group_guests(status: ProtectionStatus) -> Table:
    """Return a row for the guests of each state and node. Of those that are not in trouble it names a few."""
    names: dict[tuple[str, str], list[str]] = {}
    for guest in sorted(status.guests, key=lambda each: (not _is_trouble(each.shown_state), each.nodes)):
        names.setdefault((guest.shown_state, " ".join(guest.nodes) or "-"), []).append(guest.name)
    table = Table(box=None, padding=(0, GAP, 0, 0), header_style="bold")
    for name in ("state", "on", "guests"):
        table.add_column(name, overflow="fold")
    for (state, nodes), guests in names.items():
        shown = format_first(guests, len(guests) if _is_trouble(state) else MOST_NAMED)
        table.add_row(Text(state, style=GUEST_STYLES.get(state, STYLES[REDUCED])), nodes, Text(shown))
    return table


def _is_trouble(state: str) -> bool:
    """Beside a cause a pause may be its effect."""
    return state not in GUEST_STYLES or state == "paused"


def _points_table(points: Sequence[Problem], width: int) -> Table:
    table = Table(box=None, show_header=False, padding=(0, GAP, 0, 0), pad_edge=False)
    table.add_column(no_wrap=True)
    table.add_column(no_wrap=True)
    table.add_column(overflow="fold")
    width -= max(len(point.title) for point in points) + GAP
    width -= max(len(point.level) for point in points) + GAP
    for point in points:
        table.add_row(point.title, Text(point.level, style=STYLES[point.level]), _format_point(point, width))
    return table


def _needs_person(point: Problem) -> bool:
    return point.level != WELL or point.code == "unfinished"


def _format_point(point: Problem, width: int) -> Text:
    """Return the text of a point; one line unless it needs a person."""
    if _needs_person(point):
        return Text(point.said + "\nremedy: " + point.remedy if point.remedy else point.said)
    text = point.said if len(point.said) <= width else point.summary or point.said
    return Text(textwrap.shorten(text, max(width, len(MORE)), placeholder=MORE))


def _nodes_table(snapshot: ClusterSnapshot) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0), header_style="bold")
    for name in ("node", "state", "runs"):
        table.add_column(name, overflow="fold")
    for node in snapshot.nodes:
        runs = [resource.name for resource in snapshot.on(node.name) if resource.kind in (GUEST, ADDRESS)]
        other_count = sum(resource.kind not in (GUEST, ADDRESS, FENCING) for resource in snapshot.on(node.name))
        suffix = [f"{other_count} more"] if other_count else []
        style = STYLES[BAD] if node.is_unclean else STYLES[REDUCED] if node.states else STYLES[WELL]
        table.add_row(
            node.name, Text(", ".join(node.states) or "online", style=style), Text(", ".join((*runs, *suffix)))
        )
    return table


def _guests_table(status: ProtectionStatus) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0), header_style="bold")
    for name in ("guest", "on", "state", "back after", "limit"):
        table.add_column(name, overflow="fold")
    for guest in status.guests:
        style = GUEST_STYLES.get(guest.shown_state, STYLES[REDUCED])
        limit = f"{guest.limit_s:g} s" if guest.limit_s is not None else "-"
        table.add_row(
            guest.name,
            " ".join(guest.nodes) or "-",
            Text(guest.shown_state, style=style),
            _format_recovery(guest),
            limit,
        )
    return table


def _format_recovery(guest: GuestProtection) -> Text:
    if guest.usual_s is None:
        return Text(guest.said or "-", style=STYLES[REDUCED] if guest.said and guest.nodes else "")
    style = "" if guest.is_within is None else STYLES[WELL] if guest.is_within else STYLES[BAD]
    return Text(f"{guest.usual_s:.1f} s {guest.said}", style=style)
