"""What one node knows of its DRBD peers' data, through crashes.

DRBD compares two disks only while they are connected. A node that comes up alone cannot learn from DRBD whether its
peer was written meanwhile. So each node keeps an *account* (PeerDataAccount) on its own disk, which the agent's actions
update. The account has a *standing* for each peer: how that peer's data compare to this node's.

    standing  the peer's data are                    this node may be promoted without the peer
    UNSEEN    not known                              no
    EQUAL     the same, or being synchronised        yes
    BEHIND    older                                  yes
    AHEAD     newer                                  no
    PARTED    different: both may have been written  no
    CLIENT    none, as it is diskless by intention   yes

Each peer begins as UNSEEN. While it is connected, DRBD's disk states decide. While it is away, these are the main
steps; ``_standing_when_away`` has all of them, in the order in which they count:

    EQUAL, UNSEEN  -> BEHIND  this node is promoted and may write, or DRBD has outdated the peer
    EQUAL          -> AHEAD   the peer was promoted, and the cluster still has it online after SURE_AFTER_S
    EQUAL          -> PARTED  both were promoted when the connection was lost
    EQUAL          -> UNSEEN  this node has begun a new life
    BEHIND         -> UNSEEN  a new life, and DRBD's metadata show no writes that the peer lacks
    BEHIND         -> PARTED  the peer's notice says WENT_ON; from EQUAL or UNSEEN that leads to AHEAD
    most           -> PARTED  DRBD has given the connection up (StandAlone)

A *life* is the time from a start of the resource to its stop, or to the node's reboot. A node *goes on* if it is
written without its peer. A *notice* is a node attribute by which it tells the others so (WENT_ON), or that it was
stopped in sync (LEFT). A *look* is one reading of DRBD's state by an action.

Invariant: nothing that is not known counts as harmless. A peer counts as equal only while this node was up without a
gap since both sides were connected and current, and as behind only where this node itself has gone on without it, or
DRBD's own metadata say so.

What the account cannot see is a peer that went on alone for the seconds between the loss of the connection and its own
end. DRBD closes that gap where it is told to (``fencing resource-and-stonith``, or quorum): the peer then acknowledges
nothing until the other side has been dealt with.
"""

from __future__ import annotations

from kvmha.policy.drbd.replica import DISK_LOST, DISK_OLDER, PRIMARY, STANDALONE, Peer, Replica
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    from kvmha.policy.drbd.replica import DrbdRole

    Standing = Literal["equal", "behind", "ahead", "parted", "unseen", "client"]
    PeerNotice = Literal["left", "went-on", ""]

# How a peer's data stand to ours: the same; older than ours; newer; both written since; not known; it has none.
EQUAL: Final = "equal"
BEHIND: Final = "behind"
AHEAD: Final = "ahead"
PARTED: Final = "parted"
UNSEEN: Final = "unseen"
CLIENT: Final = "client"

STANDINGS: tuple[Standing, ...] = (EQUAL, BEHIND, AHEAD, PARTED, UNSEEN, CLIENT)
HARMLESS: tuple[Standing, ...] = (EQUAL, BEHIND, CLIENT)
"""Standings of a peer that holds nothing newer."""

# What a node tells the others through the cluster: its replica was stopped unpromoted, while all sides were connected
# and current; or it has gone on without a peer, as it does where it is promoted.
LEFT: Final = "left"
WENT_ON: Final = "went-on"

SURE_AFTER_S = 10.0
"""Seconds for which a peer that was promoted must be seen alive without its connection, before it counts as one that
went on. DRBD may notice the death of a node some seconds before the cluster does."""

JUMP_S = 1.0
"""A smaller jump of the clock is not noticed."""


class NodeView(Record):
    """What the cluster says of a node."""

    name: str
    is_online: bool
    is_unclean: bool = False
    """It is lost and has not been fenced yet, or is to be fenced."""
    is_promoted: bool = False
    """The cluster has this resource promoted there."""
    word: PeerNotice = ""
    """What the node itself told: LEFT, WENT_ON, or nothing."""
    fenced: float = 0.0
    """When it was last fenced with success, in seconds since the epoch; 0 if the cluster remembers nothing of it."""
    has_score: bool = False
    """The cluster has a promotion score for its replica."""


class PeerKnowledge(Record):
    """What this node has seen of a peer's data."""

    name: str
    standing: Standing
    """One of STANDINGS."""
    role: DrbdRole = "Unknown"
    """The peer's role when it was last connected; not known any more once it has been off since."""
    since: float = 0.0
    """When it came to stand so, in seconds since the epoch."""
    lost: float = 0.0
    """When it was first seen to be away, 0 while it is connected."""
    missed: float = 0.0
    """When the cluster was first seen without it after that, 0 if it never was."""
    is_fenced: bool = False
    """The handler has found it off, or has excluded it from promotion, since it was last connected."""
    jumped_s: float = 0.0
    """By so much this node's clock has jumped since ``lost``; negative if it went back."""

    def count_away_s(self, now: float) -> float:
        """Return for how long it has been away; 0 while it is connected."""
        return now - self.jumped_s - self.lost if self.lost else 0.0


