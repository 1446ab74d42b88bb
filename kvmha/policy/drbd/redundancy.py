"""The redundancy that a DRBD resource has left, in one sentence.

Invariant: a copy counts only if this node sees now that it is current; one that nobody sees is not counted, and said.
"""

from __future__ import annotations

from kvmha.policy.drbd.replica import CONNECTED, DISK_LOST, STANDALONE, UP_TO_DATE, WELL, Peer, Replica, judge_health
from kvmha.policy.values.formats import format_kib
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.drbd.replica import Health, HealthLevel


class Redundancy(Record):
    """What one node sees of a resource's copies."""

    resource: str
    level: HealthLevel
    """As in policy.drbd.replica: ``well``, ``reduced`` or ``failed``."""
    copies: int
    """Current ones that are seen from here, this node's own included."""
    wanted: int
    """Nodes that should have one."""
    is_split: bool
    sentence: str
    is_waiting: bool = False
    """It tries to reach a peer, and has no connection."""
    is_suspended: bool = False


def judge_redundancy(replica: Replica, *, split: tuple[str, ...] = ()) -> Redundancy:
    """Judge it; ``split`` are the peers that DRBD has found to have been written apart from this node."""
    judged = judge_health(replica, suspended_for=0.0, patience=60.0, split=split)
    has_disk = not replica.is_client
    peers = [peer for peer in replica.peers if not peer.is_client]
    copies = int(replica.is_up_to_date) + sum(peer.is_up_to_date for peer in peers)
    return Redundancy(
        resource=replica.resource,
        level=judged.level,
        copies=copies,
        wanted=int(has_disk) + len(peers),
        is_split=any(peer.name in split for peer in replica.peers),
        sentence=f"{replica.resource}: {_describe_copies(replica, peers, split, copies, judged)}",
        is_waiting=any(peer.connection not in (CONNECTED, STANDALONE) for peer in peers),
        is_suspended=replica.suspended != "no",
    )


def _describe_copies(replica: Replica, peers: list[Peer], split: tuple[str, ...], copies: int, health: Health) -> str:
    if health.level == WELL:
        return f"{_count_copies(copies)}, {'in sync' if copies > 1 else 'and no other is configured'}"
    parts = [_count_copies(copies)]
    if not replica.is_client and not replica.is_up_to_date:
        parts.append(f"this node's own is {_worst_disk(replica)}")
    parts += [_describe_peer(peer, is_split=peer.name in split) for peer in peers if not _is_peer_well(peer)]
    if replica.suspended != "no":
        parts.append(f"its I/O is suspended ({replica.suspended})")
    if len(parts) == 1 and health.reasons:
        parts.append(health.reasons[0])
    return "; ".join(parts)


def _count_copies(copies: int) -> str:
    return {0: "no current copy is seen", 1: "one current copy"}.get(copies, f"{copies} current copies")


def _worst_disk(replica: Replica) -> str:
    disks = [volume.disk for volume in replica.volumes if volume.disk != UP_TO_DATE]
    if any(disk in DISK_LOST for disk in disks):
        return "lost"
    return disks[0] if disks else "unknown"


def _is_peer_well(peer: Peer) -> bool:
    return peer.is_up_to_date and all(volume.percent_done is None for volume in peer.volumes)


def _describe_peer(peer: Peer, *, is_split: bool) -> str:
    if is_split:
        return f"split brain with {peer.name}, see kvmha drbd heal"
    if peer.connection == STANDALONE:
        return f"{peer.name} is cut off (StandAlone)"
    if peer.connection != CONNECTED:
        return f"{peer.name} is away"
    syncing = [volume for volume in peer.volumes if "Sync" in volume.replication]
    if syncing:
        done = [volume.percent_done for volume in syncing if volume.percent_done is not None]
        left = [volume.out_of_sync_kib for volume in syncing if volume.out_of_sync_kib is not None]
        text = (
            f"{peer.name} is being synchronised"
            if _is_sync_source(syncing[0].replication)
            else f"synchronising from {peer.name}"
        )
        text += f", {min(done):.0f} % done" if done else ""
        return text + (f", {format_kib(sum(left))} to go" if left else "")
    disks = sorted({volume.disk for volume in peer.volumes if volume.disk != UP_TO_DATE})
    return f"{peer.name}'s copy is {'/'.join(disks) or 'not known'}"


def _is_sync_source(replication: str) -> bool:
    """Tell whether this node is the one that the data come from: SyncSource, PausedSyncS and the like."""
    return replication.endswith(("Source", "SyncS", "BitMapS"))
