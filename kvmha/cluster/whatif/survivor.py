"""Choose the node of a pair that should survive a split, and set the fencing delay for it."""

from __future__ import annotations

from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.cluster_source import ClusterFiles, Source
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import survivor
from kvmha.policy.fencing.survivor import SurvivorDecision
from kvmha.policy.recovery import failover
from kvmha.record import Record
from kvmha.store import decision_journal
from kvmha.tools.pacemaker import cib as cib_reader
from kvmha.tools.pacemaker import crm_simulate
from kvmha.tools.pacemaker.cib import Element, fence_delay


class ClusterChanged(Exception):
    """The cluster has changed since the decision."""


class SurvivorPlan(Record):
    """The decision, with the cluster that it was made for."""

    source: Source
    snapshot: ClusterSnapshot
    decision: SurvivorDecision


def plan_survivor(host: Host, files: ClusterFiles) -> SurvivorPlan:
    """Return which node should survive, and which delays that needs. Raises UserError, CommandError."""
    with crm_simulate.temporary_folder() as folder:
        source = cluster_source.load(files, host, folder)
        snapshot = cluster_source.with_live_state(source.read(source.text, ""), source.status)
    return SurvivorPlan(source=source, snapshot=snapshot, decision=survivor.choose_survivor(snapshot))


def is_coordinator(host: Host) -> bool:
    """Tell whether this node coordinates the cluster; false if the cluster does not answer."""
    live = LiveCluster(host)
    return live.find_status() is not None and any(node.is_dc and node.name == live.here for node in live.status.nodes)


def write_delays(host: Host, plan: SurvivorPlan) -> None:
    """Write the delays. Raises ClusterChanged if the cluster has changed since the decision."""
    survival = plan.decision
    before = cib_reader.load(plan.source.text).root
    # No change of the configuration makes other data current, and a busy cluster has many.
    is_urgent = bool(failover.find_data_holder(plan.snapshot))

    def edit(root: Element) -> None:
        if not is_urgent and (_membership(root) != _membership(before) or root.get("epoch") != before.get("epoch")):
            raise ClusterChanged("the cluster has changed meanwhile, and nothing was written (run it again)")
        fence_delay.set_delays(root, survival.delays)

    LiveCluster(host).edit(edit)
    decision_journal.record(
        host,
        "survivor",
        {"snapshot": plan.snapshot},
        survival,
        subject=f"survivor {survival.choice.node if survival.choice is not None else 'none'}",
        summary=survival.said,
    )


def _membership(root: Element) -> list[dict[str, str]]:
    """Return the membership of each node: whether it is there, and whether it is expected."""
    names = ("uname", "in_ccm", "crmd", "join", "expected")
    return [{name: state.get(name, "") for name in names} for state in root.iterfind("status/node_state")]