class PeerDataAccount(Record):
    """What this node knows of one resource, and keeps through a crash."""

    life: str = ""
    """What stands for this time of being up: it ends with the resource's stop and with the node's boot."""
    role: DrbdRole = "Unknown"
    """This node's own role, and since when."""
    since: float = 0.0
    peers: tuple[PeerKnowledge, ...] = ()
    accepted: float = 0.0
    """When an administrator accepted that data may be lost; 0 if nobody did, and once that has been made use of."""
    is_resting: bool = False
    """It went on without an outdated peer, and was demoted only because its user ended. That lasts for this life, until
    the two meet; so long its data count as the ones in use, as those of a replica that stays promoted do."""

    def of(self, name: str) -> PeerKnowledge | None:
        """Return what is known of a peer, or None."""
        for peer in self.peers:
            if peer.name == name:
                return peer
        return None


def update_knowledge(
    known: PeerDataAccount,
    replica: Replica,
    *,
    life: str,
    now: float,
    nodes: tuple[NodeView, ...] | None = None,
    went_on: bool = False,
) -> PeerDataAccount:
    """Return what is known after a look at the replica; the same value where nothing has changed.

    ``nodes`` is what the cluster says, None where it was not asked or did not answer. ``went_on`` says that DRBD has
    kept a generation of this replica's data that its peers never had; only where ``needs_generation`` says so is it
    asked for.
    """
    if needs_generation(known, replica, life) and not went_on:
        # They have met again after it had gone on without them, and it died before anybody looked.
        unsure = (peer.replace(standing=UNSEEN) if peer.standing == BEHIND else peer for peer in known.peers)
        known = known.replace(peers=tuple(unsure))
    peers = tuple(_update_peer(peer, known, replica, life, now, nodes) for peer in replica.peers)
    return PeerDataAccount(
        life=life,
        role=replica.role,
        since=known.since if known.role == replica.role else now,
        peers=peers,
        accepted=known.accepted if _is_still_accepted(known, replica, life) else 0.0,
        is_resting=known.is_resting and known.life == life and any(map(is_left_behind, replica.peers)),
    )


def is_left_behind(peer: Peer) -> bool:
    """Tell whether a peer is away, and DRBD has kept that its disk is the older one."""
    return not peer.agrees and bool(peer.volumes) and all(volume.disk in DISK_OLDER for volume in peer.volumes)


def _is_still_accepted(account: PeerDataAccount, replica: Replica, life: str) -> bool:
    """Tell whether a loss is still accepted: for one promotion, and only of what was away when somebody decided."""
    away = {peer.name for peer in account.peers if peer.lost}
    has_met = any(peer.agrees and peer.name in away for peer in replica.peers)
    return account.life in (life, "") and not replica.is_promoted and not has_met


def needs_cluster_view(known: PeerDataAccount, replica: Replica) -> bool:
    """Tell whether the next ``update_knowledge`` depends on what the cluster says of a peer."""
    if replica.is_promoted:
        return False
    for peer in replica.peers:
        before = known.of(peer.name)
        if before is not None and before.standing in (EQUAL, BEHIND) and not peer.agrees:
            return True
    return False


def needs_generation(known: PeerDataAccount, replica: Replica, life: str) -> bool:
    """Tell whether the next ``update_knowledge`` depends on whether this replica has data of its own.

    That is so after a crash or a stop, where it had gone on without a peer that is away.
    """
    away = {peer.name for peer in replica.peers if not peer.agrees}
    behind = {peer.name for peer in known.peers if peer.standing == BEHIND}
    return known.life not in (life, "") and not replica.is_promoted and bool(away & behind)


def _update_peer(
    peer: Peer,
    account: PeerDataAccount,
    replica: Replica,
    life: str,
    now: float,
    nodes: tuple[NodeView, ...] | None,
) -> PeerKnowledge:
    before = account.of(peer.name) or PeerKnowledge(name=peer.name, standing=UNSEEN)
    if peer.agrees:
        standing = _standing_when_connected(replica, peer)
        is_same = before.standing == standing and before.role == peer.role and not before.lost
        return PeerKnowledge(name=peer.name, standing=standing, role=peer.role, since=before.since if is_same else now)
    if not replica.is_promoted:
        node = find_node_view(peer.name, nodes)
        if account.life == life and not before.lost and node is not None and node.is_online and node.is_promoted:
            # It may have been promoted and lost between two looks.
            before = before.replace(role=PRIMARY)
        before = _with_cluster_view(before, node, now)
    standing = _standing_when_away(before, account, replica, peer, life, now, nodes)
    is_same = standing == before.standing
    return before.replace(
        standing=standing,
        since=before.since if is_same else (before.lost or now),
        lost=before.lost or now,
    )


