"""The parts of a DRBD device or thin volume that may have data, from the node that has it."""

from __future__ import annotations

from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy import byte_ranges
from kvmha.policy.byte_ranges import Ranges
from kvmha.storage import thin_blocks
from kvmha.tools.block import lvm

AT_NODE = ("kvmha", "pool", "at-node", "--used")

MOST_PARTS = 100_000
"""Neighbours are joined, so that the answer is shorter than a command's output may be."""


def query_here(host: Host, path: str, size: int) -> Ranges | None:
    """Return them for the first bytes of a device of this node; None if they are not known."""
    blocks = thin_blocks.query_replica(host, path)
    if blocks is None:
        blocks = thin_blocks.query_volume(host, path, size)
    if blocks is None:
        return None
    return byte_ranges.merge(byte_ranges.invert(blocks.unmapped, size), gap=size // MOST_PARTS)


def query(access: NodeAccess, node: str, path: str, size: int) -> Ranges | None:
    """Return the same for any node; None also if it does not answer."""
    if node == access.here:
        return query_here(access.host, path, size)
    try:
        parts = access.query_json(node, *AT_NODE, path, str(size), timeout=2 * lvm.DELTA_TIMEOUT_S)
    except CommandError:
        return None
    return None if parts is None else tuple((start, length) for start, length in parts)
