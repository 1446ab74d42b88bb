"""kvmha backup run: back up guests now, each on its own node, or those that are due on this one."""

from __future__ import annotations

import argparse

from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.cli.backups.backup_choice import print_json_list
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.errors import UserError
from kvmha.features.backup import maintenance, manual_run, timer_run
from kvmha.features.backup.proof_schedule import ProofOutcome
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import Host
from kvmha.host.interruption import Interruptible
from kvmha.problem import Problem
from kvmha.tools.systemd import background

FAILED = 1


def run_backups(args: argparse.Namespace, host: Host) -> int:
    """Make the backups, and print what came of each."""
    if bool(args.guests) + args.all + args.due != 1:
        raise UserError("expected GUEST, --all or --due, and only one of them")
    if args.due and (args.full or args.override):
        raise UserError("--due: cannot be used with --full or --override (name a guest, or give --all instead)")
    background.yield_to_guests(host)
    printer = _Printer(start_report(args), is_due=args.due)
    # Whoever ends it, the guest's own disks are in use again before this process goes.
    with Interruptible():
        try:
            _back_up(args, host, printer)
        except UserError as error:
            if not (args.due or printer.outcomes):
                raise
            # Earlier guests are backed up, or the repositories maintained.
            printer.print_failure(str(error))
    print_json_list(printer.report, printer.outcomes)
    return FAILED if printer.has_failed else 0


def _back_up(args: argparse.Namespace, host: Host, printer: _Printer) -> None:
    if not args.due:
        for outcome in manual_run.back_up_guests(
            host, args.guests, print_progress, is_full=args.full, override=args.override, is_dry_run=args.dry_run
        ):
            printer.print_backup(outcome)
    elif args.dry_run:
        for line in timer_run.plan_due_work(host, printer.print_backup):
            printer.report.step(line)
    else:
        printer.print_proof(timer_run.run_due_work(host, printer.print_backup, printer.print_problem))


class _Printer:
    """Prints each outcome as it comes, and keeps what the JSON and the exit code need."""

    def __init__(self, report: ChangeReport, *, is_due: bool) -> None:
        self.report = report
        self._is_due = is_due
        self.outcomes: list[BackupOutcome] = []
        self.has_failed = False

    def print_backup(self, outcome: BackupOutcome) -> None:
        """Print the outcome of a backup, unless the JSON has it."""
        self.outcomes.append(outcome)
        # The timer repeats a backup that the cluster has interrupted; a person has to.
        self.has_failed |= bool(outcome.failure) and not (self._is_due and outcome.is_interrupted)
        if self.report.is_json:
            return
        if outcome.failure:
            print_progress(f"kvmha: {outcome.guest}: not backed up: {outcome.failure}")
        elif outcome.record is None:
            self.report.step(f"{outcome.guest}: would be backed up")
        else:
            suffix = "" if outcome.record.is_frozen else ", without frozen file systems"
            self.report.step(f"{outcome.guest}: backed up in {outcome.record.seconds:.0f} s{suffix}")
            if outcome.record.warning:
                print_progress(f"kvmha: {outcome.guest}: {outcome.record.warning}")

    def print_problem(self, problem: Problem) -> None:
        """Print a problem of a repository."""
        self.print_failure("maintenance of the repositories: " + maintenance.describe(problem))

    def print_proof(self, outcome: ProofOutcome | None) -> None:
        """Print what came of starting a guest from its backup, if one was started."""
        if outcome is None:
            return
        if outcome.proof is None:
            self.print_failure(f"{outcome.guest}: not started from its backup: {outcome.failure}")
        elif outcome.proof.has_failed:
            self.print_failure(format_proof(outcome.guest, outcome.proof))
        else:
            self.report.step(format_proof(outcome.guest, outcome.proof))

    def print_failure(self, message: str) -> None:
        """Print what makes the exit code 1."""
        self.has_failed = True
        print_progress(f"kvmha: {message}")
