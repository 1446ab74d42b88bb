"""Migrate one guest: plan it, copy its disks if that is wanted, have Pacemaker move it, and check it afterwards."""

from __future__ import annotations

from kvmha.actions.guest_config.blocked_guest import BlockedGuest, find_source
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.actions.guest_data.guest_shutdown import GuestShutdown, NotShutDownError, advise_power_cut
from kvmha.actions.pools import waiting_writes
from kvmha.errors import UserError
from kvmha.features.migration import disks, guest_check, placement_check
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.disk_copy import DiskCopy
from kvmha.features.migration.pacemaker_move import MOVED, PacemakerMove
from kvmha.features.migration.prediction import measure_dirty_mib_s, predict_for_guest
from kvmha.features.migration.preflight import choose_target
from kvmha.features.migration.supervision import Reporter, run_move
from kvmha.host.interruption import Undisturbed
from kvmha.policy import migration_preflight
from kvmha.policy.migration import migration_devices
from kvmha.policy.migration.disk_copy_plan import DiskCopyPlan
from kvmha.policy.migration_prediction import MigrationPrediction
from kvmha.policy.migration_preflight import Preflight, PreflightContext
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.remedy import about, join
from kvmha.store import decision_journal


class PlannedMigration(Record):
    """How a guest would get to the target that was named or chosen."""

    view: PreflightContext
    preflight: Preflight
    is_cold: bool
    disk_copy: DiskCopyPlan | None = None
    refusals: tuple[str, ...] = ()
    """What speaks against a move that is possible: another guest loses its place, or this one would be moved back."""


class MigrationResult(Record):
    """How a migration ended."""

    move: PacemakerMove
    is_well: bool
    """The guest has arrived, and is well."""
    checks: tuple[Problem, ...] = ()
    was_interrupted: bool = False
    disk_copy: DiskCopy | None = None


def recover_failed_move(context: MigrationContext, name: str, *, may_change: bool) -> bool:
    """Free a guest that a failed migration has blocked, if it can stay on its node; return whether that was done.

    Any other is freed by its next move. Raises CommandError.
    """
    source = find_source(context.document.root, context.status.resource(name))
    if not source or not may_change:
        return False
    blocked = BlockedGuest(context.host, context.document, name, source)
    if blocked.predict(stays=True):
        return False
    blocked.free()
    return True


def plan_migration(
    context: MigrationContext,
    guest: GuestResource,
    target: str | None = None,
    *,
    may_be_cold: bool = False,
    copies_disks: bool = False,
    is_forced: bool = False,
) -> PlannedMigration:
    """Return the plan for a guest, to the best target if none is named. Raises UserError for a move that would fail.

    ``is_forced`` notes in the journal and the system's log that the plan is carried out in spite of its refusals.
    """
    context.copies_disks = copies_disks
    for node in guest.nodes:
        waiting_writes.refuse_guest_stop(context.host, context.document, guest.name, node)
    view, preflight = choose_target(context, guest, target)
    may_be_cold = may_be_cold or copies_disks
    refuse_impossible(preflight, may_be_cold=may_be_cold or guest.param("migration_mode") == "cold")
    disk_copy = disks.plan_disk_copy(context, guest, view.target) if copies_disks else None
    refusals = (
        *(reason.said for reason in preflight.reasons if reason.code == migration_preflight.RETURNS),
        *placement_check.move_refusals(context, guest.name, view.target, is_forced=is_forced),
    )
    if is_forced:
        for refusal in refusals:
            message = f"migrate {guest.name} {view.target} --override, against {refusal}"
            decision_journal.log_warning(message, guests=(guest.name,), target=view.target)
    return PlannedMigration(
        view=view,
        preflight=preflight,
        is_cold=may_be_cold or preflight.verdict == migration_devices.COLD,
        disk_copy=disk_copy,
        refusals=refusals,
    )


def plan_shutdown(context: MigrationContext, guest: GuestResource, plan: PlannedMigration) -> GuestShutdown:
    """Return the shutdown with which a cold migration begins."""
    option = "--cold" if plan.disk_copy is None else "--copy-disks"
    power_cut = advise_power_cut("migrate", guest.name, plan.view.target, option, "--cut-power")
    return GuestShutdown(context.host, context.document, guest.name, guest.source, power_cut=power_cut)


