"""kvmha backup list, describe and restore where a repository is all that is left, and restores that add a guest."""

from __future__ import annotations

import argparse
import json
import math
import sys

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.cli import output
from kvmha.cli.backups.backup_choice import (
    confirm_loss,
    format_ahead,
    format_backup,
    format_disks,
    parse_until,
    read_settings,
)
from kvmha.cli.change_options import make_options
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.errors import UserError
from kvmha.features.restore import cluster_restore, guest_restore, old_description
from kvmha.features.restore.cluster_restore import ALL, LEFT_OUT, ClusterRestore, GuestOutcome
from kvmha.features.restore.stored_cluster import ListedGuest, StoredCluster
from kvmha.host import Host, dates
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import plain
from kvmha.tools.restic import Restic

FAILED = 1

COLUMNS = ("guest", "backups", "newest", "disks", "")


def print_guests(args: argparse.Namespace, host: Host) -> int:
    """Print the guests that the repository has."""
    stored = _open(args, host)
    guests = stored.list_guests()
    if args.json:
        print(json.dumps(plain(guests), indent=2))
    elif guests:
        output.print_table(COLUMNS, map(_table_row, guests))
    else:
        print(f"kvmha: no backup in {stored.restic.repository}", file=sys.stderr)
    return 0 if any(each.backup for each in guests) else FAILED


def _table_row(listed: ListedGuest) -> tuple[str, ...]:
    newest = (dates.format_local(listed.backup.at), format_disks(listed.backup)) if listed.backup else ("-", "-")
    return listed.guest, str(listed.backups), *newest, listed.state


def print_description(args: argparse.Namespace, host: Host) -> int:
    """Print the cluster.yaml that the repository has."""
    by_cluster = old_description.find_descriptions(_open(args, host, args.at), args.guest or "")
    stored = by_cluster[old_description.choose_cluster(by_cluster, args.cluster)]
    if args.cluster is None and (others := sorted(by_cluster.keys() - {stored.cluster})):
        print_progress(f"kvmha: this describes {stored.cluster} (--cluster chooses another: {', '.join(others)})")
    print((stored.description if args.whole else old_description.format_for_new_cluster(stored)).rstrip("\n"))
    return 0


def _open(args: argparse.Namespace, host: Host, at: str | None = None) -> StoredCluster:
    """Return the repository up to a time; name the backups that are passed over for their date."""
    until = (math.inf,) if at is None else parse_until(at)
    if len(until) > 1:
        raise UserError("--at: ambiguous, as the clocks change at that time (add a UTC offset such as +02:00)")
    stored = StoredCluster(host, repository.open_repository(host, read_settings(args, host)), until[0])
    for guest in sorted({backup.guest for backup in stored.catalog.backups}):
        for backup in stored.catalog.dated_ahead(guest)[-1:]:
            print_progress(f"kvmha: {format_ahead(backup)}")
    return stored


def restore_one(args: argparse.Namespace, host: Host, restic: Restic, backup: Backup) -> int:
    """Add the guest of a backup to the cluster, as itself or as a second guest."""
    name = args.guest if args.new is None else args.new
    report = start_report(args)
    request = guest_restore.parse_request(
        name, args.fields, new_name=args.new or "", is_stopped=args.stopped, allows_plain=args.unencrypted
    )
    stored = StoredCluster(host, restic)
    report.step(f"{args.guest}: {format_backup(backup, host.wall_clock())}")

    def confirm() -> None:
        if args.new is None:
            confirm_loss(args, f"{name} is added to this cluster with its old addresses, and must run nowhere else.")

    options = make_options(args, host, "backup restore", report)
    restored = guest_restore.restore_guest(
        stored,
        stored.read_for(backup, cluster_records.read_description(host)),
        request,
        options,
        confirm=confirm,
        say=print_progress,
    )
    outcome = cluster_restore.describe_outcome(backup, restored)
    _print_outcome(outcome, report)
    report.finish(**plain(outcome), folder=None, objections=[])
    return FAILED if outcome.error else 0


def restore_all(args: argparse.Namespace, host: Host) -> int:
    """Add all guests of the repository that the cluster lacks."""
    report = start_report(args)
    request = guest_restore.parse_request(ALL, args.fields, is_stopped=args.stopped, allows_plain=args.unencrypted)
    plan = ClusterRestore(_open(args, host, args.at), request, make_options(args, host, "backup restore", report))
    for stored in plan.missing:
        backup = stored.backup
        origin = f", by {stored.cluster}" if stored.cluster not in ("", plan.cluster) else ""
        state = ", was stopped" if backup.guest in plan.stopped else ""
        report.step(f"{backup.guest}: {format_backup(backup, host.wall_clock())}{origin}{state}")
    if plan.missing:
        question = f"These guests must run nowhere else. They are added to the cluster {plan.cluster}."
        confirm_loss(args, question, plan.cluster)
    outcomes = []
    for outcome in plan.run(print_progress):
        _print_outcome(outcome, report)
        outcomes.append(outcome)
    failed = [outcome.guest for outcome in outcomes if outcome.error]
    report.finish(guests=outcomes)
    if failed:
        print_progress(f"kvmha: not restored: {', '.join(failed)} (repeat the command to continue with these)")
    return FAILED if failed else 0


def _print_outcome(outcome: GuestOutcome, report: ChangeReport) -> None:
    state = f"running on {outcome.node}" if outcome.node else "stopped"
    if outcome.error:
        print_progress(f"kvmha: {outcome.error}")
    elif outcome.result == LEFT_OUT:
        report.step(f"{outcome.guest}: left out: {outcome.reason}")
    elif outcome.result == "unchanged":
        report.step(f"{outcome.guest}: is there already" + (f", {state}" if not report.is_dry_run else ""))
    else:
        report.step(f"{outcome.guest}: {'would be restored' if report.is_dry_run else f'restored, {state}'}")
