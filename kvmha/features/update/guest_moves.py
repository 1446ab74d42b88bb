"""Move the guests of a node that is updated: away, and back again; and prove that they could return to an old one."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from kvmha.actions.command_frame import claims
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.drain import CLAIM_WAIT_S, Drain, claim_node, name_other_domains, plan_drain, undrain
from kvmha.features.migration.migrate import plan_migration, run_migration
from kvmha.features.migration.supervision import Reporter
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import MIGRATE, READ, describe
from kvmha.policy.migration_preflight import RETURNS
from kvmha.remedy import about, without_subject
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves

IDLE_LIMIT_S = 600.0
"""Seconds for moves to end that an interrupted run has left under way."""

CLAIM_INTERVAL_S = 5.0

MAX_TRIALS = 3
"""So many guests are tried at most: some may run on certain nodes only."""


class GuestMoves:
    """Moves guests, and prints how that goes to a reporter."""

    def __init__(self, host: Host, reporter: Reporter) -> None:
        self.host = host
        self.reporter = reporter

    def finish_interrupted_moves(self, guests: Iterable[str]) -> None:
        """Wait for the moves that a killed run has begun, and clean up after them. Raises CommandError."""
        LiveCluster(self.host).wait_until_idle(timeout=IDLE_LIMIT_S)
        remove_orphaned_moves(self.host, guests, timeout=IDLE_LIMIT_S)

    def names_on(self, node: str) -> tuple[str, ...]:
        """Return the guests that a node runs."""
        return tuple(guest.name for guest in list_guests_on(MigrationContext(self.host), node))

    def existing(self, guests: Iterable[str]) -> tuple[str, ...]:
        """Return those guests that nobody has removed or stopped meanwhile."""
        live = LiveCluster(self.host).records
        resources = filter(None, map(live.resource, guests))
        return tuple(
            resource.id for resource in resources if live.effective(resource).meta.get("target-role") != "Stopped"
        )

    def drain(self, node: str) -> None:
        """Move all guests away from a node, and put it into standby. Raises UserError if one stays, CommandError."""
        context = MigrationContext(self.host)
        status = context.status.node(node)
        if status is not None and status.is_standby:
            LiveCluster(self.host).wait_until_idle(timeout=IDLE_LIMIT_S)
            remaining = self.names_on(node)
        else:
            with claim_node(self.host, node, self.reporter.progress, waits=True) as (context, _operation):
                planned = plan_drain(context, node)
                name_other_domains(context, node, self.reporter.warning)
                if planned.refusals:
                    raise UserError(about(node, f"cannot be drained: {'; '.join(planned.refusals)}"))
                result = Drain(context, node, planned.plan, self.reporter).run()
            if result.was_interrupted:
                raise KeyboardInterrupt
            remaining = result.remaining
        if remaining:
            raise UserError(about(node, f"not empty: {', '.join(remaining)} still runs there"))

    def wait_for_commands(self, node: str) -> None:
        """Wait until no command runs on a node that its end would harm. Raises UserError, CommandError."""
        for _ in self.host.poll(CLAIM_WAIT_S, CLAIM_INTERVAL_S):
            held = [claim for claim in claims.query(NodeAccess(self.host)) if claim.node == node and claim.kind != READ]
            if not held:
                return
        raise UserError(about(node, f"a command still runs there: {describe(held[0], self.host.wall_clock())}"))

    def undrain(self, node: str) -> None:
        """Let the cluster use a node again, if it does not yet. Raises CommandError."""
        context = MigrationContext(self.host)
        status = context.status.node(node)
        if status is not None and status.is_standby:
            undrain(context, node)

    def migrate(self, name: str, target: str) -> str:
        """Migrate a guest live; return why that was not possible, or nothing. Raises CommandError."""
        try:
            with operate(self.host, "update run", name, kind=MIGRATE, wait_s=CLAIM_WAIT_S, say=self.reporter.progress):
                return self._migrate(name, target)
        except HeldError as error:
            return without_subject(name, error)

    def _migrate(self, name: str, target: str) -> str:
        context = MigrationContext(self.host)
        guest = GuestResource(context, name)
        if guest.nodes == (target,):
            return ""
        try:
            plan = plan_migration(context, guest, target)
        except UserError as error:
            return without_subject(name, error)
        # That the cluster would move it back speaks against a move of its own, and not against a trial.
        returns = {reason.said for reason in plan.preflight.reasons if reason.code == RETURNS}
        refusals = [refusal for refusal in plan.refusals if refusal not in returns]
        if refusals or plan.is_cold:
            return "; ".join(refusals) or "it cannot migrate live"
        result = run_migration(context, guest, plan, self.reporter, compares_performance=False)
        self.reporter.move_over(result.move)
        if result.was_interrupted:
            raise KeyboardInterrupt
        failed = [check.said for check in result.checks if not check.is_well]
        return "" if result.is_well else result.move.reason or "; ".join(failed) or result.move.state

    def bring_back(self, node: str, guests: Iterable[str]) -> None:
        """Migrate guests back to their node. Raises UserError if one cannot return, CommandError."""
        for name in self.existing(guests):
            reason = self.migrate(name, node)
            if reason:
                raise UserError(about(name, f"cannot return to {node}: {reason}"))

    def find_way_back_problem(self, updated: str, old_nodes: Sequence[str]) -> str:
        """Migrate one guest between an updated node and an old one in both directions.

        Return why none can migrate to an old node; empty if one can, or there is none. Raises UserError if none can
        migrate to the updated node, CommandError.
        """
        pairs = [(name, old) for name in self.names_on(updated) for old in old_nodes]
        # Without a guest of its own, one of an old node comes and goes.
        pairs = pairs or [(name, old) for old in old_nodes for name in self.names_on(old)]
        errors_there = []
        errors_back = []
        for name, old in pairs[:MAX_TRIALS]:
            if reason := self.migrate(name, updated):
                errors_there.append(f"{name}: cannot migrate from {old} to {updated}: {reason}")
            elif reason := self.migrate(name, old):
                errors_back.append(f"{name}: cannot migrate from {updated} to {old}: {reason}")
            else:
                return ""
        if errors_there and not errors_back:
            raise UserError(errors_there[0])
        return next(iter(errors_back), "")
