"""What a promoted node does about a DRBD peer that it lost: wait, exclude it, or have it fenced.

Invariant: DRBD is told that the peer is out of the way (exit codes 4 and 7 of its fence-peer handler) only if the peer
is powered off, or the cluster has been kept from promoting it, or it has no disk and was not promoted. Never because
nobody knows; and never 5, which lets a promoted node with current data go on, for a peer that may be running.
"""

from __future__ import annotations

from kvmha.policy.peer_data import CLIENT, is_same_node
from kvmha.policy.replica import CONSISTENT, PRIMARY, UP_TO_DATE
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.peer_data import NodeView, PeerDataAccount
    from kvmha.policy.replica import Replica

# Exit codes of a fence-peer handler (drbd.conf(5), handlers).
HANDLER_ERROR = 1
"""Any code that is not listed there: DRBD keeps the I/O frozen."""
OUTDATED = 4
UNREACHABLE = 5
"""For a node without current data of its own DRBD then does nothing, and refuses the promotion."""
PEER_IS_PRIMARY = 6
FENCED = 7

WAIT, CONSTRAIN, FENCE_PEER, GIVE_UP = "wait", "constrain", "shoot", "give up"


class PeerFencingStep(Record):
    """What to do now."""

    act: str
    """WAIT: look again; CONSTRAIN: keep the cluster from promoting the peer, then end with ``code``; SHOOT: have the
    peer fenced, and look again; GIVE_UP: end with ``code``.
    """
    code: int
    """How to end; with WAIT and SHOOT, how to end when the time is over."""
    reason: str


def is_harmless_client(replica: Replica, name: str, known: PeerDataAccount) -> bool:
    """Tell whether a promoted replica has lost a peer that has no disk, and that was not promoted as well.

    Nothing can have been written there, and nothing will be: two nodes are promoted only while a guest moves.
    """
    peer = next((peer for peer in replica.peers if is_same_node(peer.name, name)), None)
    before = known.of(peer.name) if peer is not None else None
    is_client = peer is not None and (peer.is_client or (before is not None and before.standing == CLIENT))
    return replica.is_promoted and is_client and (before is None or before.role != PRIMARY)


def decide_peer_fencing(
    replica: Replica | None,
    node: NodeView | None,
    *,
    is_quorate: bool,
    why_stale: str | None,
    excluded: bool,
    may_shoot: bool,
) -> PeerFencingStep:
    """Return what to do about a peer that is away.

    ``node`` is what the cluster says of the peer, None where no cluster answers; ``excluded`` says that a constraint
    already keeps this node itself from promotion for this peer's sake; ``may_shoot`` that of two nodes which can both
    write this is the one to act: the guest that moves is here, or the other one has had its time.
    """
    if replica is None:
        return PeerFencingStep(act=GIVE_UP, code=HANDLER_ERROR, reason="the resource is not up on this node")
    if excluded:
        return PeerFencingStep(
            act=GIVE_UP, code=PEER_IS_PRIMARY, reason="the peer has excluded this node from promotion"
        )
    disks = {volume.disk for volume in replica.volumes}
    # Where any disk calls itself current DRBD takes UNREACHABLE for a dead peer, and goes on or promotes.
    refusal = HANDLER_ERROR if UP_TO_DATE in disks else UNREACHABLE
    if not disks or not disks <= {UP_TO_DATE, CONSISTENT}:
        return PeerFencingStep(act=GIVE_UP, code=refusal, reason="this node's own data are not current")
    if not replica.is_promoted and why_stale:
        return PeerFencingStep(act=GIVE_UP, code=refusal, reason=why_stale)
    if node is None:
        return PeerFencingStep(act=WAIT, code=HANDLER_ERROR, reason="the cluster does not know the state of the peer")
    if not is_quorate:
        return PeerFencingStep(act=WAIT, code=HANDLER_ERROR, reason="this part of the cluster has no quorum")
    if node.is_unclean:
        return PeerFencingStep(act=WAIT, code=HANDLER_ERROR, reason=f"{node.name} is lost and not fenced yet")
    if not node.is_online:
        return PeerFencingStep(act=CONSTRAIN, code=FENCED, reason=f"{node.name} is off")
    if node.is_promoted and replica.is_promoted:
        return _decide_dual_primary(node, may_shoot=may_shoot)
    if node.is_promoted:
        # Not PEER_IS_PRIMARY, which outdates this disk: the peer may have died a moment ago, and it is the last one.
        return PeerFencingStep(act=GIVE_UP, code=refusal, reason=f"{node.name} is promoted")
    return PeerFencingStep(act=CONSTRAIN, code=OUTDATED, reason=f"{node.name} is in the cluster and not promoted")


def _decide_dual_primary(node: NodeView, *, may_shoot: bool) -> PeerFencingStep:
    """Two nodes that can both write have lost each other: one has to go, and not the one with the guest."""
    reason = f"{node.name} is promoted as well"
    return PeerFencingStep(act=FENCE_PEER if may_shoot else WAIT, code=HANDLER_ERROR, reason=reason)
