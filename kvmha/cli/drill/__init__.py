"""kvmha drill: inject a fault, measure the recovery, and revert it.

Every verb first reverts a drill whose runner has died.
"""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.cli import output
from kvmha.features.drill import abort, catalogue, drill_spec, orphaned
from kvmha.host import Host
from kvmha.record import plain


def list_drills(args: argparse.Namespace, host: Host) -> int:
    revert_orphaned(host)
    if args.json:
        print(json.dumps(plain(catalogue.DRILLS), indent=2))
        return 0
    for drill in catalogue.DRILLS:
        kind = "destructive" if drill.is_destructive else "harmless"
        print(f"{drill.name} {drill.aim}  ({kind})")
        print(f"    {drill.message}")
        print(f"    expected: {drill_spec.OUTCOME_TEXTS[drill.leads_to]}")
        print(f"    reverted: {drill.undone}")
    return 0


def abort_drill(args: argparse.Namespace, host: Host) -> int:
    """End the drill that runs, and revert all faults that are left."""
    changes = output.start_report(args)
    result = (abort.plan_abort if args.dry_run else abort.abort_drill)(host, changes.step)
    for line in result.reverted:
        changes.step(line)
    if not args.dry_run or not (result.faults or result.ended or result.reverted):
        changes.step("no drill is running")
    changes.finish(**plain(result))
    return 0


def revert_orphaned(host: Host) -> None:
    """Revert the faults of drills whose runner has died, and print that; if it fails, print why and continue."""
    for line in orphaned.try_revert_orphaned(host):
        print(f"kvmha: {line}", file=sys.stderr)
