"""How a node is emptied: which guest goes where, in which order, how many at a time, and how long that takes.

Invariant: a guest is planned to go only where a preflight lets it, and no target is promised more memory than it has.
"""

from __future__ import annotations

from kvmha.policy.migration.migration_devices import COLD, LIVE, REFUSED, RULES_OUT
from kvmha.policy.migration_preflight import BACKUP, Preflight
from kvmha.record import Record

COLD_S = 60.0
"""About what a guest takes to shut down and boot on the target, where nothing is known of it."""


class DrainTarget(Record):
    """A node that a guest could move to."""

    preflight: Preflight
    seconds: float
    """What the move would take."""


class DrainGuest(Record):
    """A guest that has to go."""

    guest: str
    memory_mib: float
    """Of ordinary memory."""
    priority: int
    candidates: tuple[DrainTarget, ...]
    huge_pages_mib: dict[int, float] = {}  # noqa: RUF012 (a default that nobody changes: records are frozen)
    """What it takes of each pool of huge pages, by the size of its pages in KiB."""


class DrainMove(Record):
    """One planned move."""

    guest: str
    target: str
    seconds: float
    is_cold: bool
    touched: str = ""
    """What the cluster does to others for it, in a sentence."""
    ends_backup: bool = False
    """libvirt is backing the guest up, and the move ends that."""


class StuckGuest(Record):
    """A guest that has nowhere to go, and why."""

    guest: str
    reasons: tuple[str, ...]


class DrainPlan(Record):
    """All moves in their order."""

    items: tuple[DrainMove, ...]
    refusals: tuple[StuckGuest, ...]
    at_once: int
    seconds: float
    """What it takes in all."""


def plan_drain(
    movers: tuple[DrainGuest, ...],
    free_mib: dict[str, float],
    *,
    at_once: int,
    may_be_cold: bool,
    free_pages_mib: dict[str, dict[int, float]] | None = None,
) -> DrainPlan:
    """Return how to empty a node: the largest guests choose first, and the quickest moves come first.

    ``free_pages_mib`` has the free huge pages of each node, as far as they are known.
    """
    free = {node: {ORDINARY_PAGES: mib, **(free_pages_mib or {}).get(node, {})} for node, mib in free_mib.items()}
    items = []
    refusals = []
    for mover in sorted(movers, key=lambda guest: (-sum(_memory_needs(guest).values()), guest.guest)):
        chosen = _choose_target(mover, free, may_be_cold=may_be_cold)
        if isinstance(chosen, StuckGuest):
            refusals.append(chosen)
        else:
            items.append(chosen)
            pools = free.get(chosen.target, {})
            for page, mib in _memory_needs(mover).items():
                if page in pools:
                    pools[page] -= mib
    priority = {mover.guest: mover.priority for mover in movers}
    items.sort(key=lambda item: (-priority[item.guest], item.seconds, item.guest))
    return DrainPlan(
        items=tuple(items),
        refusals=tuple(sorted(refusals, key=lambda refusal: refusal.guest)),
        at_once=at_once,
        seconds=_total_seconds([item.seconds for item in items], at_once),
    )


ORDINARY_PAGES = 0
"""The page size that stands for memory outside of the pools of huge pages."""


def _memory_needs(mover: DrainGuest) -> dict[int, float]:
    return {ORDINARY_PAGES: mover.memory_mib, **mover.huge_pages_mib}


def _missing_mib(mover: DrainGuest, pools: dict[int, float]) -> float:
    """Return how many MiB a node lacks for a guest, at the worst of its pools."""
    return max(mib - pools[page] for page, mib in _memory_needs(mover).items() if page in pools) if pools else 0.0


def _choose_target(
    mover: DrainGuest, free: dict[str, dict[int, float]], *, may_be_cold: bool
) -> DrainMove | StuckGuest:
    wanted = (LIVE, COLD) if may_be_cold else (LIVE,)
    reasons = []
    open_to = []
    for candidate in mover.candidates:
        preflight = candidate.preflight
        if preflight.verdict not in wanted:
            grave = [
                reason.said for reason in preflight.reasons if preflight.verdict != REFUSED or reason.level == RULES_OUT
            ]
            reasons.append(grave[0] if grave else f"{mover.guest} cannot move to {preflight.target}")
        elif _missing_mib(mover, free.get(preflight.target, {})) > 0:
            short = _missing_mib(mover, free[preflight.target]) / 1024
            reasons.append(
                f"{preflight.target}: short of {short:.1f} GiB for {mover.guest} beside the other guests planned for it"
            )
        else:
            open_to.append(candidate)
    if not open_to:
        return StuckGuest(guest=mover.guest, reasons=tuple(dict.fromkeys(reasons)) or ("no other node",))
    best = min(
        open_to,
        key=lambda option: (
            wanted.index(option.preflight.verdict),
            # A few MiB more do not justify moving a second guest.
            bool(option.preflight.touched),
            -free.get(option.preflight.target, {}).get(ORDINARY_PAGES, 0.0),
            option.preflight.target,
        ),
    )
    preflight = best.preflight
    return DrainMove(
        guest=mover.guest,
        target=preflight.target,
        seconds=best.seconds,
        is_cold=preflight.verdict == COLD,
        touched=preflight.touched,
        ends_backup=any(reason.code == BACKUP for reason in preflight.reasons),
    )


def _total_seconds(times: list[float], lanes: int) -> float:
    """Return how long moves take that begin in this order, so many at a time; they share the path."""
    ends = [0.0] * max(min(lanes, len(times)), 1)
    for time in times:
        ends.sort()
        ends[0] += time
    # On one path two at once take as long as one after the other, less what each does beside copying.
    return max(ends) if len(ends) == 1 else max(max(ends), sum(times) * SHARED_PATH_FACTOR)


SHARED_PATH_FACTOR = 0.75
"""Share of the moves' time, one after the other, that they take at least when they share a path."""
