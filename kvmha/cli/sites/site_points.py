"""The options --at and --id of kvmha site switch and kvmha site rehearse."""

from __future__ import annotations

import argparse

from kvmha.cli.backups.backup_choice import parse_until
from kvmha.errors import UserError
from kvmha.features.site.earlier_point import EarlierPoints
from kvmha.features.site.standby import Standby


def parse_points(args: argparse.Namespace, standby: Standby) -> EarlierPoints:
    """Return what the options choose. Raises UserError."""
    if args.id is not None and len(set(args.guests)) != 1:
        raise UserError("--id: names the backup of one guest (name that guest, or use --at for several)")
    until = parse_until(args.at) if args.at is not None else ()
    # Up to the end of today, the same command would choose another backup each time; a minute is as good as over.
    if until and min(until) > standby.host.wall_clock() + 60:
        raise UserError(f"--at: not in the past: {args.at} (name a time before the damage, such as '2026-12-24 13:30')")
    return EarlierPoints(standby, until, args.id)
