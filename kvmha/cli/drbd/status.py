"""kvmha drbd status: show the replicas of a resource, and their problems."""

from __future__ import annotations

import argparse
import json

from kvmha.actions.replication.replica_status import describe_replica
from kvmha.cli.drbd.terminal import warn
from kvmha.host import Host
from kvmha.policy.drbd import replica as replicas
from kvmha.resources.drbd import local_replica


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the replicas; return 0 if all is well."""
    names = [args.resource] if args.resource else [replica.resource for replica in local_replica.local_replicas(host)]
    states = [describe_replica(host, name, asks_peers=not args.here, warn=warn) for name in names]
    if args.json:
        print(json.dumps({"resources": states}))
    else:
        for state in states:
            print("\n".join(report_lines(state)))
        if not states:
            print("no DRBD resource is up on this node")
    return 0 if all(state["level"] == replicas.WELL for state in states) else 1


def report_lines(description: dict[str, object]) -> list[str]:
    """Return the lines for people."""
    side = description["side"]
    peers = description["peers"]
    reasons = description["reasons"]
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
