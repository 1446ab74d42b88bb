"""Whether a node answers, has kvmha, and is free for a drill or an update."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.host import CommandError
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.record import Record


class NodeReadiness(Record):
    """Whether a node can take part in a drill."""

    why: str | None = None
    """Why it cannot, or None."""
    operations: Mapping[str, str] | None = None
    """What libvirt is busy with there, by guest; None if it cannot be asked."""
    drill: str = ""
    """The drill that is run from there."""


READINESS = Call("node-readiness", Nothing, NodeReadiness)


def query_readiness(access: NodeAccess, node: str) -> NodeReadiness:
    """Return whether a node answers and has kvmha, and what it is busy with."""
    try:
        return READINESS.call(access, node, Nothing(), timeout=LOGIN_TIMEOUT_S)
    except CommandError as error:
        return NodeReadiness(why=str(error))
