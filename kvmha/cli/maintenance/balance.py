"""kvmha balance: take guests to the nodes that they prefer, or relieve a node that is short of processors."""

from __future__ import annotations

import argparse

from kvmha.cli.maintenance.migration_progress import TerminalReporter
from kvmha.cli.output import start_report
from kvmha.features.migration.balance import Balance
from kvmha.host import Host
from kvmha.record import plain


def handler(args: argparse.Namespace, host: Host) -> int:
    """Measure, migrate, and print how that ended."""
    report = start_report(args)
    balance = Balance(host, TerminalReporter(host, is_quiet=args.json), is_dry_run=args.dry_run)
    balance.run()
    results = [result for _, result in balance.moves if result]
    for check in (check for result in results for check in result.checks if not check.is_well):
        report.step(f"    {check.said}")
    if not balance.moves:
        report.step("no guest is moved")
    report.finish(
        moves=[
            {**plain(move), "migration": result.move.result() if result else None} for move, result in balance.moves
        ],
        stays=[{**plain(move), "reason": reason} for move, reason in balance.stays],
        wait_percent={node: round(load.wait_percent, 1) for node, load in balance.loads.items()},
    )
    return 130 if any(result.was_interrupted for result in results) else int(balance.has_failed)
