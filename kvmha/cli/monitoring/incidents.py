"""kvmha incidents: the reports that were written after fencings, failures and migrations that were given up."""

from __future__ import annotations

import argparse
import json
from typing import TYPE_CHECKING

from kvmha.cli import output
from kvmha.errors import UserError
from kvmha.features.incidents import page, store
from kvmha.features.incidents.store import Incident
from kvmha.record import plain
from kvmha.remedy import advise

if TYPE_CHECKING:
    from kvmha.host import Host

COLUMNS = ("incident", "when", "what")


def run(args: argparse.Namespace, host: Host) -> int:
    """List the reports, show one, or write those that are due."""
    if args.write:
        return _write(args, host)
    if args.dry_run:
        raise UserError("--dry-run: needs --write")
    if args.id:
        _print_incident(store.read_incident(host, args.id), args)
        return 0
    if args.html:
        raise UserError("--html: needs the ID of a report", advise("kvmha incidents", "lists them"))
    if args.limit < 1:
        raise UserError(f"--limit: invalid number: {args.limit} (expected 1 or more)")
    incidents = [incident for incident, _ in zip(store.read_incidents(host), range(args.limit))]
    if args.json:
        print(json.dumps(plain(incidents), indent=2))
    elif incidents:
        output.print_table(COLUMNS, map(_table_row, incidents))
    else:
        print("no incident is recorded on this node")
    return 0


def _write(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.incidents import writer

    if args.id or args.html:
        raise UserError("--write: cannot be used with other options than --json and --dry-run")
    changes = output.start_report(args)
    unreported = writer.list_unreported(host) if args.dry_run else ()
    written = () if args.dry_run else writer.write_due_reports(host)
    for subject in unreported:
        changes.step(f"{subject}: would be reported")
    for incident in written:
        changes.step(f"{incident.id}: {incident.title}")
    changes.finish(written=written, unreported=unreported)
    return 0


def _print_incident(incident: Incident, args: argparse.Namespace) -> None:
    if args.json:
        print(json.dumps(plain(incident), indent=2))
    elif args.html:
        print(page.render_html(incident), end="")
    else:
        output.print_wrapped(page.render_text(incident).splitlines())


def _table_row(incident: Incident) -> tuple[str, ...]:
    drill = "drill: " if incident.drill else ""
    return incident.id, page.format_date(incident.at), f"{drill}{incident.title}"
