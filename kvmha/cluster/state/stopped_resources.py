"""Resources that should run and do not: in the running cluster, and after a change of its configuration."""

from __future__ import annotations

from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state.cluster import build_snapshot, gather_snapshot
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.cluster.stopped_resources import StoppedResource
from kvmha.tools.pacemaker import crm_simulate

ROUNDS = 6
"""The most transitions that are simulated until the cluster is idle."""


def wait_for_stopped(host: Host, *, timeout: float) -> tuple[StoppedResource, ...]:
    """Wait until the cluster has nothing to do any more, and return what should run and does not.

    Raises CommandError where the cluster does not answer, or goes on for longer.
    """
    stopped = stopped_resources.find_stopped(_wait_for_snapshot(host, timeout))
    return tuple(resource for resource in stopped if resource.code == stopped_resources.DOWN)


def wait_for_resource(host: Host, name: str, *, timeout: float) -> str:
    """Wait in the same way, and return why one resource does not run, also on purpose; nothing if it runs."""
    snapshot = _wait_for_snapshot(host, timeout)
    reasons = {resource.name: resource.said for resource in stopped_resources.find_stopped(snapshot)}
    return {**stopped_resources.find_kept_stopped(snapshot), **reasons}.get(name, "")


def _wait_for_snapshot(host: Host, timeout: float) -> ClusterSnapshot:
    live = LiveCluster(host).wait_until_idle(timeout=timeout)
    facts = facts_from_files(cib=live.text)
    snapshot = build_snapshot(facts, live.root, live.status, source="live", at=host.wall_clock())
    return snapshot.replace(is_quorate=live.status.is_quorate)


def predict_stopped(host: Host, text: str) -> dict[str, str] | None:
    """Return the resources that would stay down with a CIB, with their reasons; None if that is unknown."""
    try:
        with crm_simulate.temporary_folder() as folder:
            snapshot = simulate_until_idle(host, text, folder=folder)
    except (OSError, CommandError, UserError):
        return None
    return {
        down.name: down.said for down in stopped_resources.find_stopped(snapshot) if down.code == stopped_resources.DOWN
    }


def simulate_until_idle(host: Host, text: str, *, folder: str) -> ClusterSnapshot:
    """Return the cluster of a CIB as Pacemaker leaves it once it has nothing more to do, by its own scheduler.

    Raises CommandError, UserError for a CIB that the scheduler does not take, and OSError.
    """
    for _ in range(ROUNDS):
        transition = crm_simulate.transition(host, text, folder=folder)
        text = host.read_bytes(f"{folder}/{crm_simulate.AFTER}", crm_simulate.GRAPH_LIMIT).decode()
        if transition.is_last or not transition.disruptions():
            break
    return gather_snapshot(host, text, folder=folder, scheduler_status=transition.status("revised_cluster_status"))
