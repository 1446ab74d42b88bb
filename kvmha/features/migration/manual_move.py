"""kvmha migrate as a whole: claim the guest, end what an earlier move has left, plan, and move it."""

from __future__ import annotations

from typing import Protocol

from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.actions.replication.storage_report import StorageCheck
from kvmha.errors import UserError
from kvmha.features.migration import disk_report
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.disk_copy import DiskCopyError, recover_disk_copy
from kvmha.features.migration.migrate import (
    MigrationResult,
    PlannedMigration,
    plan_migration,
    plan_shutdown,
    predict_planned,
    recover_failed_move,
    run_migration,
)
from kvmha.features.migration.supervision import Reporter
from kvmha.host import Host
from kvmha.policy.cluster.claims import MIGRATE
from kvmha.policy.migration_prediction import MigrationPrediction
from kvmha.record import Record
from kvmha.remedy import about, advise

FAILED = 1
INTERRUPTED = 130


class MoveRequest(Record):
    """What the command is asked for."""

    guest: str
    target: str | None
    """Without one, the best."""
    may_be_cold: bool
    copies_disks: bool
    is_overridden: bool
    measures_guest: bool
    measures_path: bool
    measures_disks: bool
    is_dry_run: bool
    cuts_power: bool = False
    """A cold migration does not wait for the guest's shutdown."""


class Operator(Protocol):
    """The person who moves a guest; ``speeds`` are those of the disks, as far as they were measured."""

    @property
    def reporter(self) -> Reporter:
        """What shows the progress."""

    def show_plan(self, plan: PlannedMigration, prediction: MigrationPrediction | None) -> None:
        """Show what is about to be done, or would be."""

    def show_failed_copy(self, plan: PlannedMigration, reason: str, speeds: list[StorageCheck]) -> None:
        """Show why the disks were not copied."""

    def show_result(self, plan: PlannedMigration, result: MigrationResult, speeds: list[StorageCheck]) -> None:
        """Show how the move has ended."""


def move_guest(host: Host, request: MoveRequest, operator: Operator) -> int:
    """Move a guest, and return the exit code. Raises UserError, CommandError."""
    with operate(
        host,
        "migrate",
        request.guest,
        kind=MIGRATE,
        details=request.target or "",
        is_dry_run=request.is_dry_run,
        remedy=advise("kvmha status", "shows where it runs") + "; the same command continues",
    ) as operation:
        context = _recover(host, request, operation, operator.reporter)
        context.measures_path = request.measures_path
        guest = GuestResource(context, request.guest)
        plan = _plan(context, guest, request)
        operator.show_plan(plan, predict_planned(context, guest, plan, measures=request.measures_guest))
        if not operation.proceed(by_transaction=True):
            return 0
        return operation.end(_move(context, guest, plan, request, operator))


def _recover(host: Host, request: MoveRequest, operation: Operation, reporter: Reporter) -> MigrationContext:
    """End what an earlier move of the guest has left, and return the cluster as it is then."""
    context = MigrationContext(host, is_dry_run=request.is_dry_run)
    may_change = not request.is_dry_run
    was_copying = recover_disk_copy(context, request.guest, may_change=may_change, report=reporter.progress)
    if was_copying or recover_failed_move(context, request.guest, may_change=may_change):
        operation.note_reverted()
        return MigrationContext(host)
    return context


def _plan(context: MigrationContext, guest: GuestResource, request: MoveRequest) -> PlannedMigration:
    target = request.target
    if target and (context.check_node(target),) == guest.nodes:
        raise UserError(about(guest.name, f"already runs on {target}"))
    plan = plan_migration(
        context,
        guest,
        target,
        may_be_cold=request.may_be_cold,
        copies_disks=request.copies_disks,
        is_forced=request.is_overridden and not request.is_dry_run,
    )
    if plan.refusals and not request.is_overridden:
        raise UserError(f"{'; '.join(plan.refusals)} (--override migrates {guest.name} anyway)")
    if plan.is_cold and not request.cuts_power:
        plan_shutdown(context, guest, plan).refuse_paused()
    return plan


def _move(
    context: MigrationContext, guest: GuestResource, plan: PlannedMigration, request: MoveRequest, operator: Operator
) -> int:
    speeds = disk_report.measure_source(context, plan) if request.measures_disks else []
    try:
        result = run_migration(
            context,
            guest,
            plan,
            operator.reporter,
            compares_performance=request.measures_guest,
            cuts_power=request.cuts_power,
        )
    except DiskCopyError as error:
        operator.show_failed_copy(plan, str(error), speeds)
        return FAILED
    if request.measures_disks and result.is_well and not result.was_interrupted:
        speeds += disk_report.measure_target(context, plan)
    operator.show_result(plan, result, speeds)
    if result.was_interrupted:
        return INTERRUPTED
    return 0 if result.is_well else FAILED
