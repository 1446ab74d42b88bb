"""Nodes that are lost, or were a short while ago, and what has become of their guests.

Invariant: a guest of a node that is not fenced is never said to be off.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.fencing import level_tests
from kvmha.policy.protection.records import NodeLoss, format_first_three
from kvmha.problem import BAD, REDUCED

RECENT_S = 24 * 3600.0
"""For so long a fencing is news: who comes in the morning learns of the night's."""

# A start so long before and after a fencing belongs to it; the times are those of two nodes, in whole seconds.
EARLY_S = 5.0
RECOVERY_S = 600.0


def list_losses(
    snapshot: ClusterSnapshot, fenced: Mapping[str, float], started: Mapping[tuple[str, str], float], *, now: float
) -> tuple[NodeLoss, ...]:
    """Return the losses, the worst first.

    ``fenced`` has by node when the cluster has last fenced it, and ``started`` the last start by guest and node.
    """
    unfenced = [_describe_unfenced(snapshot, node) for node in snapshot.members if node.is_unclean]
    recent = [
        _describe_fenced(snapshot, node, fenced[node.name], started)
        for node in snapshot.members
        if not node.is_unclean and node.name in fenced and now - fenced[node.name] < RECENT_S
    ]
    return (*unfenced, *sorted(recent, key=lambda loss: (loss.level != BAD, -fenced[loss.node])))


def _describe_unfenced(snapshot: ClusterSnapshot, node: Node) -> NodeLoss:
    guests = tuple(guest.name for guest in snapshot.guests if node.name in guest.nodes)
    state = "is to be fenced" if node.is_online else "is lost"
    fencing = "its fencing has failed" if node.has_failed_fencing else "it is not known to be off"
    return NodeLoss(
        node=node.name,
        level=BAD,
        said=f"{node.name} {state}, and {fencing}",
        guests=guests,
        outcome=f"{format_first_three(guests)} may still run there" if guests else "",
    )


def _describe_fenced(
    snapshot: ClusterSnapshot, node: Node, at: float, started: Mapping[tuple[str, str], float]
) -> NodeLoss:
    places = {
        guest.name: place
        for guest in snapshot.guests
        for place in guest.nodes
        if at - EARLY_S <= started.get((guest.name, place), -RECENT_S) <= at + RECOVERY_S
    }
    starts = format_first_three([f"{guest} on {place}" for guest, place in places.items()])
    tests = level_tests.parse_tests(node.name, node.attributes)
    occasion = " in a test" if level_tests.is_during_test(tests, at) else ""
    return NodeLoss(
        node=node.name,
        level=REDUCED if node.is_online else BAD,
        fenced_at=at,
        guests=tuple(places),
        said=f"{node.name} was fenced{occasion}, and is {'back' if node.is_online else 'offline'}",
        outcome=f"the cluster has then started {starts}" if places else "",
    )
