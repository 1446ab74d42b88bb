"""The report of an update as one page of HTML."""

from __future__ import annotations

from kvmha.cluster.html.rendering import render
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.update_run import NodeUpdate, UpdateRun
from kvmha.policy.values.formats import format_duration


def render_html(run: UpdateRun, now: float) -> str:
    """Return the page."""
    colours = {update_run.FINISHED: "good", update_run.RUNNING: "fair"}
    return render(
        "update.html.j2",
        run=run,
        colour=colours.get(run.state, "bad"),
        figures=_tiles(run, now),
        rows=[_row(node, now) for node in run.nodes],
        why_left_out=update_run.WHY_LEFT_OUT,
        packages={node.node: _list_packages(node) for node in run.nodes if node.updates},
    )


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


def _list_packages(node: NodeUpdate) -> list[tuple[str, str, str]]:
    return [(update.name, update.installed or "-", update.version) for update in node.updates]
