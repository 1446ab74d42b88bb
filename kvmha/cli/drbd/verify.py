"""kvmha drbd verify: compare the replicas of a resource while it is in use."""

from __future__ import annotations

import argparse

from kvmha.actions.replication import storage_report, verify, verify_timer
from kvmha.actions.replication.verify import Comparison
from kvmha.cli import output
from kvmha.cli.drbd.terminal import ProgressLine
from kvmha.cli.storage_report import print_checks
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.values.formats import format_kib


def run(args: argparse.Namespace, host: Host) -> int:
    """Compare one resource after the other; return 0 if all replicas are equal."""
    if args.due:
        return _run_due(args, host)
    if bool(args.resource) == args.everything:
        raise UserError("give either the name of a resource, or --all")
    if args.report is not None:
        storage_report.check_report_path(args.report)
    report = output.start_report(args)
    names = verify.list_own_resources(host) if args.everything else [args.resource]
    if not names:
        report.step("this node has no resource to compare")
    if args.dry_run:
        return _print_plan(args, [verify.plan_comparison(host, name) for name in names], report)
    line = ProgressLine(is_quiet=args.json)
    results = verify.compare_all(host, names, line.show, line.close)
    checks, differs = verify.check_disks(host, names, reads_checksums=bool(args.report), measures=args.measure_disks)
    are_equal = all(result.differs_kib == 0 for result in results) and not differs
    if results and not args.json:
        _print_results(results)
        print_checks(checks)
    report.finish(verified=results, **({"storage": checks} if checks else {}))
    if args.report:
        verify.write_report(host, args.report, results, checks, has_passed=are_equal)
    return 0 if are_equal else 1


def _run_due(args: argparse.Namespace, host: Host) -> int:
    if args.resource or args.everything or args.report or args.measure_disks or args.dry_run or args.json:
        raise UserError("--due: takes no resource and no other option")
    return int(bool(verify_timer.run_due(host, print)))


def _print_plan(args: argparse.Namespace, comparisons: list[Comparison], report: output.ChangeReport) -> int:
    for comparison in comparisons:
        if comparison.trouble:
            report.step(f"{comparison.resource}: cannot be compared: {comparison.trouble}")
        else:
            report.step(f"{comparison.resource}: would compare {format_kib(comparison.size_kib)}")
        if args.measure_disks:
            report.step(f"{comparison.resource}: would measure how fast its disks read")
    if args.report:
        report.step(f"would write {args.report}")
    report.finish(verified=comparisons)
    return 1 if any(comparison.trouble for comparison in comparisons) else 0


def _print_results(results: list[Comparison]) -> None:
    output.print_table(("resource", "size", "differs", "took", ""), map(verify.format_cells, results))
    for result in results:
        if result.differs_kib:
            print(verify.describe_result(result))
