"""kvmha update run: update the nodes, one after the other."""

from __future__ import annotations

import argparse
import contextlib
import sys
from functools import partial

from kvmha.cli import output
from kvmha.cli.maintenance.migration_progress import TerminalReporter
from kvmha.cli.maintenance.update_lines import difference_lines, plan_lines, status_lines
from kvmha.features.update import rolling_update
from kvmha.features.update.rolling_update import RollingUpdate, UpdateRequest, UpdateResult
from kvmha.host import Host


def run_update(args: argparse.Namespace, host: Host) -> int:
    """Update the nodes, and print how that goes."""
    request = UpdateRequest(
        node=args.node,
        continues=args.continues,
        pauses=args.pause,
        is_one_way=args.one_way,
        open_gates=tuple(args.open_gates),
        watched=tuple(args.watch),
        is_attended=sys.stdin.isatty(),
        is_dry_run=args.dry_run,
    )
    update = RollingUpdate(
        host,
        request,
        TerminalReporter(host, is_quiet=args.json),
        show_plans=lambda plans: output.print_wrapped(plan_lines(plans, ())),
        accepts_one_way=partial(_accepts_one_way, args),
    )
    with contextlib.redirect_stdout(sys.stderr if args.json else sys.stdout):
        result = update.run()
        _print_result(result, host.wall_clock())
    output.start_report(args).finish(
        result=result.ending,
        said=result.message,
        update=result.run,
        successor=result.successor,
        differences=result.run.differences if result.run is not None else result.differences,
    )
    return rolling_update.EXIT_CODES.get(result.ending, 0)


def _print_result(result: UpdateResult, now: float) -> None:
    if result.ending in rolling_update.EXIT_CODES:
        print(f"kvmha: {result.message}", file=sys.stderr, flush=True)
    elif result.ending == rolling_update.FINISHED and result.run is not None:
        output.print_wrapped(status_lines(result.run, now))
    else:
        output.print_wrapped(difference_lines(result.differences))
        print(result.message)


def _accepts_one_way(args: argparse.Namespace, problem: str) -> bool:
    """Tell whether to go on although guests cannot return to old nodes, or those cannot join again."""
    print(f"no way back to the old version: {problem}", flush=True)
    if args.one_way or not sys.stdin.isatty():
        return bool(args.one_way)
    try:
        answer = input("Go on all the same? [y/N] ")
    except EOFError:
        return False
    return answer.strip().lower() in ("y", "yes")
