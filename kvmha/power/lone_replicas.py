"""Promote the replicas whose peer is dead, by ``kvmha drbd promote`` on their nodes.

Invariant: a loss is accepted unasked only for a disk that a shutdown has left equal on all nodes.
"""

from __future__ import annotations

from kvmha.gather.cluster_source import gather_live_snapshot
from kvmha.nodes.access import LOGIN_TIMEOUT_S
from kvmha.policy.cold_start import was_left_equal, without_command
from kvmha.resources.drbd import peer_data_store

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from kvmha.host import Host
    from kvmha.nodes.access import NodeAccess
    from kvmha.policy.cluster_snapshot import ClusterSnapshot

PROMOTION_TIMEOUT_S = 300.0


def find_left_equal(host: Host) -> set[str]:
    """Return this node's DRBD resources that were equal and unpromoted on all nodes when they were last seen."""
    names = host.list_names(peer_data_store.FOLDER)
    return {name for name in names if was_left_equal(peer_data_store.read(host, name))}


def promote_all(
    access: NodeAccess, dead: Sequence[str], *, equal: Collection[str], accepts_loss: bool, is_dry_run: bool,
    report: Callable[[str], None],
) -> tuple[str, ...]:  # fmt: skip
    """Say what each disk may lose, promote it where that is allowed, and return those sentences.

    ``equal`` are the disks that a shutdown has left equal. Raises UserError, CommandError.
    """
    snapshot, quoted = gather_live_snapshot(access.host), []
    for disk in sorted({replica.disk for replica in snapshot.replicas}):
        holders = _list_holders(snapshot, disk)
        if not holders and is_dry_run:
            report(f"{disk}: DRBD is not up on any node, so it is not yet known what may be lost")
        scores = snapshot.replica_scores(disk)
        for node in holders:
            words = ("kvmha", "drbd", "promote", disk, "--json")
            check = access.query_json(node, *words, timeout=LOGIN_TIMEOUT_S, ok=(0, 1))
            losses = check["may_be_lost"]
            if check["promoted"] or not (check["excluded"] or (losses and not any(map(scores.get, holders)))):
                continue
            sentences = [loss["sentence"] for loss in losses] or ["another node has continued without it"]
            for sentence in sentences:
                quoted.append(f"{disk} on {node}: {sentence}")
                report(quoted[-1])
            is_equal = disk in equal and node == access.here
            is_equal = is_equal and not check["excluded"] and all(loss["code"] == "newer-data" for loss in losses)
            if is_equal:
                report(f"{disk}: nothing is lost, unless {', '.join(dead)} has run guests since the shutdown")
            if len(holders) > 1:
                report(
                    f"{disk}: not promoted (kvmha drbd promote {disk} --accept-loss, on the node with the best data)"
                )
            elif not is_equal and not accepts_loss:
                report(f"{disk}: not promoted (to accept that loss, run {without_command(dead)} --accept-loss)")
            elif is_dry_run:
                report(f"{disk}: would be promoted on {node}")
            else:
                access.run(node, *words, "--accept-loss", "--confirm", disk, timeout=PROMOTION_TIMEOUT_S, ok=(0, 1))
                report(f"{disk}: the data of {node} are used from now on")
    return tuple(quoted)


def _list_holders(snapshot: ClusterSnapshot, disk: str) -> list[str]:
    """Return the nodes that are online, and on which a disk's replica is up."""
    names = {replica.resource for replica in snapshot.replicas if replica.disk == disk}
    running = {node for resource in snapshot.resources if resource.name in names for node in resource.nodes}
    return [node.name for node in snapshot.members if node.is_online and node.name in running]