def _with_cluster_view(before: PeerKnowledge, node: NodeView | None, now: float) -> PeerKnowledge:
    """Return what is known of a peer that is away after what the cluster says of its node.

    One that resets itself may be back before its fencing counts as done, so that nobody ever sees it off. Whoever was
    never missed by the cluster may have been written until it was fenced.
    """
    if node is None or (node.is_online and not before.missed):
        return before
    was_off = not node.is_unclean and node.fenced > (before.lost if node.is_online else before.since)
    # What it was before says nothing of what came up again; of what it wrote before, it does.
    is_role_void = was_off and before.standing != PARTED
    return before.replace(missed=before.missed or now, role="Unknown" if is_role_void else before.role)


def _standing_when_connected(replica: Replica, peer: Peer) -> Standing:
    """Return how a peer that is connected stands to us: DRBD has compared the disks.

    Two sides of which one is being made the same as the other count as equal. That may be done, and the connection lost
    again, before the next look; and as long as it is not, DRBD keeps on both disks which of them is the older.
    """
    if peer.is_client:
        return CLIENT
    if not replica.is_up_to_date and not peer.is_up_to_date:
        return PARTED
    if any(volume.disk in DISK_LOST for volume in replica.volumes):
        return AHEAD
    return BEHIND if all(volume.disk in DISK_LOST for volume in peer.volumes) else EQUAL


def _standing_when_away(
    before: PeerKnowledge,
    account: PeerDataAccount,
    replica: Replica,
    peer: Peer,
    life: str,
    now: float,
    nodes: tuple[NodeView, ...] | None,
) -> Standing:
    """Return how a peer stands to us that is not connected."""
    if before.standing == CLIENT:
        return CLIENT
    if peer.connection == STANDALONE and not account.accepted:
        # DRBD gives a connection up where both sides have data that the other lacks, and 8.4 promotes all the same.
        return AHEAD if before.standing == AHEAD else PARTED
    node = find_node_view(peer.name, nodes)
    if not replica.is_promoted and node is not None and node.is_online and node.word == WENT_ON:
        # Its own word counts most: somebody may have decided to go on with data that were older than ours.
        return PARTED if before.standing in (BEHIND, PARTED) else AHEAD
    standing = _standing_by_disks(before, replica, peer)
    if standing:
        return standing
    if replica.is_promoted and replica.suspended != "no":
        # It writes nothing; fence_peer records that the peer is behind before it lets it go on.
        return before.standing
    if replica.is_promoted:
        return _standing_when_promoted(before, were_both_promoted=before.role == account.role == PRIMARY)
    if before.standing != EQUAL:
        return before.standing
    if account.life != life:
        # We were away, and nobody told us what happened meanwhile.
        return UNSEEN
    if node is None or not node.is_online or (node.word == LEFT and not node.is_promoted):
        return EQUAL
    if node.is_unclean and before.missed:
        # It may have come up again by now, or be what it was: the end of its fencing tells.
        return EQUAL
    went_on = before.role == PRIMARY or node.is_promoted
    # A clock that was set back unnoticed tells no time, and so nothing that would speak for the peer.
    is_sure = not -JUMP_S < before.count_away_s(now) < SURE_AFTER_S
    return AHEAD if went_on and is_sure else EQUAL


def _standing_by_disks(before: PeerKnowledge, replica: Replica, peer: Peer) -> Standing | None:
    """Return how a peer that is away stands to us where DRBD has kept which disk is the older one, else nothing.

    It keeps that of a disk which it has outdated, and of half a resynchronisation.
    """
    # Of two that were promoted it outdates one for the other, which goes on; that says nothing to one that does not.
    may_be_behind = before.standing != AHEAD and (before.standing != PARTED or replica.is_promoted)
    if is_left_behind(peer) and may_be_behind:
        return BEHIND
    is_own_disk_older = any(volume.disk in DISK_OLDER for volume in replica.volumes)
    if is_own_disk_older and before.standing == EQUAL and not any(other.is_up_to_date for other in replica.peers):
        return AHEAD
    return None


def _standing_when_promoted(before: PeerKnowledge, *, were_both_promoted: bool) -> Standing:
    """Return how a peer stands to us that is not connected, while we are promoted and may write."""
    if before.standing == EQUAL and were_both_promoted:
        return PARTED
    return BEHIND if before.standing in (EQUAL, UNSEEN) else before.standing


