"""Inject a drill's fault; the drill's record says before that it may have happened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import COMMANDS, PARTED, POWER, DrillSpec
from kvmha.cluster.state import fence_trials
from kvmha.features.drill.faults import node_fault
from kvmha.features.drill.faults.host import ANSWER_DELAY_S
from kvmha.features.drill.faults.node_fault import InjectedFault
from kvmha.features.drill.faults.plan import Fault, FaultPlan
from kvmha.host import CommandError, Host
from kvmha.nodes.access import LOGIN_TIMEOUT_S
from kvmha.nodes.calls import Call, CallError
from kvmha.record import Record

if TYPE_CHECKING:
    from kvmha.features.drill.context import DrillContext, DrillInputs

START_DELAY_S = 15.0
"""Until all nodes do at the same moment what they are told at the same time; logins take their time."""

ANSWER_LIMIT_S = 10.0
"""By when all of them must have answered: what is left is enough to take it back on those that have."""


class NodeFault(Record):
    """A fault, and the node that is to inject it on itself."""

    node: str
    fault: Fault


PLAN = Call("drill-plan", NodeFault, FaultPlan)
INJECT = Call("drill-inject", NodeFault, InjectedFault)


@PLAN.answered_by
def _answer_plan(host: Host, request: NodeFault) -> FaultPlan:
    return node_fault.plan_fault(host, request.node, request.fault)


@INJECT.answered_by
def _answer_inject(host: Host, request: NodeFault) -> InjectedFault:
    return node_fault.inject_fault(host, request.node, request.fault)


def inject_fault(context: DrillContext) -> None:
    """Inject the fault. Raises DrillStopped, CommandError, UserError, OSError."""
    context.record_step(drill_store.STRIKING)
    context.report(f"injecting: {context.drill.message}")
    if context.drill.made_by == POWER:
        switch_power(context, context.drill.power)
    elif context.drill.made_by == COMMANDS:
        context.struck_at = context.host.wall_clock()
    else:
        _inject_on_targets(context)
    context.record_step(drill_store.STRUCK)


def _inject_on_targets(context: DrillContext) -> None:
    """Have all targets inject the fault on themselves; at the same moment if it separates them."""
    host = context.host
    nodes = context.spec.targets
    at = host.wall_clock() + START_DELAY_S if context.drill.leads_to == PARTED else 0.0
    sent = host.wall_clock()
    calls = [lambda node=node: _request_fault(context, node, at) for node in nodes]
    answers = host.call_in_parallel(calls, what="the targets", timeout=LOGIN_TIMEOUT_S + 5.0)
    moments = [_read_fault_time(context, node, answer, sent) for node, answer in zip(nodes, answers)]
    context.struck_at = at or moments[0]


def switch_power(context: DrillContext, action: str) -> None:
    """Switch the target's power by its fence device. Raises DrillStopped, CommandError, UserError, OSError."""
    host = context.host
    spec = context.spec
    facts = fence_trials.gather_facts(host)
    devices = fence_trials.select_devices(facts, spec.node, context.access.here, spec.level)
    context.struck_at = host.wall_clock()
    if action == "off":
        context.off_s = fence_trials.switch_off(host, facts, devices, spec.node)
    else:
        fence_trials.switch_devices(host, facts, devices, spec.node, action)
    # An agent takes seconds to switch, and to see that it has; the node itself was heard until it was off.
    context.tick()
    context.struck_at = max(context.struck_at, context.watcher.last_seen(spec.node))


def describe_fault(spec: DrillSpec, inputs: DrillInputs, drill_id: str) -> Fault:
    """Return the fault that a node is to inject on itself."""
    return Fault(
        name=spec.drill,
        id=drill_id,
        hold_s=spec.hold_s,
        links=(spec.link,) if spec.link else (),
        name_of_guest=spec.guest,
        uuid=inputs.uuids.get(spec.guest, ""),
        percent=spec.percent,
        delay_ms=spec.delay_ms,
        target=spec.node,
        path=spec.path,
        size_mib=spec.size_mib,
    )


def inject_on_node(context: DrillContext, node: str) -> float:
    """Have a node inject the fault on itself; return when, on the runner's clock. Raises DrillStopped, CommandError."""
    sent = context.host.wall_clock()
    try:
        answer: InjectedFault | BaseException = _request_fault(context, node, 0.0)
    except CommandError as error:
        answer = error
    return _read_fault_time(context, node, answer, sent)


def _request_fault(context: DrillContext, node: str, at: float) -> InjectedFault:
    fault = describe_fault(context.spec, context.inputs, context.id)
    request = NodeFault(node=node, fault=fault.replace(at=at + context.offsets.get(node, 0.0) if at else 0.0))
    return INJECT.call(context.access, node, request, timeout=ANSWER_LIMIT_S if at else LOGIN_TIMEOUT_S)


def _read_fault_time(context: DrillContext, node: str, answer: InjectedFault | BaseException, sent: float) -> float:
    """Return when a node injected the fault, by its answer. Raises CommandError if it did not."""
    if isinstance(answer, BaseException):
        is_refused = isinstance(answer, CallError) and answer.is_refusal
        # A target that is cut off cannot say any more that it is; nodes that are to be, at a moment, can.
        can_answer = not context.drill.cuts_off or node != context.spec.node
        if not isinstance(answer, CommandError) or is_refused or can_answer:
            raise answer
        context.report(f"{node}: no answer: {answer}")
        context.tick()
        return max(sent, context.watcher.last_seen(node))
    context.report(f"{node}: {answer.message}")
    at = answer.at - context.offsets.get(node, 0.0)
    # A hang comes a moment after it was answered for.
    return min(max(at, sent), context.host.wall_clock() + ANSWER_DELAY_S)
