"""kvmha guest pause and resume."""

from __future__ import annotations

import argparse

from kvmha.cli.output import start_report
from kvmha.features.guests import pause
from kvmha.host import Host
from kvmha.record import plain


def run(args: argparse.Namespace, host: Host) -> int:
    """Pause or resume a guest, and print what it does then."""
    report = start_report(args)
    work, state = (pause.pause_guest, "paused") if args.verb == "pause" else (pause.resume_guest, "running")
    change = work(host, args.guest, is_dry_run=args.dry_run)
    if not args.json:
        done = f"would be {change.result}" if args.dry_run else state
        print(f"{change.guest}: {f'unchanged, {state}' if change.result == 'unchanged' else done} on {change.node}")
    report.finish(**plain(change))
    return 0
