"""kvmha undrain: let the cluster use a node again."""

from __future__ import annotations

import argparse

from kvmha.cli.output import start_report
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.drain import undrain
from kvmha.host import Host


def handler(args: argparse.Namespace, host: Host) -> int:
    """End the standby, and print what runs on the node then."""
    context = MigrationContext(host, is_dry_run=args.dry_run)
    node = context.check_node(args.node)
    report = start_report(args)
    running = undrain(context, node, report.step)
    runs = f"runs {', '.join(running)}" if running else "nothing runs there yet"
    if not args.json:
        report.step(f"{node}: would end its standby" if args.dry_run else f"{node}: in use, {runs}")
    report.finish(node=node, runs=running)
    return 0
