"""What the nodes report in the status section of the CIB: results of operations, failures, transient attributes."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element


PENDING = 193
"""The exit code of an operation that is under way (PCMK_OCF_UNKNOWN in Pacemaker's crm/services.h)."""

LAST_FAILURE_SUFFIX = "_last_failure_0"
"""The end of the id under which a node keeps the last failure of a resource, until it is cleaned up.

A probe that found something running is kept under it too: it answered something else than the scheduler thought, which
is not a failure (unpack_rsc_op in Pacemaker's lib/pengine/unpack.c).
"""

PROBE_ANSWERS = (0, 7, 8, 190, 191)
"""What a probe may answer: running, not running, promoted, and the same with reduced redundancy."""

# What a recurring monitor answers for what runs, or is promoted: well, and with a remark.
RUNNING = (0, 8)
DEGRADED = (190, 191)


class OperationResult(Record):
    """The last result of one operation of one resource on one node."""

    node: str
    resource: str
    agent: str
    operation: str
    interval_ms: int
    rc: int
    """The agent's exit code, or PENDING."""
    call: int
    """Pacemaker's number of the call on that node: a higher one was later."""
    at: int
    """When that result was first seen, in seconds since the epoch; 0 if not told."""
    reason: str
    took_ms: int
    """How long the agent ran."""
    can_reload: bool
    """Whether the result came with the list of parameters whose change needs a restart. Without it all need one."""
    migrate_target: str = ""

    @property
    def shows_run(self) -> bool:
        """Whether it is a start, a stop or a migration, or a probe that has found the resource running."""
        return not self.interval_ms and (self.operation != "monitor" or self.rc in (*RUNNING, *DEGRADED))


class FailedOperation(Record):
    """An operation that failed and was not cleaned up."""

    node: str
    resource: str
    operation: str
    interval_ms: int
    rc: int
    at: int
    reason: str


def operation_results(root: Element) -> tuple[OperationResult, ...]:
    """Return every operation in the history of every node, by node, resource and call."""
    results: list[OperationResult] = []
    for state in root.iterfind("status/node_state"):
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
            agent = ":".join(filter(None, (resource.get(attribute) for attribute in ("class", "provider", "type"))))
            names = state.get("uname", ""), resource.get("id", ""), agent
            results += [_operation_result(*names, op) for op in resource.iterfind("lrm_rsc_op")]
    return tuple(sorted(results, key=lambda each: (each.node, each.resource, each.call)))


def _operation_result(node: str, resource: str, agent: str, op: Element) -> OperationResult:
    return OperationResult(
        node=node,
        resource=resource,
        agent=agent,
        operation=op.get("operation", ""),
        interval_ms=_integer(op.get("interval", "0")),
        rc=_integer(op.get("rc-code", str(PENDING))),
        call=_integer(op.get("call-id", "-1")),
        at=_integer(op.get("last-rc-change", "0")),
        reason=op.get("exit-reason", ""),
        took_ms=_integer(op.get("exec-time", "0")),
        can_reload="op-force-restart" in op.attrib,
        migrate_target=op.get("migrate_target", ""),
    )


def has_pending_action(root: Element) -> bool:
    """Tell whether an action runs. The record of a begun monitor stays if its first result is not 0."""
    return any(result.rc == PENDING and not result.interval_ms for result in operation_results(root))


def find_migration_target(root: Element, resource: str, node: str) -> str:
    """Return where a node has begun to send a resource, unless that has failed, or the node has stopped it since."""
    own = [each for each in operation_results(root) if (each.resource, each.node) == (resource, node)]
    last = max(own, key=lambda each: (each.rc == PENDING and not each.interval_ms, each.call), default=None)
    if last is None or last.operation != "migrate_to" or last.rc not in (PENDING, 0):
        return ""
    return last.migrate_target


def joining_nodes(root: Element) -> dict[str, bool]:
    """Return the nodes whose Pacemaker runs and has not joined the cluster, and whether each was a member until now."""
    return {
        state.get("uname", ""): state.get("expected") == "member"
        for state in root.iterfind("status/node_state")
        # Since 2.1.7 it is the time since when it runs, or 0. Remote nodes have none, and do not join.
        if state.get("crmd", "0") not in ("offline", "0") and state.get("join") != "member"
    }


def transient_attributes(root: Element) -> dict[str, dict[str, str]]:
    """Return each node's transient attributes, by the node's name."""
    by_node: dict[str, dict[str, str]] = {}
    for state in root.iterfind("status/node_state"):
        name = _node_name(state)
        values = by_node.setdefault(name, {})
        for pair in state.iterfind("transient_attributes/instance_attributes/nvpair"):
            values[pair.get("name", "")] = pair.get("value", "")
    return by_node


def failed_operations(root: Element) -> tuple[FailedOperation, ...]:
    """Return what failed, by node and resource."""
    failures = []
    for state in root.iterfind("status/node_state"):
        node = _node_name(state)
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
            operations = (
                op for op in resource.iterfind("lrm_rsc_op") if op.get("id", "").endswith(LAST_FAILURE_SUFFIX)
            )
            operations = (op for op in operations if not _is_answered_probe(op) and not _has_recovered(op, resource))
            failures += [_failed_operation(node, resource.get("id", ""), op) for op in operations]
    return tuple(sorted(failures, key=lambda each: (each.node, each.resource, each.operation)))


def _is_answered_probe(op: Element) -> bool:
    is_probe = op.get("operation") == "monitor" and _integer(op.get("interval", "0")) == 0
    return is_probe and _integer(op.get("rc-code", "0")) in PROBE_ANSWERS


def _has_recovered(op: Element, resource: Element) -> bool:
    """Tell whether a recurring monitor that had a remark on what runs has none any more.

    The remark stays for the last failure until a cleanup. The monitor's own record keeps its last good result, also one
    from before the remark (seen with 2.1.5), and goes when the resource is stopped there.
    """
    if _integer(op.get("rc-code", "0")) not in DEGRADED:
        return False
    at = _integer(op.get("last-rc-change", "0"))
    call = _integer(op.get("call-id", "0"))
    for result in resource:
        is_same_monitor = result.get("id") == op.get("operation_key")
        is_newer = (_integer(result.get("call-id", "0")), _integer(result.get("last-rc-change", "0"))) > (call, at)
        is_good = _integer(result.get("rc-code", "0")) in RUNNING
        if is_newer and is_good and (is_same_monitor or result.get("operation") == "stop"):
            return True
    return False


def _failed_operation(node: str, resource: str, op: Element) -> FailedOperation:
    return FailedOperation(
        node=node,
        resource=resource,
        operation=op.get("operation", ""),
        interval_ms=_integer(op.get("interval", "0")),
        rc=_integer(op.get("rc-code", "0")),
        at=_integer(op.get("last-rc-change", "0")),
        reason=op.get("exit-reason", ""),
    )


def _integer(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        return 0


def _node_name(state: Element) -> str:
    return state.get("uname", "") or state.get("id", "")
