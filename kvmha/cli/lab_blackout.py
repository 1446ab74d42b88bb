"""kvmha lab blackout: shut a lab's cluster down, give the power back, and judge what happens."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.policy.drills.blackout import Blackout, find_problems
from kvmha.record import plain

if TYPE_CHECKING:
    from kvmha.host import Host


def run(args: argparse.Namespace, host: Host) -> int:
    """Run the drill once; return 0 only if it has passed."""
    from kvmha.lab.blackout import BlackoutDrill
    from kvmha.lab.lab import find_lab

    if args.apart < 0:
        raise UserError(f"--apart: invalid number: {args.apart} (expected seconds, 0 or more)")
    report = start_report(args)
    drill = BlackoutDrill(host, find_lab(host, args.name), apart_s=args.apart, writes=args.writes, report=report.step)
    if args.dry_run:
        report.step(f"would shut the cluster of the lab {args.name} down, and switch its nodes on again")
        report.finish(lab=args.name)
        return 0
    seen = drill.run()
    problems = find_problems(seen)
    for line in report_lines(seen, problems):
        report.step(line)
    report.finish(lab=args.name, **plain(seen), problems=problems)
    return 1 if problems else 0


def report_lines(seen: Blackout, problems: tuple[str, ...]) -> Iterator[str]:
    """Yield the times and the verdict."""
    yield f"shutdown: {seen.shutdown_s:.0f} s, predicted {seen.predicted_shutdown_s:.0f} s at most"
    if seen.start_s is not None:
        yield f"from Pacemaker to the last guest: {seen.start_s:.0f} s, predicted {seen.predicted_start_s:.0f} s"
    yield from (f"FAILED: {problem}" for problem in problems)
    if not problems:
        records = sum(guest.records for guest in seen.guests.values())
        kept = f"none of {records} records lost" if records else "no records written"
        yield f"passed: no fencing, no migration, no resynchronisation, {kept}, all guests back in order"
