"""kvmha guest try: copies of guests from their backups, in a network of their own."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.backup_store import repository, stored_disks
from kvmha.actions.backup_store.catalog import Catalog
from kvmha.actions.command_frame.frame import operate
from kvmha.cli import backup_choice
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.restore.trial import Trial, plan_trial
from kvmha.policy import units
from kvmha.record import plain

if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host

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
    with operate(host, "guest try", remedy="the copies are deleted", is_dry_run=args.dry_run) as operation:
        operation.name_guests(*args.guests)
        restic = repository.open_repository(host, settings)
        names = dict.fromkeys(args.guests)
        backups = [stored_disks.choose_backup(Catalog(host, restic, name), name, until) for name in names]
        guests = plan_trial(host, restic, backups, settings.probes)
        for guest in guests:
            verb = "would start" if args.dry_run else "starts"
            backup = guest.backup
            source = backup_choice.format_backup(backup, host.wall_clock())
            report.step(f"{backup.guest}: its copy {guest.copy.identity.name} {verb} from {source}")
        trial = Trial(host, restic, guests, report.step)
        if operation.proceed(by_transaction=True):
            trial.run(stay_s)
            report.step("the copies are thrown away")
        code = operation.end(FAILED if any(result.has_failed for result in trial.results.values()) else 0)
    rows = [
        {
            "guest": copy.guest,
            "copy": copy.identity.name,
            "backup": copy.backup,
            "start": plain(trial.results.get(copy.guest)),
        }
        for copy in (guest.copy for guest in guests)
    ]
    report.finish(copies=rows)
    return code
