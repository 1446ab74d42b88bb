"""kvmha drbd status: show the replicas of a resource, and their problems."""

from __future__ import annotations

import json

from kvmha.cli.drbd import replica_query
from kvmha.policy import replica as replicas
from kvmha.policy import split_brain
from kvmha.resources.drbd import dual_primary, local_replica, split_brain_mark, unfence_peer

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.policy.split_brain import SplitReplica


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the replicas; return 0 if all is well."""
    names = [args.resource] if args.resource else [replica.resource for replica in local_replica.local_replicas(host)]
    states = [describe_replica(host, name, asks_peers=not args.here) for name in names]
    if args.json:
        print(json.dumps({"resources": states}))
    else:
        for state in states:
            print("\n".join(report_lines(state)))
        if not states:
            print("no DRBD resource is up on this node")
    return 0 if all(state["level"] == replicas.WELL for state in states) else 1


def describe_replica(host: Host, resource: str, *, asks_peers: bool) -> dict[str, object]:
    """Return the state of a resource; peers are asked by ssh only if they are not connected."""
    local = local_replica.LocalReplica(host, resource)
    side = local.side
    split = split_brain_mark.unmet_peers(host, local.replica)
    health = replicas.judge_health(local.replica, suspended_for=0.0, patience=1.0, split=split)
    peers_by_ssh: list[SplitReplica] = []
    if asks_peers and side.stands_alone:
        peers_by_ssh = [
            peer_replica
            for peer_replica in (replica_query.query_peer(host, name, resource) for name in local.peers)
            if peer_replica is not None
        ]
    relations = {peer_replica.node: split_brain.compare_data(side, peer_replica) for peer_replica in peers_by_ssh}
    reasons = [*health.reasons, *_warnings(host, local, relations)]
    return {
        "resource": resource,
        "node": local.node,
        "level": replicas.REDUCED if reasons and health.level == replicas.WELL else health.level,
        "reasons": reasons,
        "side": replica_query.as_json(side),
        "peers": [_peer_as_json(peer) for peer in local.replica.peers],
        "others": [replica_query.as_json(peer_replica) for peer_replica in peers_by_ssh],
        "split_brain": sorted(
            {*split, *(name for name, relation in relations.items() if relation == split_brain.PARTED)}
        ),
    }


def _warnings(host: Host, local: local_replica.LocalReplica, relations: dict[str, str]) -> list[str]:
    warnings = []
    for name, relation in sorted(relations.items()):
        if relation == split_brain.PARTED:
            warnings.append(
                f"split brain: {local.node} and {name} were both written since the split "
                f"(see kvmha drbd heal {local.resource})"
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


def report_lines(description: dict[str, object]) -> list[str]:
    """Return the lines for people."""
    side, peers, reasons = description["side"], description["peers"], description["reasons"]
    assert isinstance(side, dict)
    assert isinstance(peers, list)
    assert isinstance(reasons, list)
    texts = [f"{description['resource']}: {description['level']}"]
    texts.append(f"  {description['node']:<12} {side['role']:<10} {'/'.join(side['disks'])}")
    for peer in peers:
        states = [peer["connection"]]
        states += sorted({state for state in peer["replication"] if state not in ("Established", "Off")})
        texts.append(f"  {peer['name']:<12} {peer['role']:<10} {'/'.join(peer['disks'])}  {', '.join(states)}")
    texts += [f"  - {reason}" for reason in reasons]
    if side["excluded"]:
        texts.append(f"  - promotion is prevented on {', '.join(side['excluded'])}")
    return texts
