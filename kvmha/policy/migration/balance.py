"""Which guests ``kvmha balance`` moves: to the node that they prefer, or away from a node that is short of processors.

Invariants: no guest is moved twice in a day. A guest does not return to a node that it left for lack of processors,
until something else has moved or started it; nor for a week to a node that it left to go home.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.policy.values.units import DAY_S
from kvmha.record import Record

# Why a guest is moved.
HOME = "prefers"
PROCESSORS = "processors"

WEEK_S = 7 * DAY_S

# The wait from which a node is short of processors, and below which it may take a guest for that reason.
SHORT_PERCENT = 20.0
CALM_PERCENT = 5.0

MOST_USED = 0.8
"""The share of a target's processors that its guests may want after the move."""

LEAST_CPUS = 0.1
"""The move of a guest that wants less relieves nobody."""


class Move(Record):
    """A live migration that is proposed, or was begun."""

    guest: str
    source: str
    target: str
    why: str
    at: float


class RunningGuest(Record):
    """A guest that runs on one node."""

    name: str
    node: str
    prefers: str = ""
    arrived_at: float = 0.0
    """When it started or arrived there; 0 if that is not known."""


class NodeLoad(Record):
    """What the guests of a node did for some time, in processors."""

    cpus: int
    wanted: Mapping[str, float]
    """By guest, the processors that it used or waited for."""
    waiting: float

    @property
    def wait_percent(self) -> float:
        """The share of the wanted time that was spent waiting; of one processor at least, as idle guests wait too."""
        return 100 * self.waiting / max(sum(self.wanted.values()), 1.0)


class Situation(Record):
    """The guests, and the earlier moves of ``kvmha balance``."""

    guests: tuple[RunningGuest, ...]
    past: tuple[Move, ...]
    now: float

    def moves_of(self, guest: RunningGuest) -> tuple[Move, ...]:
        """Return the moves of a guest that still count; none if something else has moved it after their day."""
        moves = [move for move in self.past if move.guest == guest.name]
        if not moves or guest.arrived_at > moves[-1].at + DAY_S:
            return ()
        return tuple(move for move in moves if move.why == PROCESSORS or self.now - move.at < WEEK_S)

    def remember(self, move: Move) -> tuple[Move, ...]:
        """Return the moves to keep, with a new one. Of guests that do not run, those of a week are kept."""
        running = {guest.name for guest in self.guests}
        of_others = (old for old in self.past if old.guest not in running and self.now - old.at < WEEK_S)
        counting = (old for guest in self.guests for old in self.moves_of(guest))
        # A move that has failed may be tried again, and leaves one entry.
        return (*of_others, *(old for old in counting if old.replace(at=move.at) != move), move)

    def objection(self, guest: RunningGuest, target: str) -> str:
        """Return why earlier moves forbid this one; empty if they do not."""
        moves = self.moves_of(guest)
        if moves and self.now - moves[-1].at < DAY_S:
            return "balance has moved it, or tried to, in the last 24 hours"
        return f"balance has moved it away from {target}" if any(move.source == target for move in moves) else ""

    def move(self, guest: RunningGuest, target: str, why: str) -> Move:
        """Return the move of a guest that would begin now."""
        return Move(guest=guest.name, source=guest.node, target=target, why=why, at=self.now)


def plan_home_moves(situation: Situation, loads: Mapping[str, NodeLoad]) -> tuple[tuple[Move, str], ...]:
    """Return the move of each guest that prefers another node, with why it stays; empty if it goes."""
    plans = []
    for guest in situation.guests:
        if guest.prefers not in ("", guest.node):
            percent = loads[guest.prefers].wait_percent if guest.prefers in loads else 0.0
            crowded = (
                f"guests wait there for processors {percent:.0f} % of the time" if percent >= SHORT_PERCENT else ""
            )
            plans.append(
                (situation.move(guest, guest.prefers, HOME), situation.objection(guest, guest.prefers) or crowded)
            )
    return tuple(plans)


def rank_relief_moves(situation: Situation, samples: Sequence[Mapping[str, NodeLoad]]) -> tuple[Move, ...]:
    """Return the moves that would have relieved a node in every sample, the best first; at most one is to be made.

    A node that a sample lacks is not known, and is neither source nor target. Guests that are at home come last.
    """
    ranked = []
    for guest in situation.guests:
        if not all(guest.node in sample and guest.name in sample[guest.node].wanted for sample in samples):
            continue
        percent = min(sample[guest.node].wait_percent for sample in samples)
        wanted = [sample[guest.node].wanted[guest.name] for sample in samples]
        if percent < SHORT_PERCENT or min(wanted) < LEAST_CPUS:
            continue
        for target in samples[-1]:
            has_room = all(_has_room(sample.get(target), cpus) for sample, cpus in zip(samples, wanted))
            if has_room and not situation.objection(guest, target):
                used = sum(samples[-1][target].wanted.values()) / samples[-1][target].cpus
                rank = (-percent, guest.prefers == guest.node, -min(wanted), used, guest.name, target)
                ranked.append((rank, situation.move(guest, target, PROCESSORS)))
    return tuple(move for _, move in sorted(ranked, key=lambda pair: pair[0]))


def _has_room(load: NodeLoad | None, cpus: float) -> bool:
    if load is None or load.wait_percent >= CALM_PERCENT:
        return False
    return sum(load.wanted.values()) + cpus <= MOST_USED * load.cpus
