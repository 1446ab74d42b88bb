"""Predicts how long a live migration takes and whether it succeeds, also from earlier migrations.

Each round copies what was written during the one before. With speed s and writing w a round of m MiB takes m / s, and
the next one has m * w / s to copy: below w = s that becomes less and less until it fits into the pause, above it does
not, and the guest has to be slowed down, run on the other side early, or stay.
"""

from __future__ import annotations

import math

from kvmha.policy.migration_convergence import post_copy_s
from kvmha.policy.values.formats import format_count
from kvmha.policy.values.median import median
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    from kvmha.policy.migration_convergence import MigrationLimits, Schedule

    MigrationMeans = Literal["plain", "auto-converge", "post-copy", "none"]
    MigrationResult = Literal["moved", "stayed", "lost"]

PRECOPY: Final = "plain"
THROTTLED: Final = "auto-converge"
POST_COPY: Final = "post-copy"
NONE: Final = "none"
MIGRATION_MEANS: tuple[MigrationMeans, ...] = (PRECOPY, THROTTLED, POST_COPY, NONE)
"""How a move comes to its end; NONE: not at all."""

OVERHEAD_S = 2.0
"""Seconds of a move that copy nothing: connections, the target's QEMU, the hand-over; until earlier moves say more."""

MIGRATIONS_KEPT = 20
"""Moves of a guest that are remembered."""

ALIKE_DIFFERENCE = 0.12
"""Moves count as alike if the shares w / (w + s) of writing differ by no more than this: half is 0.33, twice 0.67."""

ALIKE_COUNT = 5
"""So many of the last moves that are alike are looked at."""

TIMED_OUT_SHARE = 0.8
"""A move that was given up after this share of the time that the next one has is one that did not end."""

ONE_CONNECTION_MIB_S = 1000.0
"""About what one connection of QEMU's carries; a faster path is filled by several (migration_connections)."""

MOVED: Final = "moved"
STAYED: Final = "stayed"
LOST: Final = "lost"
RESULTS: tuple[MigrationResult, ...] = (MOVED, STAYED, LOST)

DEFAULT_BANDWIDTH_MIB_S = 110.0
"""What one gigabit per second carries."""

MAX_ROUNDS = 60
"""Rounds after which a guest that is not there yet will not be."""


class PastMigration(Record):
    """A migration that is over."""

    at: float
    """When it began, in seconds since 1970."""
    source: str
    target: str
    result: MigrationResult
    """One of RESULTS."""
    seconds: float
    memory_mib: float
    """0 where libvirt had not counted it yet."""
    speed_mib_s: float
    """What really went over the path, in the time that copying took."""
    dirty_mib_s: float
    """The fastest that QEMU saw the guest write while it moved and was not slowed down."""
    written_mib_s: float | None = None
    """What was measured of that before it moved; None where nobody had."""
    sent_mib: float = 0.0
    """What went over the path, in all rounds; 0 where that is not known."""
    limit_mib_s: float = 0.0
    """What it was allowed of the path; 0: all."""
    touched_mib: float | None = None
    """What of its memory it had ever used when it began."""
    schedule: str = ""
    may_post_copy: bool = False
    downtime_ms: int | None = None
    """As QEMU counts it; None where it is not known."""
    forecast_s: float | None = None
    """What was forecast for it; None where nothing was known of its memory."""
    means: MigrationMeans = PRECOPY
    reason: str = ""
    """Why it stayed."""
    throttled_s: float = 0.0
    """Seconds that auto-converge took from each of its processors."""
    sent_segments: int | None = None
    """TCP segments that its source sent meanwhile, to whomever; None where that is not known."""
    resent_segments: int | None = None
    """Those sent again, as no answer came."""


class MigrationPrediction(Record):
    """The predicted course of a migration."""

    seconds: float
    """Total, from the request to the guest running on the other side."""
    plain_s: float
    """The same before earlier moves corrected it."""
    rounds: int
    downtime_ms: int
    is_converging: bool
    """Copying ahead comes to its end within the pause by itself, without slowing the guest down."""
    means: MigrationMeans
    probability: float
    """That the guest arrives, from 0 to 1."""
    advice: tuple[str, ...]
    """What would make it faster, or possible."""
    chain: str
    """How the seconds come about, in numbers."""


