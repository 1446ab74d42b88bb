"""Run one drill: observe, inject the fault, wait for its effect, revert it, wait for the recovery, and evaluate.

Invariant: a fault is reverted whatever ends the drill, a broken invariant and ^C included; only a runner that is
killed leaves that to the target's timer and to the next command.
"""

from __future__ import annotations

from collections.abc import Callable

import kvmha
from kvmha.cluster.downtime import drill_records, drill_store
from kvmha.cluster.downtime.drill_records import (
    ABORTED,
    BROKEN,
    ERROR,
    LATE,
    PASSED,
    SURVIVED,
    UNDISTURBED,
    DrillResult,
    DrillSpec,
    Outcome,
)
from kvmha.cluster.downtime.write_check import Writers
from kvmha.errors import UserError
from kvmha.features.drill import cluster_watch, effect, evaluation, inject, revert
from kvmha.features.drill.catalogue import POWER_CUT
from kvmha.features.drill.context import TICK_S, DrillContext, DrillInputs, DrillStopped
from kvmha.features.drill.evaluation import Baseline
from kvmha.features.drill.level_check import LevelCheck
from kvmha.features.drill.node_observer import OBSERVE, Observing
from kvmha.host import SIGTERM, CommandError, Host
from kvmha.host.interruption import InterruptHandler
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.observer_streams import ObserverStreams
from kvmha.remedy import about
from kvmha.tools.network.service_clients import Clients

BASELINE_S = 3.0
"""Everybody looks for so long before anything is done: clocks are measured, and a guest that ran twice is seen."""

FIRST_ANSWER_S = 60.0
"""A node may need so long to log in and take its first look, and a service to acknowledge its first record: on machines
whose processor is emulated a program takes ten seconds to start."""

SETTLE_S = 5.0
"""What nobody should notice is watched for so long after it has been undone."""

INTERRUPTED = "interrupted"

OBSERVER = OBSERVE.format_command(Observing(is_drill=True))


