"""kvmha site pull, at either site."""

from __future__ import annotations

import argparse
import functools
from collections.abc import Callable, Iterable

from kvmha.actions.command_frame.frame import Operation
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.errors import UserError
from kvmha.features.site import pull_task, pull_timer, this_site
from kvmha.features.site.pull_round import FAILED, UPDATED, PullOutcome, PullRound
from kvmha.host import CommandMissing, Host
from kvmha.policy.sites.site import format_slow_line


def _run(
    args: argparse.Namespace, host: Host, report: ChangeReport, work: Callable[[Operation], Iterable[PullOutcome]]
) -> tuple[int, list[PullOutcome]]:
    """Print what comes of each guest; return the exit code too."""

    def print_outcome(outcome: PullOutcome) -> None:
        is_news = outcome.result == UPDATED or not args.due
        if outcome.result == FAILED:
            print_progress(f"kvmha: {outcome.guest}: {outcome.message}")
        elif is_news:
            report.step(f"{outcome.guest}: {outcome.message}")
        if outcome.obstacle and is_news:
            print_progress(f"kvmha: {outcome.guest}: cannot be started here: {outcome.obstacle}")

    return pull_task.run_pull(host, work, print_outcome, is_due=args.due, is_dry_run=args.dry_run)


def _copy_home(args: argparse.Namespace, host: Host, report: ChangeReport) -> int | None:
    """At the home, copy the backups of the guests that are away; None if there are no such guests."""
    from kvmha.features.site import home_copies
    from kvmha.features.site.home_cluster import open_home

    try:
        cluster = open_home(host, report.step)
    except (UserError, CommandMissing):
        return None
    guests = home_copies.list_away(cluster, args.guests)
    if not guests:
        return None
    code, outcomes = _run(args, host, report, lambda operation: home_copies.copy_backups(cluster, operation, guests))
    report.finish(guests=outcomes, slow_line="")
    return code


def pull_guests(args: argparse.Namespace, host: Host) -> int:
    """Bring the replicas up to date, and print what came of each."""
    if args.due and args.guests:
        raise UserError("--due: cannot be used with a guest's name (leave one of them out)")
    report = start_report(args)
    standby = this_site.find_standby(host, report.step)
    if standby is None and (code := _copy_home(args, host, report)) is not None:
        return code
    standby = standby or (None if args.due else this_site.open_standby(host, report.step))
    if standby is None or (args.due and not pull_timer.has_turn(standby)):
        if standby is not None and not args.dry_run:
            pull_timer.pass_turn(standby)
        report.finish(guests=[], slow_line="")
        return 0
    if args.due:
        code, outcomes = _run(args, host, report, functools.partial(pull_timer.run_due_work, standby))
    else:
        code, outcomes = _run(args, host, report, functools.partial(PullRound(standby).run, guests=args.guests))
    slow_line = format_slow_line(standby.read_state())
    if slow_line:
        print_progress(f"kvmha: {slow_line}")
    if not outcomes and not args.due:
        report.step(f"{standby.settings.of}: no backups yet")
    report.finish(guests=outcomes, slow_line=slow_line)
    return code
