"""kvmha report: availability, outages, backups, comparisons of replicas and drills of a period."""

from __future__ import annotations

import argparse
import json

from kvmha.actions.status.status_page import check_path
from kvmha.cli import output
from kvmha.cli.times import parse_past
from kvmha.cluster.html.report_file import write_report
from kvmha.errors import UserError
from kvmha.features.report import page, report_delivery
from kvmha.features.report.period_report import gather_report
from kvmha.host import Host
from kvmha.policy.values.units import DAY_S
from kvmha.record import plain

INCOMPLETE = 1
"""The exit code if a node did not answer, or a recipient was not reached."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the report, write its page, or send it."""
    _check_options(args, host)
    now = host.wall_clock()
    until = now if args.until is None else parse_past("--until", args.until, now=now, is_end=True)
    since = max(until - DAY_S, 0.0) if args.since is None else parse_past("--since", args.since, now=now)
    if since >= until:
        raise UserError("--since: the period is empty (expected a time before --until)")
    if args.send:
        report_delivery.require_recipients(host)
    report = gather_report(host, since, until, args.guest)
    if args.send:
        return _print_delivery(args, report_delivery.send_report(host, report, is_dry_run=args.dry_run))
    if args.json:
        print(json.dumps({"summary": page.summarize(report), **plain(report)}, indent=2))
    elif args.html not in (None, "-"):
        write_report(host, args.html, page.render_html(report))
    else:
        print(page.render_html(report) if args.html else page.render_text(report), end="")
    return INCOMPLETE if report.unreached else 0


def _check_options(args: argparse.Namespace, host: Host) -> None:
    if args.dry_run and not args.send:
        raise UserError("--dry-run: needs --send")
    if args.html is not None and (args.json or args.send):
        raise UserError(f"--html: cannot be used with {'--json' if args.json else '--send'}")
    if args.html not in (None, "-"):
        check_path(host, args.html)


def _print_delivery(args: argparse.Namespace, delivery: report_delivery.Delivery) -> int:
    changes = output.start_report(args)
    for label, texts in (("would send" if args.dry_run else "sent", delivery.told), ("not sent", delivery.failed)):
        for text in texts:
            changes.step(f"{label}: {text}")
    changes.finish(told=delivery.told, failed=delivery.failed)
    return INCOMPLETE if delivery.failed else 0
