"""kvmha rto: show how long each guest is away after the loss of its node, predicted and measured, and its limit."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.actions.status import check_table, recovery_limits
from kvmha.actions.status.cluster_status import gather_status
from kvmha.cli import cluster_options, output
from kvmha.cluster.downtime import outage_history
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery.outage_end import ANSWERS, UNTIL_IT_RUNS
from kvmha.policy.recovery.recovery_objectives import (
    BREAKS,
    KEEPS,
    NOT_PROMISED,
    UNKNOWN,
    MeasuredRecovery,
    RecoveryObjective,
)
from kvmha.policy.values.formats import format_age, format_seconds
from kvmha.problem import WELL
from kvmha.record import plain

PROMISE_BROKEN = 1
"""The exit code if a recovery limit would not be kept."""

COLUMNS = ("guest", "predicted", "last", "median", "times", "measured", "limit", "verdict")

VERDICTS = {KEEPS: "within its limit", BREAKS: "misses its limit", NOT_PROMISED: "no limit"}
"""People read plainer words than those that programs know from --json."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the recovery times of all guests."""
    snapshot, status = gather_status(host, cluster_options.chosen_files(args))
    entries = recovery_limits.compare_with_limits(host, snapshot, status, _gather_measurements(args, host, snapshot))
    report = output.start_report(args)
    if args.alert and args.dry_run:
        for alert in recovery_limits.find_alerts(host, entries):
            report.step(f"would send the alert: {alert.sentence}")
    elif args.alert:
        recovery_limits.send_alerts(host, entries)
    if args.json:
        # Scripts read a list here, which has no place for the key dry_run.
        print(json.dumps(plain(entries), indent=2))
    else:
        with_boot = {guest.name for guest in snapshot.guests if guest.boot_s}
        output.print_table(COLUMNS, (_table_row(entry, has_boot_time=entry.guest in with_boot) for entry in entries))
        output.print_wrapped(f"{entry.guest}: {entry.said}" for entry in entries if entry.said)
        output.print_wrapped(f"{entry.guest}: {entry.wait}" for entry in entries if entry.wait)
        output.print_wrapped(f"{entry.guest}: {saving}" for entry in entries for saving in entry.boot_savings)
        failed = (point for point in status.points if point.code == check_table.POINT and point.level != WELL)
        output.print_wrapped(point.said + "; remedy: " + point.remedy for point in failed)
        report.finish()
    return PROMISE_BROKEN if any(entry.verdict in (BREAKS, UNKNOWN) for entry in entries) else 0


def _gather_measurements(
    args: argparse.Namespace, host: Host, snapshot: ClusterSnapshot
) -> tuple[MeasuredRecovery, ...]:
    """Return the measurements: of this node's drills for a saved cluster, else of all nodes' drills and journals."""
    if args.cib:
        return outage_history.read_drill_outages(host).measured
    measured, silent = outage_history.gather_cluster_outages(host, snapshot, only_here=args.here)
    for node, reason in silent.items():
        print(f"kvmha: {node}: cannot read its measurements: {reason}", file=sys.stderr)
    return measured


def _table_row(entry: RecoveryObjective, *, has_boot_time: bool) -> tuple[str, ...]:
    age = format_age(entry.age_s) if entry.age_s is not None else "never"
    times = (format_seconds(entry.foretold_s), entry.last, format_seconds(entry.median_s))
    verdict = VERDICTS.get(entry.verdict, entry.verdict)
    counts_boot = entry.ended_by in ANSWERS if entry.count else has_boot_time
    if entry.verdict == KEEPS and not counts_boot:
        verdict += f" {UNTIL_IT_RUNS}"
    return entry.guest, *times, str(entry.count), age, format_seconds(entry.limit_s), verdict
