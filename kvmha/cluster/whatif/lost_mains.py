"""What a prediction says of a host without mains, whose management controller is off too."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailoverOutlook, FailureEvent
from kvmha.policy.values.formats import format_duration
from kvmha.problem import BAD, WELL, Problem


def find_cautions(snapshot: ClusterSnapshot, trouble: FailureEvent, outlook: FailoverOutlook) -> Iterator[Problem]:
    """Yield the guests that stand still while a node is not fenced, and the deaths that need a live controller."""
    if not snapshot.is_fencing_on:
        return
    unplugged = failover.predict_failover(snapshot, trouble.replace(without_mains=trouble.dead))
    for fencing, without_mains in zip(outlook.fencings, unplugged.fencings):
        node = fencing.node
        frozen = ", ".join(_list_frozen(snapshot, node, outlook))
        if fencing.fails and frozen:
            message = (
                f"no write to a DRBD disk ends, so the guests stand still until somebody confirms that {node} is off "
                f"(kvmha cluster start --without {node})"
            )
            yield Problem(code="stands-still", level=BAD, subject=frozen, said=message)
        elif frozen and node in trouble.without_mains:
            seconds = format_duration(fencing.usual_s)
            message = f"no write to a DRBD disk ends until {node} is fenced, about {seconds} after its loss is noticed"
            yield Problem(code="waits-for-fencing", level=WELL, subject=frozen, said=message)
        elif without_mains.fails and not fencing.fails:
            effect = "its guests stay down"
            if frozen:
                effect += ", and the other guests on DRBD stand still,"
            message = (
                f"this holds only while its management controller has power; without mains {effect} until somebody "
                f"confirms that it is off (kvmha whatif unplug {node})"
            )
            yield Problem(code="needs-mains", level=WELL, subject=node, said=message)


def _list_frozen(snapshot: ClusterSnapshot, node: str, outlook: FailoverOutlook) -> list[str]:
    """Return the guests of the remaining nodes that have a replica on a lost one."""
    disks = {replica.disk for replica in snapshot.replicas if replica.node == node and replica.score is not None}
    remaining = set(outlook.standing)
    return sorted(guest.name for guest in snapshot.guests if remaining & set(guest.nodes) and disks & set(guest.disks))
