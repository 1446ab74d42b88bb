"""kvmha drbd sync: show the progress of a resynchronisation."""

from __future__ import annotations

import argparse
import json
import math

from kvmha.actions.replication import resync
from kvmha.cli.drbd.terminal import ProgressLine
from kvmha.host import Host
from kvmha.policy.drbd.resync_progress import ResyncProgress
from kvmha.record import plain


def run(args: argparse.Namespace, host: Host) -> int:
    """Show the progress until it ends; return 0 if all replicas are up to date."""
    resync.check_up(host, args.resource)
    line = ProgressLine()
    on_progress = _print_json if args.json else line.show
    end = resync.follow(host, args.resource, on_progress, timeout=0 if args.once else math.inf)
    line.close()
    if end is not None and not args.json:
        print(end.message, flush=True)
    return 0 if end is None or end.is_in_sync else 1


def _print_json(resource: str, activity: str, progress: ResyncProgress) -> None:
    print(json.dumps({"resource": resource, "state": activity, **plain(progress)}), flush=True)
