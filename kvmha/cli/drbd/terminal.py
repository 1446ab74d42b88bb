"""What the verbs of kvmha drbd print and ask alike."""

from __future__ import annotations

import argparse
import contextlib
import sys

from kvmha.cli.messages import check_confirmation, confirm
from kvmha.policy.drbd.resync_progress import ResyncProgress
from kvmha.policy.values.formats import format_duration, format_kib


def warn(message: str) -> None:
    """Print a message on standard error."""
    print(message, file=sys.stderr)


def confirm_resource(args: argparse.Namespace, question: str) -> None:
    """Have the resource's name typed, unless --confirm has it. A dry run asks nothing. Raises UserError."""
    if not args.dry_run:
        with contextlib.redirect_stdout(sys.stderr if args.json else sys.stdout):
            confirm(args.resource, args.confirm, question)
    elif args.confirm is not None:
        check_confirmation(args.resource, args.confirm)


class ProgressLine:
    """The progress of a resynchronisation or a comparison: on a terminal in one line, else in a line each time."""

    def __init__(self, *, is_quiet: bool = False) -> None:
        self._is_quiet = is_quiet
        self._is_open = False

    def show(self, resource: str, activity: str, progress: ResyncProgress) -> None:
        """Print the progress."""
        if self._is_quiet:
            return
        line = f"{resource}: {activity}"
        if progress.done_percent is not None:
            line += f", {progress.done_percent:.1f} % done"
        line += f", {format_kib(progress.remaining_kib)} to go"
        if progress.speed_kib is not None:
            line += f", {format_kib(progress.speed_kib)}/s"
        if progress.seconds_left is not None:
            line += f", {format_duration(progress.seconds_left)} left"
        self._is_open = sys.stdout.isatty()
        print(f"\r\033[K{line}" if self._is_open else line, end="" if self._is_open else "\n", flush=True)

    def close(self) -> None:
        """End the line on a terminal."""
        if self._is_open:
            print(flush=True)
        self._is_open = False
