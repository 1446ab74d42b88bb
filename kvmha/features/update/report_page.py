"""The report of an update as one page of HTML."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING

from kvmha.cluster.html import html_page
from kvmha.policy import update_run
from kvmha.policy.formats import format_duration
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from kvmha.policy.update_run import NodeUpdate, UpdateRun


def render_html(run: UpdateRun, now: float) -> str:
    """Return the page."""
    begun = datetime.datetime.fromtimestamp(run.began_at, datetime.timezone.utc)
    badge = "good" if run.state == update_run.FINISHED else "fair" if run.state == update_run.RUNNING else "bad"
    body = f"""\
<p class="dim">{begun:%Y-%m-%d %H:%M:%S} UTC, run from {escape(run.runner)}</p>
<h1>Update of the nodes <span class="badge {badge}">{escape(run.state)}</span></h1>
{html_page.make_paragraph(run.said, "ill")}{html_page.make_tiles(_tiles(run, now))}
{html_page.make_table(("node", "", "longest pause"), [_row(node, now) for node in run.nodes], 1)}
{_remarks(run)}{"".join(_packages(node) for node in run.nodes if node.updates)}"""
    return html_page.make_page("Update of the nodes", body)


def _remarks(run: UpdateRun) -> str:
    """Return what was left out, and in what the nodes differ."""
    nodes = (node for node in run.nodes if node.left_out)
    left_out = [f"{node.node}: left out ({update_run.WHY_LEFT_OUT}): {', '.join(node.left_out)}" for node in nodes]
    return "".join(html_page.make_paragraph(text, "ill") for text in (*left_out, *run.differences))


def _tiles(run: UpdateRun, now: float) -> list[tuple[str, str]]:
    ended_at = now if run.state == update_run.RUNNING else max(node.ended_at for node in run.nodes)
    pauses = [(seconds, name) for node in run.nodes for name, seconds in node.pauses.items()]
    longest = max(pauses, default=None)
    done = [node for node in run.nodes if node.phase == update_run.DONE]
    return [
        (f"{len(done)} of {len(run.nodes)}", "nodes are up to date"),
        (format_duration(max(ended_at - run.began_at, 0.0)), "from start to end"),
        (f"{longest[0]:.2f} s", f"longest pause of a client: {longest[1]}") if longest else ("-", "no service queried"),
    ]


def _row(node: NodeUpdate, now: float) -> tuple[str, str, str]:
    longest = f"{max(node.pauses.values()):.2f} s" if node.pauses else "-"
    return node.node, update_run.describe_node(node, now), longest


def _packages(node: NodeUpdate) -> str:
    rows = [(update.name, update.installed or "-", update.version) for update in node.updates]
    return html_page.make_details(f"Packages of {node.node}", html_page.make_table(("", "before", "now"), rows, 0))
