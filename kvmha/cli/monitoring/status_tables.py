"""The status as tables for a terminal, as narrow as 80 columns."""

from __future__ import annotations

import textwrap

from rich.console import Group
from rich.table import Table
from rich.text import Text

from kvmha.policy.cluster.cluster_snapshot import ADDRESS, FENCING, GUEST, ClusterSnapshot
from kvmha.policy.protection import BAD, REDUCED, UNKNOWN, WELL, GuestProtection, ProtectionPoint, ProtectionStatus

STYLES = {WELL: "green", REDUCED: "yellow", BAD: "bold red", UNKNOWN: "yellow"}

GUEST_STYLES = {"running": STYLES[WELL], "starting": "", "monitoring": "", "stopping": "", "stopped": "", "paused": ""}
"""The states of ordinary work. Where one is a fault, a point says so."""

GAP = 2

MORE = " ..."


def render_status(snapshot: ClusterSnapshot, status: ProtectionStatus, *, taken_at: str, width: int) -> Group:
    """Return the status as tables; ``taken_at`` is the time of the snapshot, ``width`` that of the terminal."""
    head = Text.assemble(
        (snapshot.cluster or "cluster", "bold"), "  ", (status.level, STYLES[status.level]), f"  {taken_at}"
    )
    unread = [Text(f"ignored: {problem}", style=STYLES[UNKNOWN]) for problem in snapshot.unread]
    return Group(head, "", _points_table(status, width), "", _nodes_table(snapshot), "", _guests_table(status), *unread)


def _points_table(status: ProtectionStatus, width: int) -> Table:
    table = Table(box=None, show_header=False, padding=(0, GAP, 0, 0), pad_edge=False)
    table.add_column(no_wrap=True)
    table.add_column(no_wrap=True)
    table.add_column(overflow="fold")
    width -= max(len(point.title) for point in status.points) + GAP
    width -= max(len(point.level) for point in status.points) + GAP
    for point in status.points:
        table.add_row(point.title, Text(point.level, style=STYLES[point.level]), _format_point(point, width))
    return table


def _format_point(point: ProtectionPoint, width: int) -> Text:
    """Return the text of a point. One that is well takes one line, but unfinished work needs a person all the same."""
    if point.level != WELL or point.name == "unfinished":
        return Text(f"{point.said}\nremedy: {point.remedy}" if point.remedy else point.said)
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
