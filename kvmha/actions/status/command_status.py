"""The commands that have claimed guests, and what interrupted ones have left. Neither hinders a failover."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.actions.command_frame import claims, unfinished
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster import stopped_resources, unfinished_work
from kvmha.policy.cluster.claims import Claim, describe
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.cluster.unfinished_work import ADD, GROW, MOVE, REMOVE, UnfinishedWork
from kvmha.policy.protection import ProtectionStatus
from kvmha.problem import BAD, WELL, WORK, Problem
from kvmha.remedy import join, with_condition
from kvmha.tools.pacemaker.cib import Document
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

ON_A_DISK = (ADD, GROW, MOVE, REMOVE)


def query_claims(host: Host) -> Sequence[Claim] | None:
    """Return the claims of all nodes; None if they are not known."""
    try:
        return claims.query(NodeAccess(host))
    except CommandError:
        return None


def find_condition(snapshot: ClusterSnapshot, status: ProtectionStatus) -> str:
    """Return what unfinished work has to wait for. A node that is fenced or drained holds up none."""
    if stopped_resources.is_start_delayed(snapshot):
        return stopped_resources.AFTER_DELAY
    faults = {point.code for point in status.points if WORK in point.blocks}
    # Only a node that is online is asked for its libvirt.
    if "libvirt" in faults or (faults and all(node.is_usable for node in snapshot.members)):
        return "if the nodes' links, storage and libvirt work:"
    if any(point.code == "disks" and point.level == BAD for point in status.points):
        return "if the guest's disks have a current replica:"
    return ""


def _find_guest_condition(work: UnfinishedWork, cluster: ClusterStatus) -> str:
    """Return what work on a disk has to wait for: it needs to know where its guest runs."""
    seen = cluster.resource(work.guest)
    if seen is None or work.kind not in ON_A_DISK:
        return ""
    if not seen.is_managed:
        return f"once the cluster manages {work.guest} again:"
    if seen.pending not in ("", "Monitoring") or seen.is_failed or len(seen.nodes) > 1:
        return f"once {work.guest} runs or is stopped:"
    return ""


def _postpone(work: UnfinishedWork, condition: str) -> UnfinishedWork:
    return work.replace(remedy=with_condition(condition, work.remedy)) if condition else work


def gather_points(
    host: Host, live: Document, cluster: ClusterStatus, held: Sequence[Claim], condition: str
) -> tuple[Problem, ...]:
    """Return the points ``commands`` and ``unfinished``, if there is anything to say."""
    lines = [f"{', '.join(claim.guests)}: {describe(claim, host.wall_clock())}" for claim in held if claim.guests]
    left = unfinished.list_left((*unfinished.find(live), *unfinished.read_notes(host)), held)
    left = tuple(_postpone(work, condition or _find_guest_condition(work, cluster)) for work in left)
    claimed = tuple(guest for claim in held for guest in claim.guests)
    points = (
        Problem(code="commands", level=WELL, said="; ".join(lines), guests=claimed),
        Problem(
            code="unfinished",
            level=WELL,
            said=join("; ", map(unfinished_work.describe, left)),
            guests=tuple(work.guest for work in left),
        ),
    )
    return tuple(point for point in points if point.said)
