"""An update that is under way: how far each node has come, and what it takes until the end.

The cluster keeps the record, so that any node can show it and go on from there. It is written before each phase of a
node begins.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Sized
from typing import Final, Literal

from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.policy.values.formats import format_count, format_duration
from kvmha.record import Record

# The phases of a node. It is empty while packages are installed and while it reboots; then its guests return.
UpdatePhase = Literal["waiting", "draining", "installing", "rebooting", "returning", "done"]
WAITING: Final = "waiting"
DRAINING: Final = "draining"
INSTALLING: Final = "installing"
REBOOTING: Final = "rebooting"
RETURNING: Final = "returning"
DONE: Final = "done"

UpdateState = Literal["running", "stopped", "finished"]
RUNNING: Final = "running"
STOPPED: Final = "stopped"
FINISHED: Final = "finished"


MOST_DIFFERENCES = 20

WHY_LEFT_OUT = "held, excluded, phased, or in conflict with another package"


class NodeNetwork(Record):
    """The network of a node without guests."""

    connected: tuple[str, ...] = ()
    """Interfaces with a carrier."""
    addressed: tuple[str, ...] = ()
    """Interfaces with an address."""
    links: tuple[str, ...] = ()
    """Numbers of the corosync links by which all other nodes are reached."""
    votes: int = 0
    """The votes that the cluster has, with those of a quorum device."""


class NodeUpdate(Record):
    """The update of a node. Times are seconds since the epoch, 0 for not yet."""

    node: str
    phase: UpdatePhase = WAITING
    updates: tuple[PackageUpdate, ...] = ()
    needs_reboot: bool = False
    expected_s: float = 0.0
    guests: tuple[str, ...] = ()
    """The guests that ran there, and return."""
    network: NodeNetwork = NodeNetwork()
    """As it was before the packages were installed."""
    boot: str = ""
    """What tells the boot before the reboot from the next one."""
    began_at: float = 0.0
    ended_at: float = 0.0
    pauses: Mapping[str, float] = {}
    """The longest time in seconds that a client of each service waited meanwhile."""
    left_out: tuple[str, ...] = ()
    """The names of packages whose newer versions are not installed."""

    @property
    def is_in_progress(self) -> bool:
        """Tell whether the node was begun and is not done."""
        return self.phase not in (WAITING, DONE)


class UpdateRun(Record):
    """An update of several nodes, in their order."""

    began_at: float
    runner: str
    """The node that runs it."""
    state: UpdateState
    nodes: tuple[NodeUpdate, ...]
    despite: tuple[str, ...] = ()
    """The gates that were not to count."""
    said: str = ""
    """Why it has stopped."""
    differences: tuple[str, ...] = ()
    """Of one that is finished, the packages of which the nodes have different versions, as sentences."""

    def with_node(self, changed: NodeUpdate) -> UpdateRun:
        """Return the run with a node's new state."""
        return self.replace(nodes=tuple(changed if node.node == changed.node else node for node in self.nodes))

    @property
    def next_node(self) -> NodeUpdate | None:
        """The node that is in progress, or else the next one; None if all are done."""
        remaining = [node for node in self.nodes if node.phase != DONE]
        return min(remaining, key=lambda node: not node.is_in_progress, default=None)

    def seconds_left(self, now: float) -> float:
        """Return about how long the rest takes; nodes that are done tell how good the expectation was."""
        done = [node for node in self.nodes if node.phase == DONE and node.began_at and node.expected_s]
        expected_s = sum(node.expected_s for node in done)
        factor = sum(node.ended_at - node.began_at for node in done) / expected_s if expected_s else 1.0
        return sum(
            max(factor * node.expected_s - (now - node.began_at if node.is_in_progress else 0.0), 0.0)
            for node in self.nodes
            if node.phase != DONE
        )


def shorten_differences(differences: Sequence[str]) -> tuple[str, ...]:
    """Return the first differences between the nodes' packages, and how many more there are."""
    more = len(differences) - MOST_DIFFERENCES
    return (*differences[:MOST_DIFFERENCES], *([f"and {more} more"] if more > 0 else []))


def find_network_loss(before: NodeNetwork, now: NodeNetwork) -> str:
    """Return what of a node's network is missing since the update; empty if nothing is."""
    for name in before.connected:
        if name not in now.connected:
            return f"{name} has no carrier"
    for name in before.addressed:
        if name not in now.addressed:
            return f"{name} has no address"
    for number in before.links:
        if number not in now.links:
            return f"corosync link {number} does not reach all nodes"
    if now.votes < before.votes:
        return f"the cluster has {now.votes} votes, and had {before.votes}"
    return ""


def describe_safe_state(node: NodeUpdate, *, is_in_use: bool) -> str:
    """Return in what state a run leaves the next node when it stops; ``is_in_use`` is what the cluster says of it."""
    if not is_in_use:
        return f"{node.node} is out of use, and its guests run on the other nodes"
    return f"{node.node} is updated, and its guests run" if node.phase == RETURNING else f"{node.node} stays in use"


def describe_idle_node(left_out: Sized) -> str:
    """Return the state of a node on which nothing is to be done."""
    return "nothing can be installed" if len(left_out) else "up to date"


def describe_node(node: NodeUpdate, now: float) -> str:
    """Return a node's progress in words."""
    if node.phase == WAITING:
        return f"{node.phase}, about {format_duration(node.expected_s)}"
    if node.phase != DONE:
        return f"{node.phase}, begun {format_duration(now - node.began_at)} ago"
    if not node.began_at:
        return describe_idle_node(node.left_out)
    reboot = "rebooted" if node.needs_reboot else "no reboot"
    duration = format_duration(node.ended_at - node.began_at)
    return f"done in {duration}, {format_count(len(node.updates), 'package')}, {reboot}"
