"""What guests do, for the commands that do not gather the whole status."""

from __future__ import annotations

from kvmha.actions.status.guest_waits import query_wait
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.node_domains import NodeDomains
from kvmha.cluster.state.resources import find_failed_migrations
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.cluster_snapshot import REDUCED
from kvmha.policy.guests import run_state
from kvmha.policy.guests.run_state import RunState
from kvmha.tools.pacemaker.cib import guest_order, node_status


def gather_run_states(live: LiveCluster, *, only: str = "") -> dict[str, tuple[RunState, str]]:
    """Return each guest's run state with its reason; with ``only``, libvirt is asked on that guest's node alone."""
    answers = NodeDomains().query(live.host, live.records, live.status, only=only)
    remarks: dict[str, list[tuple[str, str]]] = {}
    for failure in (each for each in node_status.failed_operations(live.root) if each.rc in REDUCED):
        remarks.setdefault(failure.resource, []).append((failure.node, failure.reason))
    migrations = find_failed_migrations(node_status.operation_results(live.root))
    after = guest_order.read_after(live.records)
    lost = {node.name for node in live.status.nodes if not node.is_online}
    states: dict[str, tuple[RunState, str]] = {}
    for seen in (each for each in live.status.resources if each.agent in GUEST_AGENTS):
        guest = run_state.ClusterGuest(
            name=seen.name,
            nodes=seen.nodes,
            pending=seen.pending,
            is_failed=seen.is_failed,
            is_lost=bool(seen.nodes) and lost.issuperset(seen.nodes),
            is_blocked=seen.is_blocked,
            has_failed_migration=seen.name in migrations and len(seen.nodes) > 1,
            remark=run_state.find_remark(remarks.get(seen.name, ()), seen.nodes),
        )
        state, remark = run_state.judge_run_state(guest, answers)
        may_wait = seen.nodes and after.get(seen.name) and only in ("", seen.name)
        wait = query_wait(live.host, seen.name, seen.nodes[0], state, answers) if may_wait else None
        states[seen.name] = (run_state.WAITING, wait.describe("it waits")) if wait else (state, remark)
    return states


def query_standstill(host: Host, name: str) -> str:
    """Return the run state of a guest that the cluster has started and that does not execute; else nothing."""
    try:
        state = gather_run_states(LiveCluster(host), only=name).get(name, ("", ""))[0]
    except CommandError:
        return ""
    return state if state in run_state.STANDSTILLS else ""
