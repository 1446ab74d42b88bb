"""kvmha status: show what runs where, and whether the cluster is protected."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import time
from typing import TYPE_CHECKING, Any

from kvmha.actions.status.cluster_status import gather_status, watch_status
from kvmha.actions.status.status_feed import StatusFeed, format_status
from kvmha.cli import cluster_options
from kvmha.errors import UserError
from kvmha.host import Host, dates
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.problem import WELL

if TYPE_CHECKING:
    from rich.console import Group

NOT_WELL = 1
"""The exit code if anything is not well."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the status once, or keep it on the screen."""
    if args.html is not None:
        return _write_page(args, host)
    if args.watch and args.json:
        return _feed(args, host)
    if args.watch:
        return _watch(args, host)
    snapshot, status = gather_status(host, cluster_options.chosen_files(args), losses=_count_losses(args))
    if args.json:
        print(json.dumps(format_status(snapshot, status), indent=2))
    else:
        from rich.console import Console

        console = Console(highlight=False)
        console.print(_render(args, snapshot, status, console.width))
    return 0 if status.level == WELL else NOT_WELL


def _feed(args: argparse.Namespace, host: Host) -> int:
    """Print an object to a line until the reader has gone."""
    if args.cib:
        raise UserError("--watch --json: needs the running cluster (leave out --cib)")
    from kvmha.cli.monitoring.remedy_commands import add_commands

    def send(values: dict[str, Any]) -> None:
        if "status" in values:
            add_commands(values["status"], values["node"])
        print(json.dumps(values), flush=True)

    StatusFeed(host, cluster_options.chosen_files(args), losses=_count_losses(args), send=send).run()
    return 0


def _write_page(args: argparse.Namespace, host: Host) -> int:
    """Write the status as a page for a browser, to a file or to standard output."""
    from kvmha.actions.status import status_page
    from kvmha.cluster.downtime import outage_history

    def read_outages(snapshot: ClusterSnapshot) -> tuple[MeasuredRecovery, ...]:
        measured, silent = outage_history.gather_cluster_outages(host, snapshot)
        for node, reason in silent.items():
            print(f"kvmha: {node}: cannot read its outages: {reason}", file=sys.stderr)
        return measured

    path = args.html
    if args.watch or args.json:
        raise UserError(f"--html: cannot be used with {'--watch' if args.watch else '--json'}")
    if path != "-":
        status_page.check_path(host, path)
    files = cluster_options.chosen_files(args)
    content = status_page.gather_content(
        host, files, losses=_count_losses(args), read_outages=None if args.cib else read_outages
    )
    if path == "-":
        print(status_page.format_page(content), end="")
    else:
        status_page.write_page(host, path, content)
    return 0 if content.level == WELL else NOT_WELL


def _count_losses(args: argparse.Namespace) -> int:
    return 2 if args.pairs else 1


def _render(args: argparse.Namespace, snapshot: ClusterSnapshot, status: ProtectionStatus, width: int) -> Group:
    from kvmha.cli.monitoring.status_tables import render_status

    taken_at = dates.format_local(snapshot.at, dates.CLOCK) if snapshot.at is not None else ""
    return render_status(snapshot, status, taken_at=taken_at, width=width, is_verbose=args.verbose)


def _watch(args: argparse.Namespace, host: Host) -> int:
    """Keep the status on the screen until it is interrupted, also while the cluster does not answer."""
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    level = ""
    screen = Live(Text("reading the cluster"), console=Console(), screen=True, auto_refresh=False)
    with contextlib.suppress(KeyboardInterrupt), screen:
        for update in watch_status(host, cluster_options.chosen_files(args), losses=_count_losses(args)):
            if isinstance(update, Exception):
                screen.update(
                    Text(f"{dates.format_local(time.time(), dates.CLOCK)}  cannot reach the cluster: {update}"),
                    refresh=True,
                )
                continue
            snapshot, status = update
            level = status.level
            screen.update(_render(args, snapshot, status, screen.console.width), refresh=True)
    return 0 if level == WELL else NOT_WELL
