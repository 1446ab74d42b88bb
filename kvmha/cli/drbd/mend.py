"""kvmha drbd mend: end the differences that a comparison has found."""

from __future__ import annotations

import argparse
import functools

from kvmha.actions.replication import mend, resync
from kvmha.cli.drbd.terminal import ProgressLine, confirm_resource
from kvmha.cli.output import start_report
from kvmha.host import Host


def run(args: argparse.Namespace, host: Host) -> int:
    """Start the resync, and follow it; return 0 if all replicas are up to date."""
    report = start_report(args)
    confirm = functools.partial(confirm_resource, args)
    source = mend.mend(host, args.resource, args.source, say=report.step, confirm=confirm, is_dry_run=args.dry_run)
    end = None
    if not args.dry_run and not args.no_wait:
        line = ProgressLine(is_quiet=args.json)
        end = resync.follow(host, args.resource, line.show)
        line.close()
    if end is not None:
        report.step(end.message)
    report.finish(resource=args.resource, source=source)
    return 0 if end is None or end.is_in_sync else 1
