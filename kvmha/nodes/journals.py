"""Read the journals of all nodes on one clock: this node's."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.observer_streams import ObserverStreams
from kvmha.record import Record
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import LogLine

TIMEOUT_S = 30.0

CLOCK = ("date", '+{"at": %s.%N}')
"""Prints the time of a node as an observer does."""

CLOCK_TIMEOUT_S = 20.0
"""A node that is up has logged in by then, also a slow one; one that is away is told by ssh much sooner."""


class NodeClocks(Record):
    """The clocks of other nodes."""

    offsets: Mapping[str, float]
    """By node, by how many seconds its clock is ahead of this node's."""
    unreachable: Mapping[str, str]
    """By node that did not answer, why."""


def measure_clocks(access: NodeAccess, nodes: tuple[str, ...]) -> NodeClocks:
    """Return how far the clocks of other nodes are ahead; it takes a login on each, at the same time."""
    until = access.host.now() + CLOCK_TIMEOUT_S
    with ObserverStreams(access, nodes, *CLOCK) as streams:
        while set(nodes) - streams.offsets.keys() - streams.ended and access.host.now() < until:
            streams.read(0.05)
        unreachable = {
            node: streams.errors.get(node) or "does not answer" for node in nodes if node not in streams.offsets
        }
        return NodeClocks(offsets=dict(streams.offsets), unreachable=unreachable)


def read_journal(
    access: NodeAccess, node: str, argv: tuple[str, ...], *, offset: float, ok: tuple[int, ...] | None = (0,)
) -> list[LogLine]:
    """Return what journalctl prints on a node, with its times on this node's clock. Raises CommandError."""
    done = access.run(node, *argv, timeout=TIMEOUT_S, ok=ok)
    lines = (line for line in map(cluster_log.parse_line, done.out.splitlines()) if line is not None)
    return [line.replace(at=line.at - offset, node=node) for line in lines]


class ClusterLog(Record):
    """What the journals of some nodes say, on this node's clock."""

    lines: tuple[LogLine, ...]
    """In the order in which they were written."""
    problems: Mapping[str, str]
    """By node, why its journal is missing, or not whole."""
    offsets: Mapping[str, float] = {}
    """By node, by how many seconds its clock is ahead of this node's."""


def gather_log(access: NodeAccess, nodes: tuple[str, ...], since: float) -> ClusterLog:
    """Return what kvmha, the cluster's daemons and libvirt wrote on these nodes since a time."""
    clocks = measure_clocks(access, tuple(name for name in nodes if name != access.here))
    problems = {node: f"cannot be reached: {reason}" for node, reason in clocks.unreachable.items()}
    lines: list[LogLine] = []
    for node in (name for name in nodes if name not in problems):
        offset = clocks.offsets.get(node, 0.0)
        try:
            node_lines = read_journal(access, node, cluster_log.all_argv(since + offset), offset=offset)
        except CommandError as error:
            problems[node] = f"cannot read its journal: {error}"
            continue
        if len(node_lines) == cluster_log.MAX_LINES:
            problems[node] = f"only its last {cluster_log.MAX_LINES} lines are shown (give a later --since)"
        lines += node_lines
    lines.sort(key=lambda line: line.at)
    return ClusterLog(lines=tuple(lines), problems=problems, offsets=clocks.offsets)
