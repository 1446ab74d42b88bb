"""kvmha site rehearse: start copies of the replicas, and report whether their services answer."""

from __future__ import annotations

import argparse
import os

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.cli.output import start_report
from kvmha.cli.sites.site_points import parse_points
from kvmha.cluster.html.report_file import write_report
from kvmha.errors import UserError
from kvmha.features.site import rehearsal_page
from kvmha.features.site.rehearsal_run import rehearse
from kvmha.features.site.this_site import open_standby
from kvmha.host import Host
from kvmha.remedy import advise, with_remedy

FAILED = 1


def run(args: argparse.Namespace, host: Host) -> int:
    """Rehearse, and write the report."""
    if args.report is not None and (not os.path.basename(args.report) or os.path.isdir(args.report)):
        raise UserError(f"--report: not a file: {args.report or 'nothing'} (expected a name such as rehearsal.html)")
    report = start_report(args)
    begun_at = host.wall_clock()
    standby = open_standby(host, report.step)
    points = parse_points(args, standby)
    try:
        guests = rehearse(standby, args.guests, points, is_dry_run=args.dry_run)
    except KeyboardInterrupt:
        report.step("the rehearsal was ended by a signal, or by a switch; it has no result")
        raise
    path = None
    source = "" if points.is_given else "its replica, "
    if args.dry_run:
        for guest in (guest for guest in guests if guest.result is None):
            report.step(f"{guest.guest}: a copy would be started from {source}backup {guest.backup}")
    else:
        page = rehearsal_page.render_html(standby, guests, begun_at, is_earlier=points.is_given)
        path = rehearsal_page.name_report(begun_at)
        for file in filter(None, (path, args.report)):
            try:
                write_report(host, file, page)
            except UserError as error:
                raise UnfinishedError(
                    with_remedy(str(error), "the results are recorded: see " + advise("kvmha site status"))
                ) from None
            report.step(f"report: {file}")
    report.finish(guests=guests, report=path)
    return FAILED if any(guest.result is not None and not guest.result.has_passed for guest in guests) else 0
