"""The smallest change with which a loss plan would hold.

Invariant: every change that is named was tried on the plan, and the plan held with it; a move is named only if all
other plans that held before still do.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.policy.placement.host_fit import MEMORY, static_reasons
from kvmha.policy.placement.hosts_and_guests import LossPlan, Remedy, StrandedGuest
from kvmha.policy.placement.loss_plans import PlacementIndex, has_plan
from kvmha.policy.placement.packing import CLOSE_SEARCH_ITEMS
from kvmha.policy.values.formats import format_mib

MOVES_TRIED = 6
"""How many moves are tried for one plan."""

HOSTS_TRIED = 3
"""On how many hosts more memory is tried, those that come nearest."""

STEPS = 200
FEW_STEPS = 40
"""How far a trial searches: for few guests, and for many."""


def find_remedies(survey: PlacementIndex, plan: LossPlan, others: Sequence[LossPlan]) -> tuple[Remedy, ...]:
    """Return the changes that mend a plan, the smallest first: a move costs nothing, memory what it measures."""
    if plan.holds or not [host for host in survey.cluster.hosts if host.is_available and host.name not in plan.lost]:
        return ()
    missing = tuple(_missing_remedies(survey, plan))
    if missing:
        return missing
    remedies = [*_move_remedies(survey, plan, others), *_memory_remedies(survey, plan), *_shrink_remedies(plan)]
    return tuple(sorted(remedies, key=lambda help_: (help_.mib, help_.code, help_.place)))


def _has_plan(survey: PlacementIndex, lost: tuple[str, ...]) -> bool:
    homeless = sum(len(survey.bins.guests[host]) for host in lost)
    return has_plan(survey, lost, steps=STEPS if homeless <= CLOSE_SEARCH_ITEMS else FEW_STEPS)


def _move_remedies(survey: PlacementIndex, plan: LossPlan, others: Sequence[LossPlan]) -> Iterator[Remedy]:
    """Yield the first move of a survivor's guest to another survivor that makes room."""
    held_losses = [other.lost for other in others if other.holds and other.lost != plan.lost]
    for number, (guest, source, target) in enumerate(_movable_guests(survey, plan)):
        if number >= MOVES_TRIED:
            return
        _move_guest(survey, guest, source, target)
        helped = _has_plan(survey, plan.lost) and all(_has_plan(survey, lost) for lost in held_losses)
        _move_guest(survey, guest, target, source)
        if helped:
            message = f"move {guest} from {source} to {target} beforehand"
            yield Remedy(code="move", guest=guest, place=target, mib=0, said=message)
            return


def _move_guest(survey: PlacementIndex, guest: str, source: str, target: str) -> None:
    survey.bins.take(guest, source)
    survey.bins.put(guest, target)
    survey.guests[guest] = survey.guests[guest].replace(node=target)


def _movable_guests(survey: PlacementIndex, plan: LossPlan) -> Iterator[tuple[str, str, str]]:
    """Yield guest, source and target of moves that may help, those of small guests first."""
    bins = survey.bins
    need = min((stranded.short_mib for stranded in plan.stranded if stranded.short_mib is not None), default=0)
    moves = []
    for source in sorted(set(bins.hosts) - set(plan.lost)):
        for guest in sorted(bins.guests[source]):
            usage = bins.usages[guest]
            if usage is None or usage[MEMORY] < need or len(survey.blocks[guest]) > 1:
                continue
            targets = set(survey.allowed(survey.guests[guest])) - {source, *plan.lost}
            moves += [
                (usage[MEMORY], guest, source, target)
                for target in targets
                if bins.fits(usage, target) and not survey.apart[guest] & bins.guests[target]
            ]
    for _, guest, source, target in sorted(moves):
        yield guest, source, target


def _memory_remedies(survey: PlacementIndex, plan: LossPlan) -> Iterator[Remedy]:
    """Yield how much more memory one host would need."""
    short: dict[str, int] = {}
    for stranded in plan.stranded:
        for reason in stranded.reasons:
            if reason.code == MEMORY and MEMORY in survey.bins.left[reason.node]:
                missing = int(reason.numbers["short"])
                short[reason.node] = min(missing, short.get(reason.node, missing))
    best: Remedy | None = None
    usages = (survey.bins.usages[stranded.guest] or {} for stranded in plan.stranded)
    most = sum(usage.get(MEMORY, 0) for usage in usages)
    for host in sorted(short, key=lambda name: (short[name], name))[:HOSTS_TRIED]:
        # What it is short of already, with what runs there, comes on top.
        high = max(most, short[host]) + max(-survey.bins.left[host][MEMORY], 0)
        mib = _least_memory(survey, plan.lost, host, 1, high)
        if mib is not None and (best is None or mib < best.mib):
            message = f"{format_mib(mib)} more memory in {host}"
            best = Remedy(code=MEMORY, guest="", place=host, mib=mib, said=message)
    if best is not None:
        yield best


def _least_memory(survey: PlacementIndex, lost: tuple[str, ...], host: str, low: int, high: int) -> int | None:
    """Return the least memory more with which a plan holds, between two bounds; None where even the upper fails."""

    def suffices(mib: int) -> bool:
        survey.bins.left[host][MEMORY] += mib
        is_enough = _has_plan(survey, lost)
        survey.bins.left[host][MEMORY] -= mib
        return is_enough

    if not suffices(high):
        return None
    if suffices(low):
        return low
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if suffices(middle) else (middle, high)
    return high


def _shrink_remedies(plan: LossPlan) -> Iterator[Remedy]:
    """Yield by how much the one guest without a place is too large."""
    if len(plan.stranded) == 1 and plan.stranded[0].short_mib is not None:
        only: StrandedGuest = plan.stranded[0]
        mib = plan.stranded[0].short_mib
        message = f"{only.guest} with {format_mib(mib)} less memory"
        yield Remedy(code="shrink", guest=only.guest, place=only.nearest, mib=mib, said=message)


def _missing_remedies(survey: PlacementIndex, plan: LossPlan) -> Iterator[Remedy]:
    """Yield what lacks for guests that may run on none of the survivors, however empty these are."""
    for stranded in plan.stranded:
        guest = survey.guests[stranded.guest]
        if set(survey.allowed(guest)) - set(plan.lost):
            continue
        hosts = [host for host in survey.cluster.hosts if host.is_available and host.name not in plan.lost]
        nearest = min(hosts, key=lambda host: (sum(1 for _ in static_reasons(guest, host)), host.name))
        reasons = list(static_reasons(guest, nearest))
        message = f"make {nearest.name} fit for {guest.name}: {'; '.join(reason.said for reason in reasons)}"
        yield Remedy(code=reasons[0].code, guest=guest.name, place=nearest.name, mib=0, said=message)
