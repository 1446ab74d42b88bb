"""Choose the host for a new guest, without Pacemaker; ``kvmha cluster apply`` asks its scheduler instead."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.placement.admission import judge_admission, move_guest
from kvmha.policy.placement.host_fit import reasons_against

if TYPE_CHECKING:
    from kvmha.policy.placement.hosts_and_guests import GuestDemand, PlacementCluster
    from kvmha.problem import Problem


def add_guest(cluster: PlacementCluster, guest: GuestDemand) -> tuple[PlacementCluster, tuple[Problem, ...]]:
    """Return the cluster with one guest more, on the host where it fits and harms least; reasons where it fits nowhere.

    Of the hosts that have room, one is taken on which all plans that held still do, if there is one.
    """
    after = cluster.replace(guests=(*cluster.guests, guest.replace(node="")))
    reasons = {host.name: reasons_against(after, guest.name, host.name) for host in cluster.hosts}
    placed = {host: move_guest(after, guest.name, host) for host in sorted(reasons) if not reasons[host]}
    if not placed:
        return after, tuple(reason for host in sorted(reasons) for reason in reasons[host])
    return min(placed.values(), key=lambda there: not judge_admission(cluster, there).is_admitted), ()
