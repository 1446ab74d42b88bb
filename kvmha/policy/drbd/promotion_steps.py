"""The next step in the promotion of a DRBD replica. The agent asks ``decide_promotion`` until an act ends it:

    act            when                                       then
    DONE           the replica is promoted                    ends
    FORBID_TWO     a peer is promoted, and no guest arrives   allows one primary only, so that DRBD refuses too
    AWAIT_FENCING  it is refused, and a lost peer unfenced    looks again; this time does not count
    RETRY          it is refused, or DRBD has failed          looks again
    GIVE_UP        that has lasted too long                   ends, with the reason
    PROMOTE_ALONE  nothing is against it, and a peer is away  tries to allow one primary only, and asks DRBD
    PROMOTE        nothing is against it                      asks DRBD

Invariant: DRBD is never asked while there is a refusal.
"""

from __future__ import annotations

from kvmha.policy.drbd.peer_data import find_node_view
from kvmha.policy.drbd.replica import PRIMARY
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    from kvmha.policy.drbd.peer_data import NodeView
    from kvmha.policy.drbd.replica import Replica

    PromotionAct = Literal["done", "forbid two", "await fencing", "retry", "give up", "promote alone", "promote"]

DONE: Final = "done"
FORBID_TWO: Final = "forbid two"
AWAIT_FENCING: Final = "await fencing"
RETRY: Final = "retry"
GIVE_UP: Final = "give up"
PROMOTE_ALONE: Final = "promote alone"
PROMOTE: Final = "promote"

FENCING_POLL_S = 1.0

REFUSAL_LIMIT_S = 10.0
"""A reason against the promotion may go away: the cluster's view is some moments old, or a connection is coming up."""


class PromotionProgress(Record):
    """How far a promotion has come."""

    source: str = ""
    """The peer from which a guest migrates here. It is promoted too, and may be."""
    patience_s: float = 0.0
    """How long a connected peer that is promoted may take to be demoted."""
    refusal: str = ""
    """Why the replica must not be promoted, at the last look."""
    failure: str = ""
    """DRBD's error, if it was asked since that look."""
    is_retry: bool = False
    """The look before that one ended with a refusal or a failure."""
    waited_s: float = 0.0
    """Until the last look: in an attempt of many seconds DRBD may learn that its peer is off, and the next succeeds."""
    has_forbidden_two: bool = False


def list_promoted_peers(replica: Replica, *, beside: str = "") -> list[str]:
    """Return the peers that are promoted, as far as DRBD knows, except the one named ``beside``."""
    return [peer.name for peer in replica.peers if peer.role == PRIMARY and peer.agrees and peer.name != beside]


def decide_promotion(
    replica: Replica, nodes: tuple[NodeView, ...] | None, progress: PromotionProgress, *, time_left_s: float
) -> PromotionAct:
    """Return the act of the first row whose state holds. ``nodes`` is the cluster's view, None without one."""
    has_promoted_peer = bool(list_promoted_peers(replica))
    # An interrupted migration may have left the permission for two primaries.
    may_allow_two = not progress.source and not progress.has_forbidden_two
    views = (find_node_view(peer.name, nodes) for peer in replica.peers)
    awaits_fencing = bool(progress.refusal) and any(view and view.is_unclean and not view.is_online for view in views)
    is_held_up = bool(progress.refusal or progress.failure)
    limit_s = max(REFUSAL_LIMIT_S, progress.patience_s if has_promoted_peer else 0.0)
    table: tuple[tuple[bool, PromotionAct], ...] = (
        # 8.4 calls a resource promoted as soon as one of its devices is.
        (replica.is_promoted and not progress.is_retry, DONE),
        (may_allow_two and has_promoted_peer, FORBID_TWO),
        # The fencing is requested beside this action.
        (awaits_fencing and time_left_s > FENCING_POLL_S, AWAIT_FENCING),
        (awaits_fencing, GIVE_UP),
        (is_held_up and progress.waited_s < limit_s and time_left_s > 0, RETRY),
        (is_held_up, GIVE_UP),
        # The peer returns without that permission, and would not connect.
        (may_allow_two and any(not peer.agrees for peer in replica.peers), PROMOTE_ALONE),
        (True, PROMOTE),
    )
    return next(act for holds, act in table if holds)