class DrillRunner:
    """Runs one drill."""

    def __init__(
        self,
        host: Host,
        access: NodeAccess,
        spec: DrillSpec,
        inputs: DrillInputs,
        print_message: Callable[[str], None],
    ) -> None:
        self.host = host
        self.access = access
        self.inputs = inputs
        self.context = DrillContext(host, access, spec, inputs, print_message)
        self._level_check = LevelCheck(self.context)
        self.journals = ""
        """Of all nodes, for people, once it is over."""
        self._interruption = InterruptHandler()

    def run(self) -> Outcome:
        """Run the drill, and return its outcome. Raises UserError and CommandError only before the fault."""
        context = self.context
        begun = self.host.now()
        begun_at = self.host.wall_clock()
        names = self.inputs.nodes
        with (
            self._interruption,
            ObserverStreams(self.access, names, *OBSERVER) as streams,
            Clients(self.inputs.targets, interval_s=context.spec.every_s) as context.clients,
            Writers(self.inputs.writes, context.id) as writers,
        ):
            watcher = context.watcher = cluster_watch.ClusterWatch(self.host, streams, self.inputs.known)
            context.baseline = self._take_baseline(watcher, streams, writers)
            context.offsets = dict(streams.offsets)
            context.log_event(drill_records.BEGINS)
            result, message = self._inject_and_recover()
            if failure := self._level_check.finish():
                result = BROKEN
                message = message if failure in message else failure
            written = writers.stop_and_verify()
            breaches = evaluation.find_lost_records(written, self.host.wall_clock())
            if result in (PASSED, LATE):
                effect.accept_late_fencings(context)
                breaches = (
                    *evaluation.find_breaches(self.host, context.drill.leads_to, context.baseline, watcher),
                    *breaches,
                )
            context.breaches += breaches
            result, message = (BROKEN, breaches[0].said) if breaches and result == PASSED else (result, message)
            context.log_event(f"has ended: {result}")
            end = self.host.wall_clock()
            journals = evaluation.gather_journals(self.access, names, streams.offsets, begun_at, self.inputs.uuids)
            self.journals = journals.format_text(context.struck_at or begun_at)
        for problem in journals.silent:
            context.report(problem)
        outcome = Outcome(
            id=context.id,
            order=context.spec,
            cluster=self.inputs.cluster,
            version=kvmha.__version__,
            begun_at=begun_at,
            struck_at=context.struck_at,
            took_s=round(self.host.now() - begun, 1),
            result=result,
            message=message,
            expected=self.inputs.expected,
            gates=self.inputs.gates,
            breaches=tuple(context.breaches),
            written=written,
            looks=watcher.observations,
            offsets={node: round(value, 4) for node, value in streams.offsets.items()},
            longest_pause_s=round(watcher.longest_pause, 3),
            stalled_s=round(sum(last - first for first, last in context.clients.stalls), 3),
            log=tuple(context.log),
        )
        return evaluation.apply_limits(evaluation.add_measurements(outcome, context, journals.entries, end))

    # ------------------------------------------------------------ the parts

    def _take_baseline(
        self, watcher: cluster_watch.ClusterWatch, streams: ObserverStreams, writers: Writers
    ) -> Baseline:
        begun = self.host.now()

        def has_answered() -> bool:
            return set(streams.offsets) >= set(self.inputs.nodes) and all(
                writer.acknowledged for writer in writers.writers
            )

        while self.host.now() < begun + BASELINE_S or (not has_answered() and self.host.now() < begun + FIRST_ANSWER_S):
            broken = watcher.tick(TICK_S)
            if broken:
                raise UserError(f"before the drill: {broken[0].said}")
        silent = sorted(set(self.inputs.nodes) - set(streams.offsets))
        if silent:
            reason = "; ".join(filter(None, (streams.errors.get(node) for node in silent)))
            raise UserError(
                about(
                    ", ".join(silent), f"cannot be observed, so the drill did not start: {reason or 'no data received'}"
                )
            )
        if watcher.status is None:
            raise UserError("no cluster runs on this host (run this on a cluster node)")
        idle = [writer.service.name for writer in writers.writers if not writer.acknowledged]
        if idle:
            raise UserError(
                f"--writes: {', '.join(idle)}: no test write was acknowledged in {FIRST_ANSWER_S:g} s,"
                " so the drill did not start (check the service and its address)"
            )
        return evaluation.take_baseline(self.host, watcher.status, watcher, tuple(self.inputs.uuids))

    def _inject_and_recover(self) -> tuple[DrillResult, str]:
        """Inject the fault, wait, revert it, and wait for the recovery; return the result and a message."""
        result: DrillResult = ERROR
        message = ""
        trouble = ""
        try:
            result, message = self._inject_and_wait()
            # Here, and not below: between the two somebody could keep it from being undone.
            self._interruption.defer()
        except KeyboardInterrupt:
            result = ABORTED
            message = INTERRUPTED
        finally:
            trouble = self._try_revert()
        self._level_check.record_failure()
        if self._interruption.was_interrupted and result == PASSED:
            result = ABORTED
            message = INTERRUPTED
        if trouble:
            result = ERROR if result == PASSED else result
            message = "; ".join(filter(None, (message, trouble)))
        # Whether it has passed is known only after the recovery.
        self.context.report("waiting for the recovery" if result == PASSED else f"ended: {result} {message}".rstrip())
        try:
            self._interruption.allow()
            self._wait_recovered()
        except DrillStopped as stop:
            if result == PASSED:
                result = stop.result
                message = str(stop)
        except KeyboardInterrupt:
            result = ABORTED
            message = f"{INTERRUPTED} while the cluster recovered"
        return result, message

    def _inject_and_wait(self) -> tuple[DrillResult, str]:
        try:
            self._level_check.start_test()
            self._inject()
            effect.wait_for_effect(self.context)
        except DrillStopped as stop:
            return stop.result, str(stop)
        except (CommandError, UserError, OSError) as error:
            return ERROR, str(error)
        return PASSED, ""

    def _inject(self) -> None:
        try:
            inject.inject_fault(self.context)
        except CommandError as error:
            # A device that has failed may have switched all the same.
            self._level_check.verify_death(error)
            raise
        self._level_check.verify_death()

    def _try_revert(self) -> str:
        """Revert the fault; return the error if that fails."""
        try:
            self._revert()
        except (CommandError, UserError, OSError) as error:
            return str(error)
        return ""

    def _revert(self) -> None:
        """Revert the fault without interruption; signals are handled afterwards."""
        context = self.context
        spec = self.context.spec
        self._interruption.defer()
        if context.command_pid:
            # The command of a move aborts it; ^C would not do, which a shell has its background ignore.
            self.host.kill(context.command_pid, SIGTERM, still=lambda: True, wait=60.0)
            self.host.wait(context.command_pid, timeout=1.0)
            context.command_pid = 0
        for text in revert.revert_fault(self.access, spec):
            context.undone_at = self.host.wall_clock()
            context.report(f"reverted: {text}")
        revert.clean_up_failures(self.access, spec)
        context.record_step(drill_store.UNDONE)

    def _clean_up_failures(self) -> None:
        """Clean up what was asked while the fault lasted, and failed only when somebody could note it again."""
        try:
            revert.clean_up_failures(self.access, self.context.spec)
            self._level_check.clean_up_controllers()
        except (CommandError, UserError) as error:
            self.context.report(f"cannot clean up failures: {error}")

    def _wait_recovered(self) -> None:
        """Wait until the cluster is as well as before, or the time is over."""
        context = self.context
        watcher = self.context.watcher
        context.observe_for(SETTLE_S if context.drill.leads_to in (UNDISTURBED, SURVIVED) else 2.0)
        if context.drill.fails:
            self._clean_up_failures()
        problem = [""]

        def is_well() -> bool:
            problem[0] = (
                cluster_watch.find_recovery_obstacle(context.baseline.status, watcher.status)
                or effect.find_outdated_disks(context)
                or effect.find_silent_client(context)
            )
            node = watcher.status.node(context.spec.node) if watcher.status is not None else None
            is_there = node is not None and node.is_online and context.drill.takes_node
            if is_there and context.back_at is None and effect.was_fenced(context):
                context.back_at = self.host.wall_clock()
                context.report(f"{context.spec.node} is back")
                if context.spec.drill == POWER_CUT:
                    self._clean_up_failures()
            return not problem[0]

        try:
            context.wait_until("the cluster has not recovered", is_well)
        except DrillStopped as stop:
            raise DrillStopped(
                stop.result, f"{stop}: {problem[0]}" if problem[0] and stop.result == LATE else str(stop)
            ) from None
