"""kvmha cluster setup, and kvmha node add, replace and remove: the commands that prepare hosts by root's ssh."""

from __future__ import annotations

import argparse
import functools
import sys
from collections.abc import Callable

from kvmha.cli.configuration import cluster_apply
from kvmha.cli.maintenance.migration_progress import TerminalReporter
from kvmha.cli.output import start_report
from kvmha.features.apply import cluster_setup, difference_lines, node_join, node_removal
from kvmha.features.apply.apply_steps import ApplyError, ApplyOptions
from kvmha.features.apply.cluster_setup import SetupResult
from kvmha.features.apply.host_preparation import CertificateOptions
from kvmha.host import Host
from kvmha.remedy import advise, with_remedy


def set_up(args: argparse.Namespace, host: Host) -> int:
    """Set the cluster up, or bring it up to date. Raises UserError if that is refused."""
    return _run(args, functools.partial(cluster_setup.set_up, host, args.description))


def join_node(args: argparse.Namespace, host: Host) -> int:
    """Add a node, or replace its host. Raises UserError if that is refused."""
    return _run(args, functools.partial(node_join.join_node, host, args.join_as, args.node, args.description))


def remove_node(args: argparse.Namespace, host: Host) -> int:
    """Let a node leave. Raises UserError if that is refused."""
    reporter = TerminalReporter(host, is_quiet=args.json)
    return _run(args, functools.partial(node_removal.remove_node, host, args.node, args.description, reporter))


def _run(args: argparse.Namespace, work: Callable[[ApplyOptions, CertificateOptions], SetupResult]) -> int:
    report = start_report(args)
    try:
        result = work(cluster_apply.chosen_options(args, report), cluster_apply.chosen_certificates(args))
    except ApplyError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        return cluster_apply.FAILED
    if result.plan is None or result.applied is None:
        to_do = result.plan.to_do() if result.plan is not None else ()
        if to_do:
            report.step(f"would apply: {', '.join(difference_lines.list_subjects(to_do))}")
        report.finish(to_do=[difference.item.id for difference in to_do])
        return 0
    kept = [difference.item.id for difference in result.plan.comparison.by_hand()]
    if kept:
        report.step(
            with_remedy(
                f"not in the description, and kept: {', '.join(kept)}",
                "see " + advise(("kvmha", "cluster", "diff", args.description)),
            )
        )
    code = cluster_apply.print_applied(result.plan, result.applied, report, is_fencing_proven=result.is_fencing_proven)
    tests = {
        "not all fence devices answer": result.is_fencing_proven,
        "not all test alerts have arrived": result.have_alerts_arrived,
    }
    for problem in (problem for problem, has_passed in tests.items() if not has_passed):
        print(f"kvmha: {problem} (correct cluster.yaml, then run this command again)", file=sys.stderr)
        code = cluster_apply.FAILED
    return code