def notice_for_peers(replica: Replica, known: PeerDataAccount) -> PeerNotice:
    """Return what to tell the other nodes: WENT_ON if this replica goes, or went, on without one of them."""
    for peer in replica.peers:
        before = known.of(peer.name)
        went_on = before is not None and before.standing in (BEHIND, PARTED)
        if not peer.agrees and not peer.is_client and (replica.is_promoted or went_on):
            return WENT_ON
    return ""


def expect_promotions(
    known: PeerDataAccount, replica: Replica, names: tuple[str, ...], *, now: float
) -> PeerDataAccount:
    """Return what is known once the cluster has said that it will promote these peers: one that is away gets ahead."""
    away = {peer.name for peer in replica.peers if not peer.agrees}
    peers = tuple(
        peer.replace(standing=PARTED if replica.is_promoted else AHEAD, since=now, lost=peer.lost or now)
        if peer.name in away
        and any(is_same_node(peer.name, name) for name in names)
        and peer.standing in (EQUAL, BEHIND, UNSEEN)
        else peer
        for peer in known.peers
    )
    return known.replace(peers=peers)


def accept_data_loss(known: PeerDataAccount, names: tuple[str, ...], *, life: str, now: float) -> PeerDataAccount:
    """Return what is known after an administrator has decided that this node's data are the ones to go on with.

    ``life`` is the one that the replica has now: somebody may decide while it still comes up, before the first look.
    """
    return mark_behind(known, names, now=now).replace(accepted=now, life=life or known.life)


def give_up_data(known: PeerDataAccount, names: tuple[str, ...], *, now: float) -> PeerDataAccount:
    """Return what is known after an administrator has given up this node's data for those of these peers."""
    away = mark_behind(known, names, now=now)
    peers = tuple(peer.replace(standing=AHEAD, since=now) if peer.name in names else peer for peer in away.peers)
    return away.replace(peers=peers, accepted=0.0)


def without_generation(known: PeerDataAccount) -> PeerDataAccount:
    """Return what is known of a replica that was down and has no generation of its own: it has not gone on alone."""
    peers = tuple(peer.replace(standing=UNSEEN) if peer.standing in (BEHIND, PARTED) else peer for peer in known.peers)
    return known.replace(peers=peers)


def mark_parted(known: PeerDataAccount, name: str) -> PeerDataAccount:
    """Return what is known once a peer that counted as behind has shown data of its own."""
    peers = (
        each.replace(standing=PARTED) if (each.name, each.standing) == (name, BEHIND) else each for each in known.peers
    )
    return known.replace(peers=tuple(peers))


def mark_behind(known: PeerDataAccount, names: tuple[str, ...], *, now: float) -> PeerDataAccount:
    """Return what is known once these peers are kept from going on while this node does."""
    others = tuple(peer for peer in known.peers if peer.name not in names)
    by_name = {peer.name: peer for peer in known.peers}
    before = [by_name.get(name) or PeerKnowledge(name=name, standing=UNSEEN) for name in names]
    behind = tuple(
        peer if peer.standing == BEHIND else peer.replace(standing=BEHIND, since=now, lost=peer.lost or now)
        for peer in before
    )
    return known.replace(peers=tuple(sorted((*others, *behind), key=lambda peer: peer.name)))


def is_same_node(one: str, other: str) -> bool:
    """Tell whether two names are those of one node, with or without its domain."""
    return one == other or other == one.partition(".")[0] or one == other.partition(".")[0]


def find_node_view(name: str, nodes: tuple[NodeView, ...] | None) -> NodeView | None:
    """Return the node of that name, with or without its domain, or None."""
    for node in nodes or ():
        if node.name == name:
            return node
    short = [node for node in nodes or () if node.name.partition(".")[0] == name.partition(".")[0]]
    return short[0] if len(short) == 1 else None


def why_not_resync(known: PeerDataAccount, name: str, *, is_target: bool) -> str | None:
    """Return why DRBD must not make this replica and that peer's the same unasked, or None.

    DRBD compares generations, and takes one side for the newer one where the other began none when it went on alone.
    Between more than two replicas the account of one says nothing: the peer may have fetched newer data from a third.
    """
    peer = known.of(name)
    others = [other for other in known.peers if other.standing != CLIENT]
    if peer is None or len(others) != 1:
        return None
    if is_target:
        was_promoted = known.role == PRIMARY or known.since >= peer.lost > 0
        went_on = peer.standing == BEHIND or (peer.standing == PARTED and was_promoted)
        return f"this node has written since it lost {name}" if went_on else None
    if peer.standing in (AHEAD, PARTED) and peer.role == PRIMARY:
        return f"{name} was promoted when it was lost, and this node has been written since"
    return None