def predict_migration(
    *,
    memory_mib: float,
    path_mib_s: float,
    dirty_mib_s: float | None,
    schedule: Schedule,
    limits: MigrationLimits,
    past: tuple[PastMigration, ...] = (),
    touched_mib: float | None = None,
    limit_mib_s: float = 0.0,
) -> MigrationPrediction:
    """Return how long a migration takes: as similar ones took, where there were any, else as calculated.

    ``touched_mib`` is the memory that the guest ever used, as far as that is known: the rest is not sent.
    ``limit_mib_s`` is what it is allowed of the path; 0 is all. A guest whose writing is not known is taken to write
    half of what can be sent.
    """
    dirty = path_mib_s / 2 if dirty_mib_s is None else dirty_mib_s
    first = min(memory_mib, touched_mib or memory_mib)
    rounds, copying, left = copy_rounds(first, path_mib_s, dirty, limits.downtime_ms)
    means: MigrationMeans = PRECOPY
    if left > path_mib_s * limits.downtime_ms / 1000:
        means, rounds, copying, left = _forced_end(first, path_mib_s, dirty, schedule, limits)
    beside = _seconds_beside_copying(past)
    plain = beside + copying
    # A move that does not end takes the time that it is given, and people wait for that long.
    if means == NONE and schedule.hopeless_stalls is None:
        plain = limits.deadline_s
    alike = _similar_migrations(past, dirty_mib_s, path_mib_s, schedule, limits, limit_mib_s)
    before = _seconds_from_past(alike, first, beside, schedule, limits)
    seconds = plain if before is None else before
    assumed = " (assumed)" if dirty_mib_s is None else ""
    corrected = "" if before is None else f"; {format_count(len(alike), 'similar migration')} took {before:.1f} s"
    means = _means_from_past(alike) or means
    pauses = [move.downtime_ms for move in alike if move.downtime_ms is not None]
    return MigrationPrediction(
        seconds=seconds,
        plain_s=plain,
        rounds=rounds,
        downtime_ms=round(median(pauses) if pauses else left / path_mib_s * 1000),
        is_converging=means == PRECOPY,
        means=means,
        probability=_probability(means, dirty / path_mib_s, seconds, limits, alike),
        advice=_advice(means, path_mib_s, dirty, limits),
        chain=f"{first:.0f} MiB at {path_mib_s:.0f} MiB/s, {dirty:.0f} MiB/s written{assumed}: "
        f"{format_count(rounds, 'round')} in {copying:.1f} s, and {beside:.1f} s = {plain:.1f} s{corrected}",
    )


def _forced_end(
    memory: float, speed: float, dirty: float, schedule: Schedule, limits: MigrationLimits
) -> tuple[MigrationMeans, int, float, float]:
    """Return how a move that does not end by itself is brought to its end: means, rounds, seconds, MiB of the pause."""
    round_s = memory / speed
    stalled = schedule.post_copy_stalls + 1
    late = min(limits.deadline_s * schedule.post_copy_after, limits.deadline_s - post_copy_s(memory, speed))
    over_at = max(min(round_s * stalled, late), round_s) if limits.may_post_copy else limits.deadline_s
    if schedule.throttle_initial:
        # QEMU notices after two rounds, and every two more add one step (migration/ram.c).
        throttle = schedule.throttle_initial
        waited = 2
        while throttle <= 99:
            rounds, seconds, left = copy_rounds(memory, speed, dirty, limits.downtime_ms, throttle / 100)
            total = round_s * min(dirty / speed, 1.0) * waited + seconds
            if left <= speed * limits.downtime_ms / 1000 and total <= over_at:
                return THROTTLED, rounds + waited, total, left
            throttle = throttle + schedule.throttle_increment
            waited = waited + 2
    if limits.may_post_copy:
        return POST_COPY, math.ceil(over_at / round_s), over_at + round_s, 0.0
    return NONE, MAX_ROUNDS, limits.deadline_s, memory * min(dirty / speed, 1.0)


def _similar_migrations(
    past: tuple[PastMigration, ...],
    dirty: float | None,
    path: float,
    schedule: Schedule,
    limits: MigrationLimits,
    limit_mib_s: float,
) -> tuple[PastMigration, ...]:
    """Return the last moves that were like this one, the newest first: pushed alike, on as much path, as busy."""
    similar = []
    for move in past:
        how = (move.schedule, move.may_post_copy, move.limit_mib_s)
        if move.result == LOST or not move.sent_mib or how != (schedule.name, limits.may_post_copy, limit_mib_s):
            continue
        wrote = move.dirty_mib_s if move.written_mib_s is None else move.written_mib_s
        if dirty is None or abs(wrote / (wrote + path) - dirty / (dirty + path)) <= ALIKE_DIFFERENCE:
            similar.append(move)
    return tuple(sorted(similar, key=lambda move: -move.at)[:ALIKE_COUNT])


