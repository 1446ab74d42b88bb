"""Split brain: two replicas that were both written since they parted, and which of them may be discarded.

Invariant: a side is given up only by name, and only if the other side stays: connected replicas lose nothing, a
promoted side is never given up under what uses it, and a side that was not seen is not said to be older or newer.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

from kvmha.policy.drbd.replica import CONNECTED, CONSISTENT, DISKLESS, OUTDATED, STANDALONE, UP_TO_DATE
from kvmha.policy.values.formats import format_duration, format_kib
from kvmha.record import Record

if TYPE_CHECKING:
    from kvmha.policy.drbd.replica import ConnectionState, DiskState, DrbdRole

DataRelation = Literal["same", "ahead", "behind", "parted", "unrelated", "unseen"]


class SplitReplica(Record):
    """One node's replica in a split brain, as that node itself sees it."""

    node: str
    resource: str
    role: DrbdRole
    disks: tuple[DiskState, ...] = ()
    peers: tuple[str, ...] = ()
    """The names of the other sides."""
    connections: tuple[ConnectionState, ...] = ()
    """How it stands with each of them."""
    current: tuple[str, ...] = ()
    """The generation of each volume's data."""
    base: tuple[str, ...] = ()
    """The generation that both sides had last."""
    changed_kib: int | None = None
    """What this side knows to differ from its peer: after a parting, what it has written itself."""
    promoted_at: float | None = None
    """Since when it is promoted, or until when it was, as far as is known: seconds since the epoch."""
    is_promoted_last: bool = False
    """It was promoted when its generation was written down last."""
    parted_at: float | None = None
    """When it lost its peer: seconds since the epoch."""
    excluded: tuple[str, ...] = ()
    """The nodes that the cluster may not promote."""
    went_on: bool = False
    """By its own account it was promoted without its peer, and it has data that the peer does not have."""
    peer_bases: tuple[str, ...] = ()
    """With several peers, ``base`` for each of them: the volumes' generations with blanks between them."""

    @property
    def is_diskless(self) -> bool:
        """Tell whether it has no data of its own."""
        return bool(self.disks) and set(self.disks) == {DISKLESS}

    def toward(self, peer: str) -> SplitReplica:
        """Return it as if this were its only peer."""
        if peer not in self.peers or len(self.peers) != len(self.connections):
            return self
        place = self.peers.index(peer)
        base = tuple(self.peer_bases[place].split()) if self.peer_bases else self.base
        return self.replace(peers=(peer,), connections=(self.connections[place],), base=base, peer_bases=())

    @property
    def is_connected(self) -> bool:
        """Tell whether it is connected to any peer."""
        return CONNECTED in self.connections

    @property
    def stands_alone(self) -> bool:
        """Tell whether it has given up a connection."""
        return STANDALONE in self.connections


SAME: Final = "same"
AHEAD: Final = "ahead"
BEHIND: Final = "behind"
PARTED: Final = "parted"
UNRELATED: Final = "unrelated"
UNSEEN: Final = "unseen"


def compare_data(mine: SplitReplica, theirs: SplitReplica | None) -> DataRelation:
    """Return how one side's data stand to the other's: by their generations, and by what the older side has written."""
    relation = compare_generations(mine, theirs)
    older = {AHEAD: theirs, BEHIND: mine}.get(relation)
    return PARTED if older is not None and older.went_on else relation


def compare_generations(mine: SplitReplica, theirs: SplitReplica | None) -> DataRelation:
    """Return how DRBD takes two sides when they meet, by the generations of both: the worst of all volumes."""
    if theirs is None or not mine.current or len(mine.current) != len(theirs.current):
        return UNSEEN
    pairs = zip(mine.current, mine.toward(theirs.node).base, theirs.current, theirs.toward(mine.node).base)
    relations = {_compare_generation(*pair) for pair in pairs} - {SAME}
    if not relations:
        return SAME
    return relations.pop() if len(relations) == 1 else (UNRELATED if UNRELATED in relations else PARTED)


def _compare_generation(mine: str, my_base: str, theirs: str, their_base: str) -> DataRelation:
    """Compare two generations: one that was written alone keeps, as its base, the last one that both had."""
    if mine == theirs:
        return SAME
    is_base = bool(my_base.strip("0"))
    is_their_base = bool(their_base.strip("0"))
    if is_base and is_their_base and my_base == their_base:
        return PARTED
    if is_base and my_base == theirs:
        return AHEAD
    if is_their_base and their_base == mine:
        return BEHIND
    return UNRELATED


def why_not_discard(sides: dict[str, SplitReplica | None], victim: str) -> str | None:
    """Return why one side's changes cannot be given up, or None. ``sides`` has every node of the resource."""
    if victim not in sides:
        return f"no such replica: {victim} (replicas: {', '.join(sorted(sides))})"
    others = {name: side for name, side in sides.items() if name != victim}
    given_up = sides[victim]
    if given_up is not None and given_up.is_diskless and len(others) > 1:
        return f"{victim} has no disk: nothing to discard"
    # A tie-breaker has nothing to keep, and may be connected to either side.
    others = {name: side for name, side in others.items() if side is None or not side.is_diskless} or others
    survivors = [side for side in others.values() if side is not None]
    # Of a node that is not seen, its peer's word counts: it may be the tie-breaker only if another one stands alone.
    views = [given_up.toward(name) if side else given_up for name, side in others.items()] if given_up else []
    for side in (*views, *(each.toward(victim) for each in survivors)):
        if side.is_connected and not side.stands_alone:
            return f"{side.node} is connected: nothing to discard"
    if given_up is not None and given_up.role == "Primary":
        return f"{victim} is promoted: stop what uses the device there, or discard the other side"
    if survivors and not any(_has_data_to_keep(side) for side in survivors):
        names = ", ".join(side.node for side in survivors)
        return f"{names} has no current data: nothing would be left"
    return None


def _has_data_to_keep(side: SplitReplica) -> bool:
    """Tell whether a side has whole data that are current, or that it has written itself.

    DRBD outdates those where it took the other side for the newer one, before that one's handler refused the copy.
    """
    complete = {UP_TO_DATE, CONSISTENT, OUTDATED} if side.went_on else {UP_TO_DATE}
    return bool(side.disks) and set(side.disks) <= complete


def describe_replicas(sides: dict[str, SplitReplica | None], now: float) -> tuple[str, ...]:
    """Return what is known of each side, in sentences."""
    lines = []
    for name, side in sorted(sides.items()):
        if side is None:
            lines.append(f"{name}: not seen from here")
            continue
        details = [side.role, "/".join(side.disks) or "no disk"]
        if side.connections:
            details.append(", ".join(sorted(set(side.connections))))
        lines.append(f"{name}: {', '.join(details)}")
        if side.current:
            lines.append(f"  generation {' '.join(side.current)}, last common one {' '.join(side.base)}")
        if side.changed_kib is not None:
            lines.append(f"  {format_kib(side.changed_kib)} differ from the last common data")
        if side.promoted_at is not None:
            state = "promoted" if side.role == "Primary" else "not promoted"
            lines.append(f"  {state} for {format_duration(now - side.promoted_at)}")
        elif side.is_promoted_last and side.role != "Primary":
            lines.append("  was promoted when it was last seen alive")
        if side.parted_at is not None:
            lines.append(f"  alone for {format_duration(now - side.parted_at)}")
    return tuple(lines)