def predict_planned(
    context: MigrationContext, guest: GuestResource, plan: PlannedMigration, *, measures: bool
) -> MigrationPrediction | None:
    """Return what a planned migration takes; None for a cold one, and for a guest whose memory is not known."""
    view = plan.view
    if plan.is_cold or not view.guest.memory_mib:
        return None
    target = "" if context.is_dry_run else view.target
    dirty_mib_s = measure_dirty_mib_s(guest) if measures else None
    return predict_for_guest(guest, view.path, memory_mib=view.guest.memory_mib, dirty_mib_s=dirty_mib_s, target=target)


def refuse_impossible(preflight: Preflight, *, may_be_cold: bool) -> None:
    """Raise UserError for a move that would fail, and for one with downtime that nobody asked for."""
    if preflight.verdict == migration_devices.REFUSED:
        reasons = [reason for reason in preflight.reasons if reason.level == migration_devices.RULES_OUT]
        raise UserError(join("; ", (reason.said for reason in reasons)))
    if preflight.verdict == migration_devices.COLD and not may_be_cold:
        reasons = [reason for reason in preflight.reasons if reason.level == migration_devices.FORBIDS]
        why = "; ".join(reason.said for reason in reasons)
        raise UserError(
            about(preflight.guest, f"cannot migrate live: {why} (--cold shuts it down and starts it there)")
        )


def run_migration(
    context: MigrationContext,
    guest: GuestResource,
    plan: PlannedMigration,
    reporter: Reporter,
    *,
    compares_performance: bool = True,
    cuts_power: bool = False,
) -> MigrationResult:
    """Carry out a plan, and return how that ended.

    Raises DiskCopyError if the disks were not copied, and KeyboardInterrupt if that was interrupted: the guest then
    runs where it was. Raises CommandError if the cluster refuses the move.
    """
    if not plan.is_cold:
        return _run_move(context, guest, plan, reporter, compares_performance=compares_performance)
    began = context.host.now()
    try:
        with plan_shutdown(context, guest, plan).shut_down(reporter.progress, cuts_power=cuts_power):
            shutdown_s = context.host.now() - began
            # A guest that boots does other things than one that ran for long, and tells nothing about the node.
            result = _run_move(context, guest, plan, reporter, compares_performance=False)
    except NotShutDownError as error:
        move = PacemakerMove(context, guest, plan.view.target, is_cold=True)
        move.give_up(error)
        return MigrationResult(move=move, is_well=False)
    result.move.shutdown_s = shutdown_s
    return result


def _run_move(
    context: MigrationContext,
    guest: GuestResource,
    plan: PlannedMigration,
    reporter: Reporter,
    *,
    compares_performance: bool,
) -> MigrationResult:
    target = plan.view.target
    disk_copy = None
    if plan.disk_copy is not None:
        disk_copy = DiskCopy(context, guest, target, plan.disk_copy, report=reporter.progress)
        with Undisturbed():
            disk_copy.run()
            move = PacemakerMove(context, guest, target, is_cold=plan.is_cold, stopped_s=disk_copy.elapsed)
            disk_copy.hand_over(move.start)
    else:
        move = PacemakerMove(context, guest, target, is_cold=plan.is_cold)
    before = guest_check.sample_performance(context, guest, guest.source) if compares_performance else None
    was_interrupted = run_move(context, move, reporter)
    checks: tuple[Problem, ...] = ()
    is_well = False
    if move.state == MOVED:
        checks = guest_check.check_guest(context, move)
        is_well = all(check.is_well for check in checks)
        if disk_copy is not None:
            disk_copy.remove_state()
        # What is worse than before is told, and no failure.
        checks += guest_check.compare_performance(context, move, before) if is_well else ()
    return MigrationResult(
        move=move, is_well=is_well, checks=checks, was_interrupted=was_interrupted, disk_copy=disk_copy
    )
