"""Query the replicas of peers."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Named, OldNodeError
from kvmha.policy.drbd.split_brain import SplitReplica
from kvmha.resources.drbd.local_replica import LocalReplica

QUERY_TIMEOUT_S = 20.0
"""Seconds for a peer to answer: it may be busy booting."""


READ_REPLICA = Call("drbd-replica", Named, SplitReplica)


@READ_REPLICA.answered_by
def _answer(host: Host, resource: Named) -> SplitReplica:
    return LocalReplica(host, resource.name).side


def query_peer(local: LocalReplica, node: str, *, warn: Callable[[str], None]) -> SplitReplica | None:
    """Return a peer's replica of this resource; None, after a warning, if it gives no answer. Raises UserError."""
    access = NodeAccess(local.host, local.node)
    try:
        return READ_REPLICA.call(access, node, Named(name=local.resource), timeout=QUERY_TIMEOUT_S)
    except OldNodeError as error:
        raise UserError(str(error)) from None
    except CommandError as error:
        warn(f"{node}: no usable answer: {error}")
        return None