def _seconds_from_past(
    alike: tuple[PastMigration, ...], first: float, beside: float, schedule: Schedule, limits: MigrationLimits
) -> float | None:
    """Return the seconds that moves like this one took, in the middle; None where none of them tells.

    A guest that uses more memory than it did then takes longer by that share.
    """
    times = []
    for move in alike:
        if move.result == MOVED or schedule.hopeless_stalls is not None:
            then = min(move.memory_mib, move.touched_mib or move.memory_mib)
            spent = min(beside, move.seconds)
            times.append(spent + (move.seconds - spent) * (first / then if then else 1.0))
        elif move.seconds >= limits.deadline_s * TIMED_OUT_SHARE:
            # The time that it was given may have been another.
            times.append(limits.deadline_s)
    return median(times) if times else None


def _means_from_past(alike: tuple[PastMigration, ...]) -> MigrationMeans | Literal[""]:
    """Return how most of the moves like this one ended that arrived; nothing where most of them did not."""
    arrived = [move.means for move in alike if move.result == MOVED]
    if len(arrived) * 2 <= len(alike):
        return ""
    return max(MIGRATION_MEANS, key=arrived.count)


def _seconds_beside_copying(past: tuple[PastMigration, ...]) -> float:
    """Return the seconds of a move that copy nothing, as the last ones had them."""
    times = [
        max(move.seconds - move.sent_mib / move.speed_mib_s, 0.0)
        for move in past
        if move.result == MOVED and move.sent_mib and move.speed_mib_s > 0
    ]
    return median(times[-ALIKE_COUNT:]) if times else OVERHEAD_S


def _probability(
    means: MigrationMeans, ratio: float, seconds: float, limits: MigrationLimits, alike: tuple[PastMigration, ...]
) -> float:
    """Return how likely the guest arrives: by rule of thumb, and by what became of moves like this one."""
    chance = {PRECOPY: 0.98 if ratio <= 0.5 else 0.9, THROTTLED: 0.6, POST_COPY: 0.95, NONE: 0.03}[means]
    if seconds > limits.deadline_s:
        chance = min(chance, 0.1)
    arrived = sum(1 for move in alike if move.result == MOVED)
    return round((chance * 2 + arrived) / (2 + len(alike)), 2)


def _advice(means: MigrationMeans, speed: float, dirty: float, limits: MigrationLimits) -> tuple[str, ...]:
    advice = []
    if means in (THROTTLED, NONE) and not limits.may_post_copy:
        advice.append("migration_mode=hybrid allows post-copy")
    if means in (THROTTLED, NONE):
        advice.append("migrate_options=--compressed sends less of what is written repeatedly")
    if means == NONE and dirty < speed:
        needed = dirty / speed * 1000
        advice.append(
            f"a migration_downtime above {limits.downtime_ms} ms would let it finish (about {needed:.0f} ms per s)"
        )
    if speed > ONE_CONNECTION_MIB_S and not limits.may_post_copy:
        advice.append("migration_connections above 1 would use the whole bandwidth")
    return tuple(advice)


def last_path_speed(past: tuple[PastMigration, ...], source: str, target: str, otherwise: float) -> float:
    """Return what the path between two nodes carried last, in MiB/s, in either direction."""
    between = [
        move.speed_mib_s
        for move in past
        if {move.source, move.target} == {source, target} and move.result == MOVED and move.speed_mib_s > 0
    ]
    recent = sorted(between[-5:])
    return recent[len(recent) // 2] if recent else otherwise


def copy_rounds(
    memory: float, speed: float, dirty: float, downtime_ms: int, throttle: float = 0.0
) -> tuple[int, float, float]:
    """Return the rounds of copying ahead, their seconds, and the MiB left for the pause, whether they fit or not.

    Each round copies what was written during the one before: with r = written / sent per second, n rounds take
    memory / speed * (1 - r^n) / (1 - r). ``throttle`` is the share of its time that the guest loses.
    """
    left = memory
    seconds = 0.0
    ratio = dirty * (1 - throttle) / speed
    for number in range(1, MAX_ROUNDS + 1):
        took = left / speed
        seconds += took
        written = min(ratio * left, memory)
        if written <= speed * downtime_ms / 1000:
            return number, seconds + written / speed, written
        if written >= left * 0.98:
            return number, seconds, written
        left = written
    return MAX_ROUNDS, seconds, left
