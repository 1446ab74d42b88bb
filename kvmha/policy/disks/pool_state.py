"""Whether a pool is well, from its last sample.

Invariant: a pool is well only by a sample that is whole and not old. What an old one found wrong stays wrong.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from kvmha.policy.disks.pools import FULL_PERCENT, PoolDisk, PoolUse
from kvmha.policy.values.formats import format_age, format_bytes, format_count, format_first
from kvmha.policy.values.units import DAY_S, HOUR_S
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL, Level, Problem
from kvmha.record import Record
from kvmha.remedy import advise, join

BAD_PERCENT = 95.0
# The alert rules for Prometheus have the same limits.
REDUCED_WITHIN_S = 30 * DAY_S
BAD_WITHIN_S = 3 * DAY_S

# The age at which a sample is taken again, and that at which it no longer counts.
RENEW_S = 290.0
OLD_S = 1200.0

CLOCK_STEP_S = 60.0
"""How far the clock may have been set back since a sample."""

WORST_FIRST: tuple[Level, ...] = (BAD, REDUCED, UNKNOWN)

MORE_ROOM = {
    "drbd": advise("lvextend --size +SIZE {place}", place="on each of its nodes", blanks=["+SIZE"]),
    "folder": "free some space in the file system of {place}",
    "rbd": "add storage to Ceph, or raise the quota of {place}",
}
MORE_METADATA = advise("lvextend --poolmetadatasize +SIZE {place}", place="on each of its nodes", blanks=["+SIZE"])
PRUNE_NOW = advise("kvmha pool prune NAME --now --confirm NAME", blanks=["NAME"])

_MEASURE = advise("journalctl -u kvmha-pools", "shows why", condition="it is measured within a minute; if not,")

POOL_KEYS = ("level", "said", "remedy", "blocks", "remedies")


class PoolFill(Record):
    """How full a pool was at one time, and where that leads."""

    use: PoolUse
    at: float
    is_growth_known: bool = False
    full_in_s: float | None = None
    """None if it does not grow, or if that is not known."""


class PoolSample(Record):
    """What a node has found when it last looked at a pool."""

    name: str
    kind: str
    place: str
    """The thin pool, the folder, or Ceph's pool."""
    at: float = 0.0
    fills: tuple[PoolFill, ...] = ()
    """One, or one of each node that has its own; from an earlier look if the pool did not answer."""
    problems: tuple[Problem, ...] = ()
    alerted_at: float = 0.0
    alerted_level: Level | Literal[""] = ""
    """Of the last alert that this node has sent about it."""

    _problem_keys = POOL_KEYS


class PoolState(Record):
    """A pool as ``kvmha pool list`` shows it. Where each node has its own, the numbers are those of the fullest."""

    name: str
    kind: str
    level: Level
    problems: tuple[Problem, ...]
    disks: int
    unused_disks: int
    promised: int
    """Bytes of all its disks, if their guests wrote them full."""
    size: int | None = None
    used: int | None = None
    used_percent: float | None = None
    """Of its data or its metadata, whichever is fuller."""
    metadata_percent: float | None = None
    is_growth_known: bool = False
    full_in_s: float | None = None
    measured_at: float | None = None

    _problem_keys = POOL_KEYS

    @property
    def remedy(self) -> str:
        """What to do about all its problems."""
        return join("; ", dict.fromkeys(problem.remedy for problem in self.problems if problem.remedy))


def is_due(samples: Sequence[PoolSample], *, now: float) -> bool:
    """Tell whether the pools are to be measured again; after a problem that is at once, to see its end."""
    return not samples or any(sample.problems or not 0 <= now - sample.at < RENEW_S for sample in samples)


def judge_pool(sample: PoolSample, disks: Sequence[PoolDisk], *, now: float) -> PoolState:
    """Return the state of a pool with these disks."""
    disks = [disk for disk in disks if not disk.is_left_over]
    unused = sum(bool(disk.unused_since) for disk in disks)
    problems = (*find_lack_of_room(sample, unused), *sample.problems, *_find_old_sample(sample, now))
    levels = {problem.level for problem in problems}
    state = PoolState(
        name=sample.name,
        kind=sample.kind,
        level=next((level for level in WORST_FIRST if level in levels), WELL),
        problems=problems,
        disks=len(disks),
        unused_disks=unused,
        promised=sum(disk.size for disk in disks),
    )
    if not sample.fills:
        return state
    use = max((fill.use for fill in sample.fills), key=lambda each: each.percent)
    full_in_s = min((fill.full_in_s for fill in sample.fills if fill.full_in_s is not None), default=None)
    return state.replace(
        size=use.size,
        used=use.used,
        used_percent=round(use.percent, 2),
        full_in_s=full_in_s,
        metadata_percent=max(fill.use.metadata_percent for fill in sample.fills) if sample.kind == "drbd" else None,
        is_growth_known=full_in_s is not None or all(fill.is_growth_known for fill in sample.fills),
        measured_at=min(fill.at for fill in sample.fills),
    )


