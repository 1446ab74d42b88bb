"""The state of a resource's replicas, and their problems."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from kvmha.actions.replication import replica_query
from kvmha.host import Host
from kvmha.policy.drbd import replica as replicas
from kvmha.policy.drbd import split_brain
from kvmha.record import plain
from kvmha.remedy import advise, with_remedy
from kvmha.resources.drbd import dual_primary, local_replica, split_brain_mark, unfence_peer

if TYPE_CHECKING:
    from kvmha.policy.drbd.split_brain import DataRelation, SplitReplica


def describe_replica(host: Host, resource: str, *, asks_peers: bool, warn: Callable[[str], None]) -> dict[str, object]:
    """Return the state of a resource; peers are asked by ssh only if they are not connected."""
    local = local_replica.LocalReplica(host, resource)
    side = local.side
    split = split_brain_mark.unmet_peers(host, local.replica)
    health = replicas.judge_health(local.replica, suspended_for=0.0, patience=1.0, split=split)
    peers_by_ssh: list[SplitReplica] = []
    if asks_peers and side.stands_alone:
        peers_by_ssh = [
            peer_replica
            for peer_replica in (replica_query.query_peer(local, name, warn=warn) for name in local.peers)
            if peer_replica is not None
        ]
    relations = {peer_replica.node: split_brain.compare_data(side, peer_replica) for peer_replica in peers_by_ssh}
    reasons = [*health.reasons, *_warnings(host, local, relations)]
    return {
        "resource": resource,
        "node": local.node,
        "level": replicas.REDUCED if reasons and health.level == replicas.WELL else health.level,
        "reasons": reasons,
        "side": plain(side),
        "peers": [_peer_as_json(peer) for peer in local.replica.peers],
        "others": [plain(peer_replica) for peer_replica in peers_by_ssh],
        "split_brain": sorted(
            {*split, *(name for name, relation in relations.items() if relation == split_brain.PARTED)}
        ),
    }


def _warnings(host: Host, local: local_replica.LocalReplica, relations: dict[str, DataRelation]) -> list[str]:
    warnings = []
    for name, relation in sorted(relations.items()):
        if relation == split_brain.PARTED:
            warnings.append(
                with_remedy(
                    f"split brain: {local.node} and {name} were both written since the split",
                    "see " + advise(f"kvmha drbd heal {local.resource}"),
                )
            )
        elif relation == split_brain.UNRELATED:
            warnings.append(f"{name}: other data, with no common generation")
    if dual_primary.is_marked(host, local.resource):
        warnings.append("two primaries are allowed here, for a migration")
    if unfence_peer.is_marked(host, local.resource):
        warnings.append("this node prevents the promotion of a peer until that is up to date")
    return warnings


def _peer_as_json(peer: replicas.Peer) -> dict[str, object]:
    return {
        "name": peer.name,
        "connection": peer.connection,
        "role": peer.role,
        "disks": [volume.disk for volume in peer.volumes],
        "replication": [volume.replication for volume in peer.volumes],
        "out_of_sync_kib": [volume.out_of_sync_kib for volume in peer.volumes],
        "percent_done": [volume.percent_done for volume in peer.volumes],
    }
