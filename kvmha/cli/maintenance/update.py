"""kvmha update plan and status: what an update would do, and how far it is."""

from __future__ import annotations

import argparse
import json

from kvmha.cli import output
from kvmha.cli.maintenance.update_lines import plan_lines, status_lines
from kvmha.cluster.html.report_file import write_report
from kvmha.features.update import handover, node_membership, report_page
from kvmha.features.update import plan as update_plan
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.drills.drill_gates import GATE_KEYS
from kvmha.policy.maintenance.update_run import STOPPED
from kvmha.record import plain

OBSTRUCTED = 1
"""The exit code of a plan that something speaks against."""


def print_plan(args: argparse.Namespace, host: Host) -> int:
    """Print the plan."""
    access = NodeAccess(host)
    plans = update_plan.plan_update(access, update_plan.choose_nodes(host, args.node))
    closed = [gate for gate in update_plan.check_gates(access) if not gate.is_well]
    if args.json:
        values = [{**plain(plan), "seconds": round(plan.seconds)} for plan in plans]
        print(json.dumps({"nodes": values, "closed_gates": plain(closed, GATE_KEYS)}, indent=2))
    else:
        output.print_wrapped(plan_lines(plans, closed))
    return OBSTRUCTED if closed or any(plan.problems for plan in plans) else 0


def print_status(args: argparse.Namespace, host: Host) -> int:
    """Print the update that is under way, or the last one."""
    access = NodeAccess(host)
    run = handover.read_current_run(access)
    if args.html and run is not None:
        write_report(host, args.html, report_page.render_html(run, host.wall_clock()))
    if args.json:
        print(json.dumps(plain(run), indent=2))
    elif run is None:
        print("no update was run yet")
    else:
        state = node_membership.describe_safe_state(access, run) if run.state == STOPPED else ""
        output.print_wrapped(status_lines(run, host.wall_clock(), state))
    return 0
