"""What the verbs of backups share: the repository and the backup that options name, and how results are printed."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
from collections.abc import Iterable

from kvmha.actions.backup_store import cluster_records, repository, stored_disks
from kvmha.actions.backup_store.catalog import Catalog
from kvmha.cli.messages import confirm
from kvmha.cli.output import ChangeReport
from kvmha.cli.times import parse_period
from kvmha.cluster.description import backup_settings, site_yaml
from kvmha.errors import UserError
from kvmha.host import Host, dates
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import is_past
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_age, format_bytes
from kvmha.record import plain
from kvmha.store.files import BACKUP_KEY, SITE_YAML
from kvmha.tools.restic import Restic


def read_settings(args: argparse.Namespace, host: Host, settings: BackupSettings | None = None) -> BackupSettings:
    """Return the settings of this cluster or machine, or those of the options, which need none. Raises UserError."""
    given = {name: getattr(args, name) for name in ("repository", "password_file", "environment_file")}
    given = {name: value for name, value in given.items() if value}
    if settings is None and args.repository:
        settings = BackupSettings(repository=args.repository, password_file=BACKUP_KEY.path)
    if settings is None and SITE_YAML.exists(host):
        settings = backup_settings.from_section(site_yaml.read(host).backup)
    try:
        return (settings or cluster_records.read_known(host).settings).replace(**given)
    except UserError as error:
        raise UserError(f"{error}; to use backups without a cluster, give --repository and --password-file") from None


def choose(args: argparse.Namespace, host: Host) -> tuple[Restic, Backup]:
    """Return the repository and the backup; name those that are passed over for their date. Raises UserError."""
    until = parse_until(args.at) if args.at is not None else ()
    restic = repository.open_repository(host, read_settings(args, host))
    catalog = Catalog(host, restic, args.guest)
    if args.id is not None:
        return restic, stored_disks.choose_by_id(catalog, args.guest, args.id)
    for backup in catalog.dated_ahead(args.guest):
        print(f"kvmha: {format_ahead(backup)}", file=sys.stderr)
    return restic, stored_disks.choose_backup(catalog, args.guest, until)


def parse_until(text: str) -> tuple[float, ...]:
    """Return the end of a day, minute or second, in seconds since the epoch. Raises UserError.

    A local time has two in the night in which the clocks change. Lists show times without their fractions, and the
    backup of a day is meant by its date.
    """
    with contextlib.suppress(ValueError):
        return tuple(end - 0.001 for end in parse_period(text).ends)
    examples = "2026-12-24, '2026-12-24 13:30', or '2026-12-24 13:30+01:00'"
    raise UserError(f"--at: not a time: {text or 'nothing'} (expected a date such as {examples})")


def format_disks(backup: Backup) -> str:
    """Return the disks of a backup with their sizes."""
    return ", ".join(f"{target} {format_bytes(size)}" for target, size in sorted(backup.disks.items()))


def format_backup(backup: Backup, now: float) -> str:
    """Return which backup it is, its age, and the state of its file systems."""
    age = format_age(now - backup.at) if is_past(backup.at, now) else "dated in the future"
    state = "frozen" if backup.is_frozen else "as after a power cut"
    return f"backup {backup.id} of {dates.format_local(backup.at)} ({age}), file systems {state}"


def format_ahead(backup: Backup) -> str:
    """Return the line about a backup from the future."""
    return (
        f"{backup.guest}: backup {backup.id} is ignored, as its date is in the future: {dates.format_local(backup.at)} "
        "(check the clocks; to use it anyway, name it with --id)"
    )


def print_json_list(report: ChangeReport, results: Iterable[object]) -> None:
    """Finish the report of a command whose JSON is a list; each object of it has the key ``dry_run``."""
    if report.is_json:
        print(json.dumps([{**plain(result), "dry_run": report.is_dry_run} for result in results], indent=2))
    else:
        report.finish()


def confirm_loss(args: argparse.Namespace, question: str, name: str = "") -> None:
    """Have a person type a name, by default the guest's; a dry run only checks --confirm. Raises UserError."""
    if args.confirm is not None or not args.dry_run:
        with contextlib.redirect_stdout(sys.stderr if args.json else sys.stdout):
            confirm(name or args.guest, args.confirm, question)
