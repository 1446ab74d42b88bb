"""kvmha drbd convert: have the guests hold their DRBD disks, in place of DRBDPrimary resources."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cli.output import start_report
from kvmha.features.apply.conversion import run_conversion

if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host


def run(args: argparse.Namespace, host: Host) -> int:
    """Convert the cluster, and print what has changed."""
    report = start_report(args)
    done = run_conversion(host, report.step, is_dry_run=args.dry_run)
    for guest in done.guests:
        report.step(f"{guest}: {'would hold' if args.dry_run else 'holds'} its disks")
    if done.removed:
        report.step(f"{'would remove' if args.dry_run else 'removed'} {', '.join(done.removed)}")
    elif done.is_changed:
        report.step(f"no disk has a DRBDPrimary; new disks {'would get' if args.dry_run else 'get'} none")
    else:
        report.step("the guests hold their disks already")
    report.finish(changed=done.is_changed, guests=done.guests, removed=done.removed)
    return 0
