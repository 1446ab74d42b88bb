"""Lines and tables for people, as wide as their terminal; for a program that reads them, lines stay whole."""

from __future__ import annotations

import json
import shutil
import sys
import textwrap
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kvmha import running_command
from kvmha.record import plain
from kvmha.remedy import Advice, remedies_of

if TYPE_CHECKING:
    import argparse

FIXED_SPACE = "\0"
"""Stands for a space at which no line is broken."""

NARROWEST_COLUMNS = 40
"""Columns below which broken lines are harder to read than those that the terminal breaks."""

WIDEST_COLUMNS = 10_000
"""Columns of a table for a program: none of its rows is broken."""


def print_wrapped(lines: Iterable[str]) -> None:
    """Print lines, each as soon as it is there, broken between words where the terminal is narrower."""
    # 0 where standard output is not a terminal, and COLUMNS says nothing.
    width = shutil.get_terminal_size((0, 0)).columns
    for line in lines:
        print(wrap_line(line, width) if width >= NARROWEST_COLUMNS else line, flush=True)


def wrap_line(line: str, width: int) -> str:
    """Return a line in pieces of at most that width, the later ones indented.

    A longer word stays whole, and so does a remedy's command, which somebody will copy.
    """
    if len(line) <= width:
        return line
    indent = " " * (len(line) - len(line.lstrip()) + 4)
    remedies = remedies_of(line)
    for remedy in remedies:
        line = line.replace(remedy.command, remedy.command.replace(" ", FIXED_SPACE))
    pieces = textwrap.wrap(
        line, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False, expand_tabs=False
    )
    return Advice("\n".join(pieces).replace(FIXED_SPACE, " "), remedies)


def print_table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    """Print a table with a row to a line; only a terminal that is too narrow has cells in several lines."""
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, padding=(0, 2, 0, 0), pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(column, overflow="fold")
    for row in rows:
        table.add_row(*(Text(cell) for cell in row))
    console = Console(highlight=False)
    if not console.is_terminal:
        console = Console(highlight=False, width=WIDEST_COLUMNS)
    with console.capture() as capture:
        console.print(table)
    for line in capture.get().splitlines():
        print(line.rstrip())


class ChangeReport:
    """What a command prints that changes something: lines for people, or with --json one object on standard output."""

    def __init__(self, *, is_json: bool, is_dry_run: bool) -> None:
        self.is_json = is_json
        self.is_dry_run = is_dry_run

    def step(self, line: str) -> None:
        """Print a step, or in a dry run what would be done; beside JSON on standard error."""
        _clear_bar()
        print(line, file=sys.stderr if self.is_json else sys.stdout, flush=True)

    def finish(self, **result: object) -> None:
        """Print the result as JSON, with the key ``dry_run``; for people only that a dry run has changed nothing."""
        if self.is_json:
            running_command.has_result.set(True)
            print(json.dumps(plain({**result, "dry_run": self.is_dry_run}), indent=2))
        elif self.is_dry_run:
            print("dry run: nothing was changed")


def start_report(args: argparse.Namespace) -> ChangeReport:
    """Return the report for --json and --dry-run."""
    return ChangeReport(is_json=args.json, is_dry_run=args.dry_run)


def print_progress(line: str) -> None:
    """Print on standard error how far something is, or what is to be known of it."""
    _clear_bar()
    print(line, file=sys.stderr, flush=True)


def _clear_bar() -> None:
    # The help of a verb loads this module, and shows no progress.
    from kvmha.actions.command_frame.progress import clear_bar

    clear_bar()
