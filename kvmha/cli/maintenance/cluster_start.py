"""kvmha cluster start: end what a cluster waits for after it was off."""

from __future__ import annotations

import argparse
import contextlib
import sys

from kvmha.cli.messages import confirm
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.power import boot_wait, start
from kvmha.host import Host
from kvmha.record import plain

INCOMPLETE = 1
"""The exit code if a node has not joined, or a guest does not run."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Start the cluster, and print each step."""
    report = start_report(args)
    _check_options(args)
    if args.boot:
        boot_wait.wait_at_boot(host, report.step)
        return 0
    if args.due:
        start.run_due_work(host, report.step)
        return 0

    def confirm_off(node: str, question: str) -> None:
        with contextlib.redirect_stdout(sys.stderr if args.json else sys.stdout):
            confirm(node, node if node in args.confirm else None, question)

    named = tuple(dict.fromkeys(args.without))
    request = start.StartRequest(
        without=named,
        timeout=args.wait,
        accepts_loss=args.accept_loss,
        is_partial=args.partial,
        is_dry_run=args.dry_run,
    )
    result = start.start_cluster(host, request, report.step, confirm_off)
    for line in result.stopped:
        report.step(line)
    if result.predicted_s is not None:
        report.step(f"in a cold start the guests are back about {result.predicted_s:.0f} s after Pacemaker has started")
    if result.is_complete and not args.dry_run:
        report.step(f"the cluster runs{' without ' + ', '.join(named) if named else ''}, and has started its guests")
    report.finish(**plain(result))
    return 0 if result.is_complete or args.dry_run else INCOMPLETE


def _check_options(args: argparse.Namespace) -> None:
    if args.boot and (args.without or args.dry_run or args.json):
        raise UserError("--boot: cannot be used with --without, --dry-run or --json")
    if args.due and (args.boot or args.without or args.dry_run or args.json):
        raise UserError("--due: cannot be used with --boot, --without, --dry-run or --json")
    if args.accept_loss and not args.without:
        raise UserError("--accept-loss: needs --without")
    if args.partial and (args.accept_loss or not args.without):
        raise UserError("--partial: needs --without, and cannot be used with --accept-loss")
    if args.wait <= 0:
        raise UserError(f"--wait: invalid number: {args.wait} (expected seconds above 0)")
    for node in args.confirm:
        if node not in args.without:
            raise UserError(f"--confirm {node}: needs --without {node}")
