"""kvmha cluster shutdown: stop the guests in order, and switch all nodes off."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator

from kvmha.cli.messages import confirm
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.power import shutdown
from kvmha.host import Host
from kvmha.policy.maintenance.shutdown import NOTICE_S, format_waves
from kvmha.policy.values.formats import format_duration


def shut_down(args: argparse.Namespace, host: Host) -> int:
    """Print the plan, have it confirmed, and begin."""
    report = start_report(args)
    if args.boot and args.dry_run:
        raise UserError("--dry-run: cannot be used with --boot")
    if args.boot:
        shutdown.finish_after_boot(host, report.step)
        return 0

    def approve(plan: shutdown.ShutdownPlan) -> None:
        for line in _format_plan(plan):
            report.step(line)
        is_upsmon = args.ups and args.confirm is None and not sys.stdin.isatty()
        only_shows = args.dry_run and args.confirm is None
        if not is_upsmon and not only_shows:
            confirm(plan.cluster, args.confirm, f"The cluster {plan.cluster} is shut down.")

    plan = shutdown.shut_down(host, approve, is_ups=args.ups, is_dry_run=args.dry_run)
    if not args.dry_run:
        report.step(f"the shutdown has begun (journalctl --follow --unit={shutdown.UNIT} shows it)")
    report.finish(
        cluster=plan.cluster,
        nodes=plan.nodes,
        waves=plan.waves,
        seconds=plan.seconds,
        drains=plan.request.drains,
        ups=plan.ups,
        warning_s=plan.warning_s,
        notes=plan.notes,
    )
    return 0


def _format_plan(plan: shutdown.ShutdownPlan) -> Iterator[str]:
    yield from plan.notes
    if plan.request.drains:
        yield f"{plan.nodes[0]}: only this node's UPS fails, so its guests move away and it alone powers off"
        return
    yield f"shut down: {format_waves(plan.waves)}"
    yield f"power off: {', '.join(plan.nodes)}, after {format_duration(plan.seconds)} at most"
    if plan.warning_s is not None:
        needed_s = plan.seconds + NOTICE_S
        verdict = "in time" if plan.warning_s >= needed_s else f"too late, {format_duration(needed_s)} are needed"
        yield f"{plan.ups or 'the UPS'} warns with {format_duration(plan.warning_s)} left: {verdict}"
