"""What a promoted node does about a DRBD peer that it lost: wait, exclude it, step down, or have it fenced.

When DRBD loses a peer it suspends the I/O and calls the fence-peer handler, whose exit code says whether the node may
go on alone. The handler asks the cluster, gets one *act* from the table in ``decide_peer_fencing``, carries it out, and
asks again, until an act ends it:

    act         when                                             then
    GIVE_UP     this node has no right to go on, or no need      ends; the peer is not reported as out of the way
    CONSTRAIN   the peer is off, or online and not promoted      ends, once the peer is excluded; the I/O goes on
    WAIT        the peer's state is unknown, or may yet change   asks again
    STEP_DOWN   both are promoted, and the guest is not here     demotes this node, and asks again
    CLAIM       both are promoted, and the guest has arrived     excludes the peer, and asks again
    FENCE_PEER  both are promoted, and the peer's time is over   excludes the peer, has it fenced, and asks again

To *exclude* a peer is to write a constraint that keeps Pacemaker from promoting it. Both nodes are promoted only during
a live migration.

Invariant: DRBD is told that the peer is out of the way (exit codes 4 and 7 of its fence-peer handler) only if the peer
is powered off, or the cluster has been kept from promoting it, or it has no disk and was not promoted. Never because
nobody knows; and never 5, which lets a promoted node with current data go on, for a peer that may be running.
"""

from __future__ import annotations

from kvmha.policy.drbd.peer_data import CLIENT, is_same_node
from kvmha.policy.drbd.replica import CONSISTENT, PRIMARY, UP_TO_DATE
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    from kvmha.policy.drbd.peer_data import NodeView, PeerDataAccount
    from kvmha.policy.drbd.replica import Replica

    FencingAct = Literal["wait", "constrain", "shoot", "give up", "step down", "claim"]

# Exit codes of a fence-peer handler (drbd.conf(5), handlers).
HANDLER_ERROR = 1
"""Any code that is not listed there: DRBD keeps the I/O frozen."""
OUTDATED = 4
UNREACHABLE = 5
"""For a node without current data of its own DRBD then does nothing, and refuses the promotion."""
PEER_IS_PRIMARY = 6
FENCED = 7

WAIT: Final = "wait"
CONSTRAIN: Final = "constrain"
FENCE_PEER: Final = "shoot"
GIVE_UP: Final = "give up"
STEP_DOWN: Final = "step down"
CLAIM: Final = "claim"


class PeerFencingStep(Record):
    """What to do now."""

    act: FencingAct
    """CONSTRAIN: keep the cluster from promoting the peer, then end with ``code``. GIVE_UP: end with ``code``.

    After the others the handler looks again. WAIT: nothing. STEP_DOWN: end a QEMU that has no guest, and demote. CLAIM:
    write the constraint. FENCE_PEER: write the constraint, and have the peer fenced.
    """
    code: int
    """How to end; for an act that looks again, when the time is over."""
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
    was_promoted: bool = False,
    is_connected: bool = False,
    guest: Literal["here", "absent", "sent", "in transit", "unknown"] = "unknown",
    is_peer_source: bool = False,
) -> PeerFencingStep:
    """Return what to do about a peer that is away: the first row of the table whose state holds.

    ``node`` is what the cluster says of the peer, None where no cluster answers. ``excluded`` says that a constraint
    keeps this node itself from promotion for this peer's sake, and ``was_promoted`` that DRBD has asked about a loss,
    not about a promotion. The rest is for two promoted nodes. ``may_shoot`` says that the peer has had its time, and
    ``is_peer_source`` that it still migrates the guest. ``guest`` is where the migrating guest is:

    - here: its memory is on this node, and on no other one as a whole
    - absent: this node has no QEMU for it, or one that was never told to run
    - sent: all its memory has gone to the peer, which may or may not run it
    - in transit: libvirt is starting its processors here, or its memory is on both nodes (post-copy)
    """
    disks = {volume.disk for volume in replica.volumes} if replica else set()
    is_current = bool(disks) and disks <= {UP_TO_DATE, CONSISTENT}
    is_promoted = replica is not None and replica.is_promoted
    is_unfenced = node is not None and node.is_unclean
    is_off = node is not None and not node.is_online
    is_peer_promoted = node is not None and node.is_promoted
    name = node.name if node else "the peer"
    # Where any disk calls itself current DRBD takes UNREACHABLE for a dead peer, and goes on or promotes.
    refusal = HANDLER_ERROR if UP_TO_DATE in disks else UNREACHABLE
    table: tuple[tuple[bool, FencingAct, int, str], ...] = (
        # This node has no right to go on alone, or no need.
        (replica is None, GIVE_UP, HANDLER_ERROR, "the resource is not up on this node"),
        (is_connected, GIVE_UP, HANDLER_ERROR, "it has come back"),
        (excluded and guest in ("absent", "sent"), STEP_DOWN, PEER_IS_PRIMARY, f"{name} has the guest"),
        (excluded, GIVE_UP, PEER_IS_PRIMARY, "the peer has excluded this node from promotion"),
        # OUTDATED would begin a new generation of these data, and so a split brain (NEW_CUR_UUID in drbd_state.c).
        (was_promoted and not is_promoted, GIVE_UP, HANDLER_ERROR, "this node has stepped down"),
        (not is_current, GIVE_UP, refusal, "this node's own data are not current"),
        (not is_promoted and bool(why_stale), GIVE_UP, refusal, str(why_stale)),
        # Nobody knows what the peer does.
        (node is None, WAIT, HANDLER_ERROR, "the cluster does not know the state of the peer"),
        (not is_quorate, WAIT, HANDLER_ERROR, "this part of the cluster has no quorum"),
        (is_unfenced, WAIT, HANDLER_ERROR, f"{name} is lost and not fenced yet"),
        # The peer cannot write.
        (is_off, CONSTRAIN, FENCED, f"{name} is off"),
        (not is_peer_promoted, CONSTRAIN, OUTDATED, f"{name} is in the cluster and not promoted"),
        # Not PEER_IS_PRIMARY, which outdates this disk: the peer may have died a moment ago, and it is the last one.
        (not is_promoted, GIVE_UP, refusal, f"{name} is promoted"),
        # Both are promoted, and neither can write.
        (guest == "in transit", WAIT, HANDLER_ERROR, "the guest is being handed over, and needs both nodes"),
        (may_shoot, FENCE_PEER, HANDLER_ERROR, f"{name} is promoted as well, and does not step down"),
        (guest == "absent", STEP_DOWN, HANDLER_ERROR, f"{name} is promoted as well, and the guest is not here"),
        # Only the constraint tells a source that the guest has arrived. A target gets none: the guest may yet do so.
        (guest == "here" and is_peer_source, CLAIM, HANDLER_ERROR, f"{name} is promoted without the guest"),
        (True, WAIT, HANDLER_ERROR, f"{name} is promoted as well"),
    )
    return next(PeerFencingStep(act=act, code=code, reason=reason) for holds, act, code, reason in table if holds)
