"""kvmha migrate: move a guest to another node, through Pacemaker."""

from __future__ import annotations

import argparse
import json
import sys
from typing import TYPE_CHECKING

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.replication.storage_report import StorageCheck, check_report_path
from kvmha.cli.migration_progress import TerminalReporter, format_result
from kvmha.cli.output import ChangeReport
from kvmha.cli.preflight import print_prediction, target_of
from kvmha.cli.storage_report import print_checks
from kvmha.errors import UserError
from kvmha.features.migration import disk_report
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.disk_copy import DiskCopyError, recover_disk_copy
from kvmha.features.migration.migrate import plan_migration, predict_planned, recover_failed_move, run_migration
from kvmha.features.migration.pacemaker_move import STAYED
from kvmha.features.migration.preflight import VERDICTS
from kvmha.policy import migration_devices
from kvmha.policy.claims import MIGRATE
from kvmha.policy.formats import format_bytes
from kvmha.record import plain
from kvmha.remedy import about, advise

if TYPE_CHECKING:
    from kvmha.actions.command_frame.frame import Operation
    from kvmha.features.migration.migrate import MigrationResult, PlannedMigration
    from kvmha.host import Host
    from kvmha.policy.migration_prediction import MigrationPrediction


def handler(args: argparse.Namespace, host: Host) -> int:
    """Plan, refuse, migrate, and print how that ended."""
    target = target_of(args)
    if (args.report is not None or args.measure_disks) and not args.copy_disks:
        raise UserError("--report and --measure-disks only work with --copy-disks (add that option)")
    if args.report is not None:
        check_report_path(args.report)
    with operate(
        host,
        "migrate",
        args.guest,
        kind=MIGRATE,
        details=target or "",
        is_dry_run=args.dry_run,
        remedy=advise("kvmha status", "shows where it runs") + "; the same command continues",
    ) as operation:
        return operation.end(_migrate(args, host, target, operation))


def _migrate(args: argparse.Namespace, host: Host, target: str | None, operation: Operation) -> int:
    reporter = TerminalReporter(host, is_quiet=args.json)
    context = MigrationContext(host, is_dry_run=args.dry_run)
    may_change = not args.dry_run
    was_copying = recover_disk_copy(context, args.guest, may_change=may_change, report=reporter.progress)
    if was_copying or recover_failed_move(context, args.guest, may_change=may_change):
        operation.note_reverted()
        context = MigrationContext(host)
    context.measures_path = args.measure_path
    guest = context.guest(args.guest)
    if target and (context.check_node(target),) == guest.nodes:
        raise UserError(about(guest.name, f"already runs on {target}"))
    is_forced = args.override and not args.dry_run
    plan = plan_migration(
        context, guest, target, may_be_cold=args.cold, copies_disks=args.copy_disks, is_forced=is_forced
    )
    if plan.refusals and not args.override:
        raise UserError(f"{'; '.join(plan.refusals)} (--override migrates {guest.name} anyway)")
    prediction = predict_planned(context, guest, plan, measures=not args.no_probe)
    if args.dry_run or not args.json:
        _print_plan(plan, prediction, as_json=args.json)
    if not operation.proceed(by_transaction=True):
        if not args.json:
            ChangeReport(is_json=False, is_dry_run=True).finish()
        return 0
    reporter.predictions = {guest.name: prediction}
    speeds = disk_report.measure_source(context, plan) if args.measure_disks else []
    try:
        result = run_migration(context, guest, plan, reporter, compares_performance=not args.no_probe)
    except DiskCopyError as error:
        print(f"kvmha: {guest.name}: not migrated: {error}", file=sys.stderr)
        if args.json:
            print(json.dumps({"guest": guest.name, "result": STAYED, "reason": str(error), "dry_run": False}))
        if args.report:
            disk_report.write_report(host, args.report, plan, f"not migrated: {error}", speeds, has_passed=False)
        return 1
    if args.measure_disks and result.is_well and not result.was_interrupted:
        speeds += disk_report.measure_target(context, plan)
    _print_result(result, prediction, speeds, as_json=args.json)
    if args.report:
        checks = [*disk_report.copy_checks(result), *speeds]
        disk_report.write_report(host, args.report, plan, format_result(result.move), checks, has_passed=result.is_well)
    return 130 if result.was_interrupted else 0 if result.is_well else 1


def _print_plan(plan: PlannedMigration, prediction: MigrationPrediction | None, *, as_json: bool) -> None:
    preflight = plan.preflight
    files = plan.disk_copy.files if plan.disk_copy is not None else ()
    if as_json:
        values = {"is_cold": plan.is_cold, "forecast": plain(prediction), "copies": plain(files)}
        print(json.dumps({**plain(preflight), **values, "dry_run": True}))
        return
    verdict = VERDICTS[migration_devices.COLD if plan.is_cold else preflight.verdict]
    print(f"{preflight.guest}: {verdict}, from {preflight.source} to {preflight.target}")
    for reason in preflight.reasons:
        if reason.effect != migration_devices.ALLOWS:
            print("    " + reason.said)
    for file in files:
        print(f"    {file.path}: copied, {format_bytes(file.allocated)}")
    print_prediction(prediction)
    sys.stdout.flush()


def _print_result(
    result: MigrationResult, prediction: MigrationPrediction | None, speeds: list[StorageCheck], *, as_json: bool
) -> None:
    move = result.move
    disk_copy = result.disk_copy
    if as_json:
        values = {**plain(move.result()), "forecast": plain(prediction), "check": plain(result.checks)}
        if disk_copy is not None:
            values["copied"] = [{"path": file.path, **plain(copied)} for file, copied in disk_copy.copied_files()]
            values["set_aside"] = disk_copy.renamed
            values["storage"] = plain(speeds)
        print(json.dumps({**values, "dry_run": False}))
        return
    print(format_result(move))
    for check in result.checks:
        print(f"    {check.message}")
    if disk_copy is not None:
        for path, new_name in disk_copy.renamed.items():
            print(f"    {path}: renamed to {new_name} on {move.source}, so only {move.target} can start the guest")
    print_checks(speeds)
