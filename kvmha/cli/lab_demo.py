"""kvmha lab demo: show a live migration, a power cut, and the failover with its phases."""

from __future__ import annotations

import argparse
import json
from typing import TYPE_CHECKING

from kvmha.cli.arguments import add_change_options
from kvmha.cli.lab_progress import progress_printer
from kvmha.cli.output import ChangeReport
from kvmha.host import Host
from kvmha.record import plain

if TYPE_CHECKING:
    from kvmha.lab.demo import DemoOutcome
    from kvmha.policy.recovery.failover_timeline import Moment


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the parser."""
    parser = subparsers.add_parser(
        "demo",
        help="start a lab, migrate a guest, cut its node's power, and show the failover",
        description="Start a lab, migrate a guest live, cut the power of its node, and show the failover with its "
        "phases. Exit code 0 only if everything was recovered and no guest ever ran twice.",
    )
    parser.add_argument("--name", default="demo", help="name of the lab (default: demo)")
    parser.add_argument("--nodes", type=int, default=3, help="2 or 3 nodes (default: 3)")
    parser.add_argument("--suite", default="bookworm", help="Debian release of the nodes: bookworm, trixie or forky")
    parser.add_argument(
        "--package",
        metavar="FILE",
        help="kvmha package for the nodes (default: the newest in dist/)",
    )
    parser.add_argument("--keep", action="store_true", help="keep the lab, and print commands to explore it")
    add_change_options(parser)
    parser.set_defaults(handler=run)


def run(args: argparse.Namespace, host: Host) -> int:
    """Run the demonstration; return 0 only if all was recovered and no guest ran twice."""
    from kvmha.lab.demo import CORES, Demo
    from kvmha.lab.lab import Lab, load_plan
    from kvmha.lab.plan import make_plan

    lab = Lab(host, make_plan(args.name, nodes=args.nodes, suite=args.suite).with_cores(CORES))
    was_there = load_plan(host, args.name) is not None
    if args.dry_run:
        report = ChangeReport(is_json=args.json, is_dry_run=True)
        report.step(f"would bring up the lab {args.name}, migrate a guest, and cut the power of its node")
        report.finish(lab=args.name)
        return 0
    started_at = host.now()
    outcome = None
    try:
        with progress_printer(quiet=args.json) as progress:
            lab.up(progress, package=args.package)
        say = _print_nothing if args.json else _print_step
        say(f"lab {args.name}: up after {host.now() - started_at:.0f} s")
        outcome = Demo(host, lab, say, _print_nothing if args.json else _TimelinePrinter()).run()
    finally:
        # A lab that existed before, and that this run could not use, is left to its owner.
        if not args.keep and not (was_there and outcome is None):
            lab.down()
    if args.json:
        print(json.dumps({**plain(outcome), "is_good": outcome.is_good, "dry_run": False}, indent=2))
    else:
        _print_outcome(outcome)
        if args.keep:
            _print_next_steps(args.name, outcome.victim)
    return 0 if outcome.is_good else 1


class _TimelinePrinter:
    """Prints the timeline, row by row, as events are seen."""

    def __init__(self) -> None:
        self._has_head = False

    def __call__(self, moment: Moment, cut_at: float) -> None:
        if not self._has_head:
            self._has_head = True
            print(
                f"\n  {'seconds':>8}  {'what':<18}  {'whom':<6}  where\n  {'-' * 8}  {'-' * 18}  {'-' * 6}  -----",
                flush=True,
            )
        print(f"  {moment.at - cut_at:8.2f}  {moment.phase:<18}  {moment.subject:<6}  {moment.node}", flush=True)


def _print_step(text: str) -> None:
    print(f"* {text}", flush=True)


def _print_nothing(*_values: object) -> None:
    pass


def _print_outcome(outcome: DemoOutcome) -> None:
    from rich.console import Console
    from rich.table import Table

    move = outcome.move
    table = Table(title=f"Recovery after the power cut of {outcome.victim}, seconds from the cut")
    for column in ("", "on", "start asked", "QEMU running", "answers", "a client waited"):
        table.add_column(column, justify="left" if column in ("", "on") else "right")
    for recovery in outcome.recoveries:
        times = (recovery.start_asked, recovery.qemu_running, recovery.answers, recovery.gap)
        table.add_row(recovery.name, recovery.node or "-", *("-" if time is None else f"{time:.2f}" for time in times))
    console = Console(soft_wrap=True)
    console.print()
    console.print(table)
    same = "the same boot" if move.is_same_boot else "ANOTHER BOOT: it was restarted"
    console.print(
        f"live migration of {move.guest} from {move.source} to {move.target}: "
        f"a client waited {move.gap * 1000:.0f} ms at most, {same}"
    )
    if outcome.ran_twice:
        for sentence in outcome.ran_twice:
            console.print(f"RAN TWICE: {sentence}", style="bold red")
    else:
        console.print(
            f"no guest ever ran twice: {outcome.looks} checks of all QEMU processes by UUID, "
            f"at most {outcome.longest_pause * 1000:.0f} ms apart"
        )
    console.print(
        "everything was recovered" if outcome.all_back else "NOT EVERYTHING WAS RECOVERED",
        style=None if outcome.all_back else "bold red",
    )


def _print_next_steps(name: str, victim: str) -> None:
    print(f"""
The lab stays up. To explore it:
  kvmha lab status --name {name}                       nodes, guests, addresses
  kvmha lab shell --name {name} n1 pcs status          any command in a node; without one, a shell
  kvmha lab console --name {name} web1                 a guest's console (Ctrl-] leaves it)
  kvmha lab power --name {name} {victim} cycle             cut a node's power and give it back
  kvmha lab cut --name {name} n1 --link 0              cut a link; heal n1 restores it
  kvmha lab down --name {name}                         remove everything
In a checkout, use .venv/bin/python -m kvmha instead of kvmha.""")
