"""Promote the replicas whose peer is dead, as ``kvmha drbd promote`` does on their nodes.

Invariant: no loss is accepted unasked. Also after a shutdown, the dead node may have been started alone.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvmha.actions.replication import promote, stopped_replica
from kvmha.cluster.state.cluster_source import gather_live_snapshot
from kvmha.host import Host
from kvmha.nodes import calls
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Call, OldNodeError
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drbd.data_loss import DataLoss
from kvmha.policy.maintenance.cold_start import was_left_equal, without_command
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.resources.drbd import cluster_nodes, local_replica, peer_data_store
from kvmha.tools.drbd.commands import DEFAULT_CONFIGURATION
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from kvmha.tools.pacemaker.cib import Cib, is_true

PROMOTION_TIMEOUT_S = 300.0
PROMOTION_WAIT_S = 120.0


class PromotionRequest(Record):
    """A replica to look at, and to promote if its loss is accepted."""

    resource: str
    accepts_loss: bool = False


class ReplicaState(Record):
    """That replica before any promotion."""

    is_promoted: bool
    is_excluded: bool
    losses: tuple[DataLoss, ...]


PROMOTE = Call("drbd-promote", PromotionRequest, ReplicaState)


@PROMOTE.answered_by
def _answer(host: Host, request: PromotionRequest) -> ReplicaState:
    check = promote.check_promotion(host, request.resource)
    is_promoted = check.local.replica.is_promoted
    if request.accepts_loss and not is_promoted and not check.is_free:
        promote.promote_with_loss(host, check, timeout=PROMOTION_WAIT_S, report=calls.say)
    return ReplicaState(is_promoted=is_promoted, is_excluded=bool(check.exclusions), losses=check.losses)


def find_left_equal(host: Host) -> set[str]:
    """Return this node's DRBD resources that were equal and unpromoted on all nodes when they were last seen."""
    names = host.list_names(peer_data_store.FOLDER)
    return {name for name in names if was_left_equal(peer_data_store.try_to_read(host, name)[0])}


def predict_losses(host: Host, saved: Cib, dead: Sequence[str]) -> dict[str, tuple[DataLoss, ...]]:
    """Return what this node's disks may lose; nothing once one is up, as guests may be waiting for the fencing then.

    Raises CommandError.
    """
    settings = [each.params for each in saved.primitives() if each.agent == DRBD_AGENT]
    guarded = {each.get("drbd_resource", ""): each for each in settings if is_true(each.get("stale_data_guard", "1"))}
    if not guarded or any(replica.resource in guarded for replica in local_replica.local_replicas(host)):
        return {}
    losses = {}
    for disk, params in sorted(guarded.items()):
        drbd_names = {node: name for name, node in cluster_nodes.parse_node_map(params.get("node_map", ""))}
        peers = [drbd_names.get(node, node) for node in dead]
        conf = params.get("drbdconf") or DEFAULT_CONFIGURATION
        losses[disk] = stopped_replica.predict_losses(host, disk, peers, conf=conf)
    return {disk: each for disk, each in losses.items() if each}


def describe_left_equal(disk: str, dead: Sequence[str]) -> str:
    """Return what a person has to know to accept the loss of such a disk."""
    return f"{disk}: nothing is lost, unless {', '.join(dead)} has run guests since the shutdown"


def promote_all(
    access: NodeAccess,
    dead: Sequence[str],
    *,
    accepts_loss: bool,
    is_dry_run: bool,
    report: Callable[[str], None],
) -> tuple[str, ...]:
    """Say what each disk may lose, promote it where that is allowed, and return those sentences.

    Raises UserError, CommandError.
    """
    snapshot = gather_live_snapshot(access.host)
    reported = []
    for disk in sorted({replica.disk for replica in snapshot.replicas}):
        holders = _list_holders(snapshot, disk)
        if not holders and is_dry_run and not access.host.exists(peer_data_store.path(disk)):
            report(f"{disk}: is not up on any node (to see what may be lost, run this on a node with a replica)")
        scores = snapshot.replica_scores(disk)
        for node in holders:
            try:
                state = PROMOTE.call(access, node, PromotionRequest(resource=disk), timeout=LOGIN_TIMEOUT_S)
            except OldNodeError:
                # The cluster runs by now, and its other guests are not to wait for an upgrade.
                report(with_remedy(f"{disk}: not checked", advise(f"kvmha drbd promote {disk}", node=node)))
                continue
            if state.is_promoted or not (state.is_excluded or (state.losses and not any(map(scores.get, holders)))):
                continue
            sentences = [loss.sentence for loss in state.losses] or ["another node has continued without it"]
            for sentence in sentences:
                reported.append(f"{disk} on {node}: {sentence}")
                report(reported[-1])
            if len(holders) > 1:
                remedy = advise(f"kvmha drbd promote {disk} --accept-loss", place="on the node with the best data")
                report(with_remedy(f"{disk}: not promoted", remedy))
            elif not accepts_loss:
                report(f"{disk}: not promoted (to accept that loss, run {without_command(dead)} --accept-loss)")
            elif is_dry_run:
                report(f"{disk}: would be promoted on {node}")
            else:
                request = PromotionRequest(resource=disk, accepts_loss=True)
                PROMOTE.call(access, node, request, timeout=PROMOTION_TIMEOUT_S)
                report(f"{disk}: the data of {node} are used from now on")
    return tuple(reported)


def _list_holders(snapshot: ClusterSnapshot, disk: str) -> list[str]:
    """Return the nodes that are online, and on which a disk's replica is up."""
    names = {replica.resource for replica in snapshot.replicas if replica.disk == disk}
    running = {node for resource in snapshot.resources if resource.name in names for node in resource.nodes}
    return [node.name for node in snapshot.members if node.is_online and node.name in running]
