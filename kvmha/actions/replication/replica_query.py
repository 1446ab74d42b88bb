"""Query the replicas of peers."""

from __future__ import annotations

import json
from collections.abc import Callable

from kvmha.host import CommandError, CommandFailed
from kvmha.nodes.access import NodeAccess
from kvmha.policy.split_brain import SplitReplica
from kvmha.resources.drbd.local_replica import LocalReplica
from kvmha.store.decoding import from_plain

QUERY_TIMEOUT_S = 20.0
"""Seconds for a peer to answer: it may be busy booting."""


def query_peer(local: LocalReplica, node: str, *, warn: Callable[[str], None]) -> SplitReplica | None:
    """Return a peer's replica of this resource; None, after a warning, if the peer gives no usable answer."""
    words = ("kvmha", "drbd", "status", local.resource, "--here", "--json")
    try:
        done = NodeAccess(local.host, local.node).run(node, *words, timeout=QUERY_TIMEOUT_S, ok=None)
    except CommandError as error:
        warn(f"{node}: cannot reach it: {error}")
        return None
    try:
        return from_plain(SplitReplica, json.loads(done.out)["resources"][0]["side"])
    except (ValueError, KeyError, IndexError, TypeError):
        warn(f"{node}: no usable answer: {CommandFailed(done)}")
        return None
