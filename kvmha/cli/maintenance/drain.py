"""kvmha drain: move all guests away from a node, and put it into standby."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.cli.maintenance.migration_progress import TerminalReporter
from kvmha.cli.output import ChangeReport
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.drain import (
    Drain,
    DrainResult,
    PlannedDrain,
    claim_node,
    name_other_domains,
    plan_drain,
    refuse_paused,
)
from kvmha.host import Host
from kvmha.policy.values.formats import format_count
from kvmha.record import plain
from kvmha.remedy import join


def handler(args: argparse.Namespace, host: Host) -> int:
    """Plan, refuse, drain, and print how that ended."""
    say = TerminalReporter(host, is_quiet=args.json).progress
    with claim_node(host, args.node, say, is_forced=args.override, is_dry_run=args.dry_run) as (context, operation):
        return operation.end(_drain(args, context))


def _drain(args: argparse.Namespace, context: MigrationContext) -> int:
    host = context.host
    node = context.check_node(args.node)
    planned = plan_drain(
        context,
        node,
        may_be_cold=args.cold,
        measures=not args.no_probe,
        is_forced=args.override and not args.dry_run,
        on_guest=_show_progress if sys.stderr.isatty() else None,
    )
    _clear_progress()
    if not args.cut_power:
        refuse_paused(context, node, planned.plan, is_forced=args.override)
    others = name_other_domains(context, node, _warn)
    if args.dry_run or not args.json:
        _print_plan(planned, node, others, as_json=args.json)
    if args.dry_run:
        is_refused = bool(planned.refusals) and not args.override
        if not args.json:
            _print_verdict(planned, node, is_refused=is_refused)
        return 2 if is_refused else 0
    if planned.refusals and not args.override:
        raise UserError(join("\n", (*planned.refusals, f"{node}: not drained (--override drains it anyway)")))
    if planned.refusals:
        print(f"kvmha: {node}: drained with --override in spite of: {'; '.join(planned.refusals)}", file=sys.stderr)
    reporter = TerminalReporter(host, planned.predictions, is_quiet=args.json)
    drain = Drain(context, node, planned.plan, reporter, cuts_power=args.cut_power)
    result = drain.run(is_forced=args.override)
    if not result.was_interrupted:
        reporter.progress(_format_result(result, node, others, is_in_standby=drain.is_in_standby))
    if args.json:
        moves = [plain(move.result()) for move in drain.moves]
        values = {"node": node, "is_empty": result.is_empty, "moves": moves, "left": drain.remaining_resources()}
        print(json.dumps({**values, "other_domains": others, "dry_run": False}))
    return 130 if result.was_interrupted else 0 if result.is_empty else 1


def _warn(message: str) -> None:
    print(f"kvmha: {message}", file=sys.stderr)


def _print_verdict(planned: PlannedDrain, node: str, *, is_refused: bool) -> None:
    """Print the end of a dry run."""
    if is_refused:
        print("\n".join((*planned.refusals, f"{node}: would not be drained (--override drains it anyway)")))
        return
    if planned.refusals:
        print(f"{node}: would be drained with --override in spite of: {'; '.join(planned.refusals)}")
    ChangeReport(is_json=False, is_dry_run=True).finish()


def _show_progress(guest: str, number: int, count: int) -> None:
    """Show on a terminal, in one line, which guest is looked at: each takes some seconds for each target."""
    print(f"\r\x1b[Kchecking {guest}, {number} of {count}", end="", file=sys.stderr, flush=True)


def _clear_progress() -> None:
    if sys.stderr.isatty():
        print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def _format_result(result: DrainResult, node: str, others: tuple[str, ...], *, is_in_standby: bool) -> str:
    if result.is_empty and others:
        return f"{node}: in standby after {result.seconds:.0f} s, but {', '.join(others)} still runs there"
    if result.is_empty:
        return f"{node}: empty and in standby after {result.seconds:.0f} s (kvmha undrain {node} ends that)"
    remaining = ", ".join((*result.remaining, *others))
    rest = "" if is_in_standby else " (it is not in standby)"
    return f"{node}: not empty after {result.seconds:.0f} s: {remaining} still runs there{rest}"


def _print_plan(planned: PlannedDrain, node: str, others: tuple[str, ...], *, as_json: bool) -> None:
    plan = planned.plan
    if as_json:
        values = {"node": node, **plain(plan), "said": planned.refusals, "other_domains": others}
        print(json.dumps({**values, "dry_run": True}))
        return
    count = len(plan.items)
    if count or not planned.refusals:
        print(f"{node}: {format_count(count, 'guest')}, {plan.at_once} at a time, about {plan.seconds:.0f} s")
    for item in plan.items:
        how = "shutdown and start" if item.is_cold else "live"
        also = [text for text in (item.touched, "this ends its backup" if item.ends_backup else "") if text]
        print(f"    {'; '.join((f'{item.guest} to {item.target}, {how}, {item.seconds:.0f} s', *also))}")
    sys.stdout.flush()
