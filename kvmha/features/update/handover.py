"""One node runs an update at a time; the node that runs it is itself updated from another one."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.update import cluster_record, node_membership
from kvmha.features.update.guest_moves import IDLE_LIMIT_S
from kvmha.host import CommandError
from kvmha.nodes import readiness
from kvmha.nodes.access import NodeAccess
from kvmha.policy.maintenance.update_run import RUNNING, STOPPED, UpdateRun
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.pacemaker.crm_mon import NodeStatus
from kvmha.tools.systemd import systemctl

UNIT = "kvmha-update"
"""The service in which another node goes on with the update."""

TIMEOUT_S = 60.0

STOP_LIMIT_S = 300
"""Seconds for the service to abort migrations when it is stopped."""

START_LIMIT_S = 120.0
"""Seconds for another node to go on."""


def refuse_second_run(access: NodeAccess, last: UpdateRun | None) -> None:
    """Raise UserError if another node runs an update or a drill, or may do so. Raises CommandError.

    The caller has the lock of this node: of two that start at the same time, at least one sees the other.
    """
    for node in _query_other_nodes(access):
        answer = readiness.query_readiness(access, node.name)
        if answer.drill:
            raise UserError(about(node.name, f"{answer.drill} is run from there (wait for its end, or end it there)"))
        if answer.why and last is not None and last.state == RUNNING and last.runner == node.name:
            raise UserError(about(node.name, f"may still run the update, and cannot be asked: {answer.why}"))


def _query_other_nodes(access: NodeAccess) -> list[NodeStatus]:
    """Return those that are online, without guest nodes; none if no cluster runs here."""
    status = LiveCluster(access.host, timeout=TIMEOUT_S).find_status()
    nodes = status.nodes if status is not None else ()
    return [node for node in nodes if node.name != access.here and node.is_online and not node.is_guest]


def read_current_run(access: NodeAccess) -> UpdateRun | None:
    """Return the last update, as stopped if its process has died; None if there was none. Raises UserError."""
    run = cluster_record.read(access.host)
    if run is None or run.state != RUNNING or is_running(access, run):
        return run
    # It may have finished since the record was read.
    run = cluster_record.read(access.host) or run
    return run.replace(state=STOPPED, said=f"its process on {run.runner} has ended") if run.state == RUNNING else run


def is_running(access: NodeAccess, run: UpdateRun) -> bool:
    """Tell whether the process of an update still runs; True if its node is a member and does not answer."""
    member = node_membership.query_member(access, run.runner)
    if member is not None and not member.is_online:
        return False
    answer = readiness.query_readiness(access, run.runner)
    return bool(answer.drill or answer.why)


def hand_over(access: NodeAccess, run: UpdateRun, options: Sequence[str]) -> str:
    """Have another node go on with an update, and return its name. Raises UserError if none can, CommandError."""
    # A guest that a killed run was moving could be restarted by any change of the configuration.
    LiveCluster(access.host).wait_until_idle(timeout=IDLE_LIMIT_S)
    cluster_record.write(access.host, run.replace(state=RUNNING, runner=access.here, said=""))
    # A stop is told to kvmha alone, which then aborts what is under way.
    unit = systemctl.transient_argv(UNIT, "--property=KillMode=mixed", f"--property=TimeoutStopSec={STOP_LIMIT_S}")
    reasons = []
    for node in (each.name for each in _query_other_nodes(access) if not each.is_standby):
        try:
            access.run(node, *unit, "kvmha", "update", "run", "--continue", *options, timeout=TIMEOUT_S)
        except CommandError as error:
            reasons.append(f"{node}: {error}")
            continue
        _wait_for_start(access, node)
        return node
    reason = "; ".join(reasons) or with_remedy("no other node is in use", advise("kvmha status", "shows why"))
    raise UserError(about(access.here, "has to be updated from another node: " + reason))


def _wait_for_start(access: NodeAccess, node: str) -> None:
    """Wait until another node has gone on with the update. Raises UserError if it does not, CommandError."""
    for _ in access.host.poll(START_LIMIT_S, 1.0):
        state = access.run(node, *systemctl.is_active_argv(f"{UNIT}.service"), timeout=TIMEOUT_S, ok=None).out.strip()
        # Read there: that node may have stopped the cluster here already.
        run = cluster_record.read(access.host_of(node))
        if run is not None and run.runner == node:
            return
        if state not in ("active", "activating"):
            break
    raise UserError(
        about(node, "does not go on with the update"),
        advise(f"journalctl --unit={UNIT}", "says why", node=node, place="there"),
    )
