"""Whether a node answers, has kvmha, and is free for a drill or an update."""

from __future__ import annotations

import json
from collections.abc import Mapping

from kvmha.host import CommandError
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.record import Record
from kvmha.store.decoding import from_plain


class NodeReadiness(Record):
    """Whether a node can take part in a drill."""

    why: str | None = None
    """Why it cannot, or None."""
    operations: Mapping[str, str] | None = None
    """What libvirt is busy with there, by guest; None if it cannot be asked."""
    drill: str = ""
    """The drill that is run from there."""


def query_readiness(access: NodeAccess, node: str) -> NodeReadiness:
    """Return whether a node answers and has kvmha, and what it is busy with."""
    try:
        done = access.run(node, "kvmha", "drill", "at-node", "hello", timeout=LOGIN_TIMEOUT_S, ok=None)
    except CommandError as error:
        return NodeReadiness(why=str(error))
    if done.rc != 0:
        lines = [line.strip() for line in done.err.splitlines() if line.strip()]
        return NodeReadiness(why=lines[-1][:160] if lines else f"exited with {done.rc}")
    try:
        return from_plain(NodeReadiness, json.loads(done.out))
    except ValueError:
        return NodeReadiness(why="its answer cannot be parsed")
