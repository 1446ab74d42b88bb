"""When the replicas that catch up will protect their guests again, as this node measures it."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.policy.drbd import resync_progress
from kvmha.policy.protection.records import format_first_three
from kvmha.policy.values.formats import format_bytes, format_count, format_duration
from kvmha.problem import REDUCED, Problem
from kvmha.store.attributes import STALLED_RESYNCS
from kvmha.tools.drbd import resyncs
from kvmha.tools.pacemaker import node_attributes

SAMPLE_S = 2.0

QUERY_TIMEOUT_S = 10.0

STANDBY = "until then, a standby of the source would shut these guests down"
"""Pacemaker stops what no other node can run, and asks no agent before."""


def gather_points(host: Host) -> tuple[Problem, ...]:
    """Return the points while anything is resynchronised, which takes SAMPLE_S. Raises CommandError."""
    before = resyncs.query(host)
    if not before:
        return ()
    began_at = host.now()
    host.sleep(SAMPLE_S)
    after = resyncs.query(host)
    if not after:
        return ()
    speed = round(1024 * resyncs.count_copied_kib(before, after) / (host.now() - began_at))
    remaining = 1024 * sum(each.remaining_kib for each in after)
    work = f"{format_bytes(remaining)} of {format_count(len(after), 'disk')} to go"
    stalls = _gather_stalls(host)
    if stalls:
        message = f"not known when protection is back: {work}"
    elif speed:
        message = f"protection is back in about {format_duration(remaining / speed)}: {work} at {format_bytes(speed)}/s"
    else:
        message = f"not known when protection is back: {work}, and nothing was copied in {SAMPLE_S:.0f} s"
    running = [each.resource for each in after if not each.is_paused]
    turn = f"copying {format_first_three(running)}" if running else "all are paused"
    return (*stalls, Problem(code="resync", level=REDUCED, said=f"{message}; {turn}; {STANDBY}"))


def _gather_stalls(host: Host) -> list[Problem]:
    """Return a point for each resynchronisation that the watch of its receiving node has found stalled."""
    by_node = node_attributes.of_all_nodes(host, STALLED_RESYNCS, timeout=QUERY_TIMEOUT_S)
    points = []
    for node, value in by_node.items():
        for resource, _, paused_by in (word.rpartition(":") for word in value.split()):
            problem, remedy = resync_progress.describe_stall(resource, node, paused_by)
            points.append(Problem(code="resync", level=REDUCED, said=problem, remedy=remedy))
    return points
