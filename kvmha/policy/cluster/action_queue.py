"""Many actions on one node: Pacemaker runs only so many at once, and those share the processors."""

from __future__ import annotations

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.timing import TimeRange

ACTIONS_PER_PROCESSOR = 2
"""Pacemaker's limit for a node, unless the property node-action-limit sets one."""


class ActionQueue:
    """Some places for actions, which are taken in the order of the calls; a ``limit`` of 0 is none."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._ends: list[TimeRange] = []

    def take(self, ready: TimeRange) -> TimeRange:
        """Return when an action begins that could begin then. Its end has to be told to ``hold``."""
        if not self._limit or len(self._ends) < self._limit:
            return ready
        return ready.latest(self._ends.pop(0))

    def hold(self, end: TimeRange) -> None:
        """Keep a place until then."""
        self._ends.append(end)
        self._ends.sort(key=lambda when: when.usual_s)


def read_limit(snapshot: ClusterSnapshot, name: str) -> int:
    """Return a property that limits actions; 0 if it sets no limit."""
    value = snapshot.properties.get(name, "")
    return int(value) if value.isdecimal() else 0


def find_action_limit(snapshot: ClusterSnapshot) -> int:
    """Return how many actions a node runs at once; 0 if that is not known."""
    return read_limit(snapshot, "node-action-limit") or ACTIONS_PER_PROCESSOR * snapshot.node_processors


def find_slowdown(snapshot: ClusterSnapshot, at_once: float) -> float:
    """Return by what factor each of so many starts on one node takes longer than a single one."""
    return max(at_once / snapshot.node_processors, 1.0) if snapshot.node_processors else 1.0
