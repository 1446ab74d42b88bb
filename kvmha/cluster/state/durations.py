"""How long operations and fencing take in a cluster, by its history and by the recorded trials of fence devices.

All times are seconds.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from kvmha.cluster.facts.fence_times import QueryTime, measured_query_times
from kvmha.policy.median import median

if TYPE_CHECKING:
    from kvmha.cluster.facts import Facts
    from kvmha.tools.pacemaker.cib.node_status import OperationResult


def fence_query_times(facts: Facts, ran: tuple[OperationResult, ...]) -> dict[str, QueryTime]:
    """Return what a question to each fence device takes, as far as anybody has asked."""
    ever = {name: QueryTime(asked_s=seconds) for name, seconds in _shortest_operations(ran).items()}
    return {**ever, **measured_query_times(facts)}


def _shortest_operations(ran: tuple[OperationResult, ...]) -> dict[str, float]:
    """Return the seconds of the shortest operation of each resource that went well, and asked its agent something.

    The stop of a fence device only has the fencer forget it, in a millisecond.
    """
    shortest: dict[str, float] = {}
    for result in ran:
        if result.operation in ("start", "monitor") and result.rc == 0 and result.took_ms > 0:
            shortest[result.resource] = min(shortest.get(result.resource, math.inf), result.took_ms / 1000.0)
    return shortest


def operation_durations(ran: tuple[OperationResult, ...]) -> dict[tuple[str, str], float]:
    """Return what the start and the stop of each resource take: its own last good one, or as others of its agent do.

    Pacemaker keeps the last operation alone: a live migration of a guest replaces its start.
    """
    own = _last_durations(ran)
    agents = {result.resource.partition(":")[0]: result.agent for result in ran}
    alike: dict[tuple[str, str], list[float]] = {}
    for (name, operation), seconds in own.items():
        alike.setdefault((agents[name], operation), []).append(seconds)
    usual = {key: median(seconds) for key, seconds in alike.items()}
    durations = {}
    for name, agent in agents.items():
        for operation in ("start", "stop"):
            if (name, operation) in own or (agent, operation) in usual:
                durations[name, operation] = own.get((name, operation)) or usual[agent, operation]
    return durations


def _last_durations(ran: tuple[OperationResult, ...]) -> dict[tuple[str, str], float]:
    """Return what the last good start and stop of each resource took, in seconds."""
    durations: dict[tuple[str, str], tuple[int, float]] = {}
    for result in ran:
        if result.rc == 0 and result.interval_ms == 0 and result.took_ms > 0:
            name = result.resource.partition(":")[0], result.operation
            durations[name] = max(durations.get(name, (0, 0.0)), (result.at, result.took_ms / 1000.0))
    return {name: seconds for name, (_at, seconds) in durations.items()}
