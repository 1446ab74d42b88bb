"""The drills power-cut and self-fencing as tests of a fencing level: did that node die, and no other?

Invariant: the cluster knows of a test before anything is switched, so one that ends with its runner proves nothing.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.downtime.drill_records import BROKEN
from kvmha.cluster.facts import Facts, fence_levels
from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.drill import cluster_watch, effect, evaluation, revert
from kvmha.features.drill.catalogue import FENCING_TESTS, POWER_CUT, SELF_FENCING
from kvmha.features.drill.context import DrillContext, DrillStopped
from kvmha.host import CommandError, Host
from kvmha.nodes import calls
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.cluster.cluster_snapshot import NodeFenceDevice
from kvmha.policy.fencing import fencing_levels, fencing_proof, level_proofs
from kvmha.policy.fencing.level_tests import BEGUN, FAILED, PASSED, LevelTest
from kvmha.problem import Problem
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.systemd import systemctl

FENCING_RULE = "fencing"

HOLD_UP_S = 3.0
"""A node that is heard so long after its devices have reported "off" still has power."""

GUARD_S = 300.0
"""For so long the target watches over the node that switches."""

GUARD_INTERVAL_S = 1.0

GUARD_POWER = Call("drill-guard-power", Nothing, Nothing)


class LevelCheck:
    """The test of a level during one drill. For any other drill its methods do nothing."""

    def __init__(self, context: DrillContext) -> None:
        self.context = context
        self.test: LevelTest | None = None
        self._unpowered: tuple[str, ...] = ()
        """The fence devices that lose their mains with the node."""

    def start_test(self) -> None:
        """Tell the cluster of the test, before the fault. Raises CommandError, UserError."""
        context = self.context
        if context.drill.name not in FENCING_TESTS:
            return
        facts = fence_trials.gather_facts(context.host)
        target = context.spec.node
        devices = self._find_switches(facts) if context.drill.name == POWER_CUT else self._find_watchdogs(facts)
        if not devices:
            return
        options = level_proofs.find_options(target, devices, fence_trials.fence_paths(facts))
        self.test = LevelTest(target=target, tester=context.access.here, options=options, at=context.host.wall_clock())
        fence_trials.record_level_test(context.host, facts, self.test)
        if context.drill.name == POWER_CUT:
            argv = systemctl.transient_argv(f"kvmha-guard-{context.id}", *GUARD_POWER.format_command(Nothing()))
            context.access.run(target, *argv, timeout=LOGIN_TIMEOUT_S)

    def _find_switches(self, facts: Facts) -> Sequence[NodeFenceDevice]:
        spec = self.context.spec
        level = fence_trials.select_level(facts, spec.node, self.context.access.here, spec.level)
        if not any(map(_needs_mains, level.switches)):
            devices = (device for each in fence_levels.list_levels(facts, spec.node) for device in each.devices)
            self._unpowered = tuple(device.name for device in filter(_needs_mains, devices))
        return level.switches

    def _find_watchdogs(self, facts: Facts) -> Sequence[NodeFenceDevice]:
        levels = fence_levels.list_levels(facts, self.context.spec.node)
        for device in fence_levels.get_configured(facts, (device for level in levels for device in level.switches)):
            if not device.address:
                self.context.report(f"{device.id}: has no option ip and is not blocked, so no watchdog is proven")
                return ()
        return level_proofs.list_resetting(levels)

    def verify_death(self, error: Exception | None = None) -> None:
        """Wait until the switched node is lost, and all others were heard; ``error`` is that of a device.

        Raises DrillStopped if the node runs on, or another one is lost.
        """
        context = self.context
        if self.test is None or context.drill.name != POWER_CUT:
            return
        target = self.test.target
        since = context.host.wall_clock() + HOLD_UP_S
        others = [node for node in context.inputs.nodes if node != target]

        def is_dead() -> bool:
            if lost := [node for node in others if self._is_lost(node)]:
                self._fail(f"{', '.join(lost)} went off, and only {target} should")
            if not all(context.watcher.last_seen(node) > since for node in others):
                return False
            if context.watcher.last_seen(target) > since and not effect.was_fenced(context):
                self._fail(str(error) if error else f"{target} ran on, while its devices reported it off")
            return self._is_lost(target)

        context.wait_until(f"{target} was neither heard nor lost", is_dead)
        if error is None:
            self.test = self.test.replace(result=PASSED, off_s=context.off_s)
            context.report(f"{target} is off, and all other nodes run")

    def _is_lost(self, node: str) -> bool:
        status = self.context.watcher.status
        if status is None:
            return False
        fencings = evaluation.successful_fencings(status) - self.context.baseline.fencings
        return _is_missing(status, node) or any(target == node for target, _ in fencings)

    def _fail(self, reason: str) -> None:
        self._note_failure(reason)
        raise DrillStopped(BROKEN, reason)

    def _note_failure(self, reason: str) -> None:
        assert self.test is not None
        self.test = self.test.replace(result=FAILED, said=reason)
        at = self.context.host.wall_clock()
        self.context.breaches.append(Problem(code=FENCING_RULE, subject=self.test.target, said=reason, at=at))

    def record_failure(self) -> None:
        """Tell the cluster of a failure at once; the recovery may take minutes."""
        if self.test is not None and self.test.result == FAILED:
            self._record(self.test)

    def clean_up_controllers(self) -> None:
        """Clean up the monitors that have failed while the node's controller had no mains. Raises CommandError."""
        revert.clean_up_resources(self.context.host, self._unpowered)

    def finish(self) -> str:
        """Tell the cluster how the test has ended; return why it has failed, or nothing."""
        if self.test is not None and self.context.drill.name == SELF_FENCING:
            self._judge_reset()
        if self.test is None:
            return ""
        self._record(self.test)
        return self.test.said

    def _judge_reset(self) -> None:
        """Judge a watchdog by the node's boot: the cluster counts the node as fenced whatever it does."""
        context = self.context
        if self.test is None or context.struck_at is None or not effect.was_fenced(context):
            return
        target = self.test.target
        twice = [breach.said for breach in context.breaches if breach.code == cluster_watch.TWICE]
        booted_at = self._query_boot_time(target)
        if twice or (booted_at is not None and booted_at < context.struck_at):
            self._note_failure(": ".join((f"{target} ran on, while the cluster counted it as reset", *twice[:1])))
        # When its links return, a node that ran on learns of its fencing, and reboots too.
        elif booted_at is not None and booted_at < context.struck_at + context.spec.hold_s:
            self.test = self.test.replace(result=PASSED)
        else:
            context.report(f"{target}: did not boot while it was cut off, so its watchdog is not proven (see --hold)")

    def _query_boot_time(self, node: str) -> float | None:
        try:
            uptime = self.context.access.run(node, "cat", "/proc/uptime", timeout=LOGIN_TIMEOUT_S).out
            return self.context.host.wall_clock() - float(uptime.partition(" ")[0])
        except (CommandError, ValueError):
            return None

    def _record(self, test: LevelTest) -> None:
        if test.result == BEGUN:
            return
        host = self.context.host
        test = test.replace(ended_at=int(host.wall_clock()))
        try:
            facts = fence_trials.gather_facts(host)
            fence_trials.record_level_test(host, facts, test)
            if test.result == PASSED and test.off_s:
                # For the age of the last power cycle of each path, in fence prove and the metrics.
                used = {(device, test.target, test.tester) for device in test.options}
                paths = [path for path in fence_trials.fence_paths(facts) if path.way in used]
                trials = [fencing_proof.power_cycle_trial(path, at=test.ended_at) for path in paths]
                fence_trials.record_trials(host, test.tester, facts, trials)
        except (CommandError, UserError) as error:
            self.context.report(f"cannot record the result of the test: {error}")


