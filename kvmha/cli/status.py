"""kvmha status: show what runs where, and whether the cluster is protected."""

from __future__ import annotations

import json
import os
import sys
import time

from kvmha.cli import cluster_options
from kvmha.errors import UserError, cannot_write
from kvmha.host import CommandError
from kvmha.metrics.cluster_status import SchedulerAnswers, gather_status
from kvmha.policy.protection import WELL
from kvmha.record import plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.protection import ProtectionStatus
    from kvmha.policy.recovery_objectives import MeasuredRecovery

NOT_WELL = 1
"""The exit code if anything is not well."""

WATCH_INTERVAL_S = 5.0
"""Seconds between two updates of --watch: each one queries the cluster and the scheduler once."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the status once, or keep it on the screen."""
    if args.watch and args.json:
        raise UserError("--watch: cannot be used with --json")
    if args.html is not None:
        return _write_page(args, host)
    if args.watch:
        return _watch(args, host)
    snapshot, status = _gather(args, host)
    if args.json:
        values = {"level": status.level, **plain(status), "nodes": plain(snapshot.nodes)}
        print(
            json.dumps({**values, "resources": plain(snapshot.resources), "unread": plain(snapshot.unread)}, indent=2)
        )
    else:
        from rich.console import Console

        from kvmha.cli.status_tables import render_status

        Console(highlight=False).print(render_status(snapshot, status, taken_at=_format_time(snapshot)))
    return 0 if status.level == WELL else NOT_WELL


def _write_page(args: argparse.Namespace, host: Host) -> int:
    """Write the page as a whole; a browser never reads half of one."""
    from kvmha.drill import outage_history
    from kvmha.metrics import page

    def read_outages(snapshot: ClusterSnapshot) -> tuple[MeasuredRecovery, ...]:
        measured, silent = outage_history.gather_cluster_outages(host, snapshot)
        for node, reason in silent.items():
            print(f"kvmha: {node}: cannot read its outages: {reason}", file=sys.stderr)
        return measured

    path = args.html
    if args.watch or args.json:
        raise UserError(f"--html: cannot be used with {'--watch' if args.watch else '--json'}")
    folder = os.path.dirname(path) or "."
    if path != "-" and (not host.exists(folder) or path.endswith("/")):
        raise UserError(
            f"--html: not a file in a folder that exists: {path or 'nothing'} (give FILE, or - for standard output)"
        )
    files = cluster_options.chosen_files(args)
    content = page.gather_content(
        host, files, losses=2 if args.pairs else 1, read_outages=None if args.cib else read_outages
    )
    if path == "-":
        print(page.format_page(content), end="")
    else:
        try:
            host.write(path, page.format_page(content))
        except OSError as error:
            raise cannot_write(path, error) from error
    return 0 if content.level == WELL else NOT_WELL


def _gather(
    args: argparse.Namespace, host: Host, answers: SchedulerAnswers | None = None
) -> tuple[ClusterSnapshot, ProtectionStatus]:
    files = cluster_options.chosen_files(args)
    return gather_status(host, files, losses=2 if args.pairs else 1, answers=answers)


def _format_time(snapshot: ClusterSnapshot) -> str:
    return time.strftime("%H:%M:%S", time.localtime(snapshot.at)) if snapshot.at is not None else ""


def _watch(args: argparse.Namespace, host: Host) -> int:
    """Keep the status on the screen until it is interrupted, also while the cluster does not answer."""
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    from kvmha.cli.status_tables import render_status

    level = ""
    answers = SchedulerAnswers()
    try:
        with Live(Text("reading the cluster"), console=Console(), screen=True, auto_refresh=False) as live:
            while True:
                try:
                    snapshot, status = _gather(args, host, answers)
                    level = status.level
                    live.update(render_status(snapshot, status, taken_at=_format_time(snapshot)), refresh=True)
                except (CommandError, UserError) as error:
                    if not level:
                        raise
                    live.update(Text(f"{time.strftime('%H:%M:%S')}  cannot reach the cluster: {error}"), refresh=True)
                host.sleep(WATCH_INTERVAL_S)
    except KeyboardInterrupt:
        return 0 if level == WELL else NOT_WELL
