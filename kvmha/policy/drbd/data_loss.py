"""Data that a forced promotion may lose."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.drbd.peer_data import PARTED, WENT_ON, NodeView, PeerDataAccount, PeerKnowledge, find_node_view
from kvmha.policy.drbd.promotion import is_outrun, why_peer_newer, why_peer_running
from kvmha.policy.drbd.replica import CONSISTENT, PRIMARY, UP_TO_DATE, Peer, Replica
from kvmha.policy.values.formats import format_duration
from kvmha.record import Record


class DataLoss(Record):
    """What a forced promotion may lose."""

    code: str
    """``newer-data``, ``split-brain``, ``unfenced`` or ``disk``."""
    peer: str
    sentence: str
    seconds: float | None = None
    """For how long the peer may have written without this node, at most; None if that is not known."""
    out_of_sync_kib: int | None = None
    """What DRBD knows to differ between the two."""


def find_data_losses(
    replica: Replica,
    known: PeerDataAccount,
    nodes: tuple[NodeView, ...] | None,
    *,
    now: float,
    equal_at: Mapping[str, float] | None = None,
) -> tuple[DataLoss, ...]:
    """Return what may be lost if this replica is promoted now all the same, worst first for each peer.

    ``equal_at`` says by peer when this replica was last seen to have all of its data. ``known`` tells only when a
    peer's absence was noticed, which may be a week later.
    """
    ages = {name: now - at for name, at in (equal_at or {}).items() if at <= now}
    away = [peer for peer in replica.peers if not peer.agrees and (replica.is_promoted or not is_outrun(peer, known))]
    peer_losses = [_loss_from_peer(peer, known.of(peer.name), nodes, ages.get(peer.name)) for peer in away]
    losses = [loss for loss in peer_losses if loss is not None]
    if any(peer.is_up_to_date for peer in replica.peers):
        return tuple(losses)
    for volume in replica.volumes:
        # A disk that is only Consistent may be old because of a peer, and that has been said.
        if volume.is_client or volume.disk == UP_TO_DATE or (volume.disk == CONSISTENT and losses):
            continue
        worth = "may not be the newest" if volume.disk == CONSISTENT else "are not current"
        sentence = f"volume {volume.number}: the disk is {volume.disk}, and its data {worth}"
        losses.append(DataLoss(code="disk", peer="", sentence=sentence))
    return tuple(losses)


def why_not_accept_loss(replica: Replica, nodes: tuple[NodeView, ...] | None) -> str | None:
    """Return why no loss can be accepted now: a peer is in use, and would write more that is to be lost."""
    for peer in replica.peers:
        node = find_node_view(peer.name, nodes)
        is_in_use = node is not None and node.is_online and (node.is_promoted or node.word == WENT_ON)
        if is_in_use or (peer.agrees and peer.role == PRIMARY):
            return f"{peer.name} is promoted and in use"
    return None


def _loss_from_peer(
    peer: Peer, knowledge: PeerKnowledge | None, nodes: tuple[NodeView, ...] | None, seconds: float | None
) -> DataLoss | None:
    missing = [volume.out_of_sync_kib for volume in peer.volumes if volume.out_of_sync_kib is not None]
    kib = sum(missing) if missing else None
    is_running = why_peer_running(peer, knowledge, nodes)
    reason = why_peer_newer(peer, knowledge)
    if reason is None and is_running is None:
        return None
    code = "unfenced" if reason is None else "newer-data"
    if knowledge is not None and knowledge.standing == PARTED:
        code = "split-brain"
    sentence = reason or is_running or ""
    if seconds is not None:
        sentence += f"; what it wrote in the last {format_duration(seconds)} may be lost"
    else:
        sentence += "; how much it wrote is not known, and all of it may be lost"
    return DataLoss(code=code, peer=peer.name, sentence=sentence, seconds=seconds, out_of_sync_kib=kib)