@GUARD_POWER.answered_by
def _answer(host: Host, _request: Nothing) -> Nothing:
    if message := guard_power(NodeAccess(host)):
        calls.say(message)
    return Nothing()


def guard_power(access: NodeAccess) -> str:
    """On the target of a power cycle: give the power back if the node that switches is lost instead of this one.

    Returns a sentence if it has done so. Raises CommandError, UserError, OSError.
    """
    host = access.host
    for _ in host.poll(GUARD_S, GUARD_INTERVAL_S):
        facts = fence_trials.gather_facts(host)
        begun = [test for test in fence_trials.recorded_level_tests(facts, access.here) if test.result == BEGUN]
        if not begun:
            break
        test = begun[-1]
        status = LiveCluster(host, timeout=fence_trials.CLUSTER_LIMIT).find_status()
        if status is None or not _is_missing(status, test.tester):
            continue
        reason = f"{test.tester} went off, and only {test.target} should"
        try:
            devices = [device for device in facts.fence_devices if device.id in test.options]
            fence_trials.restore_power(host, facts, devices, test.target)
        finally:
            failed = test.replace(result=FAILED, said=reason, ended_at=host.wall_clock())
            fence_trials.record_level_test(host, facts, failed)
        return f"{reason}: the power is back"
    return ""


def _is_missing(status: crm_mon.ClusterStatus, name: str) -> bool:
    node = status.node(name)
    return node is not None and (node.is_unclean or not node.is_online)


def _needs_mains(device: NodeFenceDevice) -> bool:
    return fencing_levels.dependency_of(device.agent) == fencing_levels.MAINS
