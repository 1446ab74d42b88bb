"""Protection of the cluster: a verdict and one sentence on each thing that a failover needs.

Invariant: what is not known is never said to be well.
"""

from __future__ import annotations

from collections.abc import Collection

from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.guests import run_state
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.policy.protection.data_points import judge_backup, judge_disks, judge_firmware
from kvmha.policy.protection.fencing_point import judge_fencing
from kvmha.policy.protection.guests import as_watched, judge_guests, list_cluster_guests
from kvmha.policy.protection.node_points import judge_management, judge_nodes, judge_quorum, judge_split
from kvmha.policy.protection.records import (
    NOT_BACK,
    NOT_PROTECTED,
    ROOM,
    GuestProtection,
    ProtectionStatus,
)
from kvmha.policy.protection.resource_points import (
    judge_actions,
    judge_apart,
    judge_constraints,
    judge_resources,
    judge_room,
)

__all__ = [
    "NOT_ASKED",
    "NOT_BACK",
    "NOT_PROTECTED",
    "ROOM",
    "GuestProtection",
    "ProtectionStatus",
    "judge_protection",
    "list_cluster_guests",
]

NOT_ASKED = LibvirtAnswers()


def judge_protection(
    snapshot: ClusterSnapshot,
    *,
    now: float | None = None,
    losses: int = 1,
    starting: Collection[str] = (),
    answers: LibvirtAnswers = NOT_ASKED,
    here: str = "",
) -> ProtectionStatus:
    """Return how well a cluster is protected; ``now`` is in seconds since the epoch.

    ``losses`` is after how many nodes at a time there has to be room for the guests; ``starting`` are the resources
    that Pacemaker is about to start; ``here`` is the node on which the remedies are read.
    """
    down = stopped_resources.find_stopped(snapshot, starting)
    seen = list_cluster_guests(snapshot)
    states = {guest.name: run_state.judge_run_state(guest, answers) for guest in seen}
    twice = [guest for guest in seen if states[guest.name][0] == run_state.TWICE]
    points = (
        judge_nodes(snapshot),
        judge_quorum(snapshot),
        *judge_management(snapshot),
        judge_fencing(snapshot, now, here),
        judge_room(snapshot, losses),
        *judge_apart(snapshot),
        *judge_disks(snapshot),
        *judge_firmware(snapshot, now),
        *judge_split(snapshot),
        *judge_backup(snapshot, now),
        judge_actions(snapshot, twice, answers),
        *judge_constraints(snapshot, now),
        *judge_resources(snapshot, down),
    )
    # After a failed migration the cluster has a guest on its target too.
    copies = {guest.name: run_state.find_copies(guest, answers) for guest in seen if guest.has_failed_migration}
    guests = tuple(
        guest.replace(nodes=copies[guest.name]) if copies.get(guest.name) and answers.copies.get(guest.name) else guest
        for guest in judge_guests(as_watched(snapshot, answers), down, states)
    )
    return ProtectionStatus(points=points, guests=guests, double_runs=tuple(guest.name for guest in twice))
