"""kvmha survivor: show which node of a pair should survive a split, and set the fencing delay for it."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from kvmha.cli import cluster_options
from kvmha.cli.output import start_report
from kvmha.cluster.whatif import survivor
from kvmha.errors import UserError
from kvmha.features.reconcile import device_vote
from kvmha.features.reconcile.fence_delays import apply_delays, plan_for_timer
from kvmha.host import Host
from kvmha.policy.fencing.survivor import CHANGE, KEEP, SurvivorDecision
from kvmha.record import plain

WRONG_SURVIVOR = 1
"""The exit code if another node than the right one would survive, and nothing was changed."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print which node should survive, and change the delay with --apply."""
    if args.cib and (args.apply or args.if_coordinator):
        raise UserError("--cib: cannot be used with --apply or --if-coordinator")
    report = start_report(args)
    files = cluster_options.chosen_files(args)
    is_timer = args.if_coordinator and args.apply and not args.dry_run
    if args.if_coordinator and not survivor.is_coordinator(host):
        if is_timer and device_vote.is_asked(host):
            # Each node has its own mark.
            plan_for_timer(host, files)
        if args.json:
            report.finish(written=False, problem="")
        return 0
    plan = plan_for_timer(host, files) if is_timer else survivor.plan_survivor(host, files)
    if args.apply and not args.dry_run and not is_timer:
        device_vote.update_mark(host, plan.snapshot)
    survival = plan.decision
    is_written = False
    problem = ""
    is_applied = args.apply and survival.act == CHANGE
    if is_applied and not args.dry_run:
        try:
            apply_delays(host, plan, is_background=args.if_coordinator)
            is_written = True
        except survivor.ClusterChanged as error:
            problem = str(error)
    # A timer prints nothing if all is well.
    if not args.json and not (args.if_coordinator and survival.act == KEEP):
        for line in report_lines(survival, is_applied=is_applied, is_written=is_written, problem=problem):
            report.step(line)
        for unread in plan.snapshot.unread if args.cib else ():
            report.step(f"ignored: {unread}")
    report.finish(**plain(survival), written=is_written, problem=problem)
    if args.if_coordinator:
        # The next run checks again; a unit that fails every minute of an outage helps nobody.
        return 0
    return 0 if survival.act == KEEP or (is_applied and not problem) else WRONG_SURVIVOR


def report_lines(survival: SurvivorDecision, *, is_applied: bool, is_written: bool, problem: str) -> Iterator[str]:
    """Yield the lines for people."""
    yield survival.said
    if survival.choice is not None:
        for reason in survival.choice.reasons[1:]:
            yield f"    {reason}"
    for caution in survival.cautions:
        if caution.said != survival.said:
            yield f"!! {caution.said}"
    for device in sorted({*survival.delays, *survival.now}):
        previous = survival.now.get(device)
        wanted = survival.delays.get(device)
        if previous != wanted:
            to = f"pcmk_delay_base={wanted} instead of the configured delay" if wanted else "the configured delay"
            verb = "now has" if is_written else "would get" if is_applied and not problem else "needs"
            yield f"{device} {verb} {to}{f' (it had {previous})' if previous else ''}"
    if problem:
        yield f"!! {problem}"
    elif survival.act == CHANGE and not is_applied:
        yield "nothing was changed (--apply changes it)"
