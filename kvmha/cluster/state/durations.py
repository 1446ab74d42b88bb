"""How long operations and fencing take in a cluster, by its history and by the recorded trials of fence devices.

All times are seconds.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_times import QueryTime, measured_query_times
from kvmha.policy.values.median import median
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


def with_timed_starts(
    ran: tuple[OperationResult, ...], timed: tuple[OperationResult, ...]
) -> tuple[OperationResult, ...]:
    """Return the history with the starts that agents have timed, in the place of those that it has of these guests."""
    names = {start.resource for start in timed}
    others = (each for each in ran if each.operation != "start" or each.resource.partition(":")[0] not in names)
    return (*others, *timed)


def operation_durations(ran: tuple[OperationResult, ...]) -> dict[tuple[str, str], float]:
    """Return what the start and the stop of each resource take: its own last good one, or as others of its agent do.

    Pacemaker keeps the last operation alone: a live migration of a guest replaces its start.
    """
    durations = {}
    for operation in ("start", "stop"):
        own = {name: result.took_ms / 1000.0 for name, result in _find_last(ran, operation).items()}
        durations.update({(name, operation): seconds for name, seconds in _with_others(ran, own).items()})
    return durations


def count_starts_at_once(ran: tuple[OperationResult, ...]) -> dict[str, float]:
    """Return for the starts of ``operation_durations`` how many ran on that node at once, on average."""
    starts = _find_last(ran, "start")
    own = {
        name: sum(_overlap_ms(start, other) for other in starts.values() if other.node == start.node) / start.took_ms
        for name, start in starts.items()
    }
    return _with_others(ran, own)


def _overlap_ms(one: OperationResult, other: OperationResult) -> int:
    begins = 1000 * max(one.at, other.at)
    ends = min(1000 * one.at + one.took_ms, 1000 * other.at + other.took_ms)
    return max(ends - begins, 0)


def _find_last(ran: tuple[OperationResult, ...], operation: str) -> dict[str, OperationResult]:
    """Return the last good operation of that kind, by resource."""
    good = (each for each in ran if (each.operation, each.rc, each.interval_ms) == (operation, 0, 0) and each.took_ms)
    return {each.resource.partition(":")[0]: each for each in sorted(good, key=lambda each: (each.at, each.took_ms))}


def _with_others(ran: tuple[OperationResult, ...], own: Mapping[str, float]) -> dict[str, float]:
    """Return the values, and for each resource without one the median of those with the same agent."""
    agents = {result.resource.partition(":")[0]: result.agent for result in ran}
    alike: dict[str, list[float]] = {}
    for name, value in own.items():
        alike.setdefault(agents[name], []).append(value)
    usual = {agent: median(values) for agent, values in alike.items()}
    return {name: own.get(name, usual[agent]) for name, agent in agents.items() if agent in usual}
