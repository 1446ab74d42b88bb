"""What the verbs that change a guest take from their command line alike."""

from __future__ import annotations

import argparse

from kvmha.actions.admission.author import find_author
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.cli.output import ChangeReport, print_progress
from kvmha.host import Host


def make_options(args: argparse.Namespace, host: Host, command: str, report: ChangeReport) -> ChangeOptions:
    """Return who runs a command, with --override and --dry-run."""
    return ChangeOptions(
        command=command,
        author=find_author(host),
        report=report.step,
        warn=print_progress,
        is_overridden=args.override,
        is_dry_run=args.dry_run,
    )