def find_lack_of_room(sample: PoolSample, unused_disks: int = 0) -> Iterator[Problem]:
    """Yield one problem if a pool is nearly full, or soon will be: that of the node on which it is worst."""
    ranked = [(_judge_fill(fill), fill) for fill in sorted(sample.fills, key=lambda each: -each.use.percent)]
    worst_first = [(level, fill) for wanted in (BAD, REDUCED) for level, fill in ranked if level == wanted]
    if not worst_first:
        return
    level, fill = worst_first[0]
    use = fill.use
    is_metadata = use.metadata_percent >= use.percent > 0
    part = "of the metadata " if is_metadata else ""
    said = f"{use.percent:.0f} % {part}used{f' on {use.node}' if use.node else ''}"
    if fill.full_in_s:
        said += f", full in {format_time_left(fill.full_in_s)}"
    if level == BAD:
        said += ": a full pool stops all its guests"
    remedy = (MORE_METADATA if is_metadata else MORE_ROOM[sample.kind]).format(place=sample.place)
    prune = ", or " + PRUNE_NOW + f" for {format_count(unused_disks, 'unused disk')}" if unused_disks else ""
    yield Problem(level=level, said=said, remedy=remedy + prune)


def find_lack_for_new_host(use: PoolUse, needed: int, place: str) -> Iterator[Problem]:
    """Yield a problem if the pool is not too full, but would be with the bytes that a new host needs for it."""
    if use.percent <= FULL_PERCENT < use.replace(used=needed).percent:
        sizes = f"up to {format_bytes(needed)} of {format_bytes(use.size)}"
        said = f"a new host would need {sizes}, as clones may not share their blocks there"
        yield Problem(level=REDUCED, said=said, remedy=MORE_ROOM["drbd"].format(place=place))


def _judge_fill(fill: PoolFill) -> Level:
    if fill.use.percent >= BAD_PERCENT or (fill.full_in_s is not None and fill.full_in_s < BAD_WITHIN_S):
        return BAD
    is_soon = fill.full_in_s is not None and fill.full_in_s < REDUCED_WITHIN_S
    return REDUCED if is_soon or fill.use.percent > FULL_PERCENT else WELL


def _find_old_sample(sample: PoolSample, now: float) -> Iterator[Problem]:
    age_s = now - min((fill.at for fill in sample.fills), default=sample.at)
    # Where the pool did not answer, that is the cause, and has the remedy.
    remedy = "" if sample.problems and 0 <= now - sample.at <= OLD_S else _MEASURE
    if not sample.fills:
        if not sample.problems or remedy:
            yield Problem(level=UNKNOWN, said="not measured on this node yet", remedy=remedy)
    elif age_s < -CLOCK_STEP_S:
        yield Problem(level=UNKNOWN, said="measured before the clock was set back", remedy=remedy)
    elif age_s > OLD_S or any(fill.at != sample.at for fill in sample.fills):
        yield Problem(level=UNKNOWN, said=f"last measured {format_age(age_s)}", remedy=remedy)


def is_alert_due(sample: PoolSample, level: Level, *, now: float) -> bool:
    """Tell whether to send an alert about a lack of room: once a day, and at once when it becomes bad."""
    return not 0 <= now - sample.alerted_at < DAY_S or level == BAD != sample.alerted_level


def describe_pool(state: PoolState, *, now: float) -> str:
    """Return a pool in one sentence, as ``kvmha status`` shows it."""
    if state.problems:
        return f"{state.name}: {'; '.join(problem.said for problem in state.problems)}"
    return f"{describe_fill(state)}; measured {format_age(now - (state.measured_at or 0))}"


def describe_fill(state: PoolState) -> str:
    """Return how full a measured pool is, and how it grows."""
    growth = "not growing" if state.is_growth_known else "growth not known yet"
    if state.full_in_s is not None:
        growth = f"full in {format_time_left(state.full_in_s)}"
    return f"{state.name}: {state.used_percent:.0f} % used, {growth}"


def name_first(names: Sequence[str]) -> str:
    """Return the first few of some names, and how many more there are."""
    return format_first(names, 3)


def format_time_left(seconds: float) -> str:
    """Return the time until a pool is full, rounded down to what is known of it."""
    if seconds >= 730 * DAY_S:
        return format_count(int(seconds // (365 * DAY_S)), "year")
    if seconds >= 2 * DAY_S:
        return format_count(int(seconds // DAY_S), "day")
    return format_count(int(seconds // HOUR_S), "hour") if seconds >= HOUR_S else "under an hour"
