"""kvmha guest try: copies of guests from their backups, in a network of their own."""

from __future__ import annotations

import argparse

from kvmha.cli.backups import backup_choice
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.restore.trial import TrialGuest, try_guests
from kvmha.host import Host
from kvmha.policy.values import units
from kvmha.record import plain

FAILED = 1


def run(args: argparse.Namespace, host: Host) -> int:
    """Start the copies, and keep them until the person is done."""
    try:
        stay_s = units.parse_duration(args.stay)
    except ValueError:
        raise UserError(f"--for: not a time: {args.stay or 'nothing'} (expected one such as 30m or 8h)") from None
    until = backup_choice.parse_until(args.at) if args.at is not None else ()
    settings = backup_choice.read_settings(args, host)
    report = start_report(args)

    def show_copy(guest: TrialGuest) -> None:
        verb = "would start" if args.dry_run else "starts"
        source = backup_choice.format_backup(guest.backup, host.wall_clock())
        report.step(f"{guest.backup.guest}: its copy {guest.copy.identity.name} {verb} from {source}")

    guests, results = try_guests(
        host, settings, args.guests, until, stay_s=stay_s, show_copy=show_copy, say=report.step, is_dry_run=args.dry_run
    )
    rows = [
        {
            "guest": copy.guest,
            "copy": copy.identity.name,
            "backup": copy.backup,
            "start": plain(results.get(copy.guest)),
        }
        for copy in (guest.copy for guest in guests)
    ]
    report.finish(copies=rows)
    return FAILED if any(result.has_failed for result in results.values()) else 0
