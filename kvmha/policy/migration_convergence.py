"""The steps that bring a live migration to its end: allow a longer pause, switch to post-copy, or abort.

Invariant: the downtime limit is never set beyond the guest's own; post-copy, which cannot be taken back, begins only
where the operator allows it and what is left fits into the time that is left; and a move that has not been handed over
is aborted no later than its deadline. Followed twice a second, these steps always come to an end.
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    MigrationAct = Literal["wait", "raise downtime", "post-copy", "abort", "leave"]

WAIT: Final = "wait"
RAISE: Final = "raise downtime"
POST_COPY: Final = "post-copy"
ABORT: Final = "abort"
LEAVE: Final = "leave"
"""The guest runs on the target already and its time here is up, so that nothing can be done from here."""

LOOK_INTERVAL_S = 0.5
"""Seconds between two samples of a migration."""

PROGRESS_SHARE = 0.9
"""A round that begins with no less than this share of the best one before made no progress."""

DEFAULT_DOWNTIME_MS = 300
"""The guest's limit where none is set: QEMU's own downtime-limit (qapi/migration.json)."""

LEAST_DOWNTIME_MS = 20
"""The least pause that is allowed: below it QEMU's own estimate, which it makes ten times a second, is noise."""

POST_COPY_FACTOR = 2.0
"""Pages that the guest asks for one by one take longer than the same pages in a stream."""

POST_COPY_MARGIN_S = 3.0
"""Seconds that the end of a move takes beyond its memory."""

LAST_CHANCE_S = 2.0
"""A guest that may go over now, and would be too late for it so many seconds from now, does so."""


class Schedule(Record):
    """How a migration is brought to its end. A stall is a round of copying after which no less is left than before."""

    name: str
    meaning: str
    shares: tuple[float, ...]
    """Share of the guest's downtime limit that is allowed after no stall, one, two and so on."""
    full_after: float
    """Share of the time after which the whole limit is allowed, stalls or not."""
    throttle_initial: int = 0
    """Percent of their time that the guest's processors lose first when it writes too fast; 0 throttles never."""
    throttle_increment: int = 0
    post_copy_stalls: int = 3
    """Stalls after which a guest that may move by post-copy does so."""
    post_copy_after: float = 0.75
    """Share of the time after which it does so, stalls or not."""
    hopeless_stalls: int | None = None
    """Stalls after which a move that nothing is left for is given up at once; None waits for the deadline."""
    silence_s: float = 120.0
    """Seconds without a byte after which the path counts as cut.

    A move that goes well may be silent for long: on nodes with one slow processor and a disk on DRBD nothing was sent
    for more than 30 s. A guest whose path is cut runs on meanwhile, so that waiting costs little.
    """


SCHEDULES = {
    schedule.name: schedule
    for schedule in (
        Schedule(
            name="gentle",
            meaning="never throttles the guest, and allows longer pauses only late",
            shares=(0.2, 0.2, 0.4, 0.4, 0.7),
            full_after=0.7,
            post_copy_stalls=6,
            post_copy_after=0.85,
        ),
        Schedule(
            name="default",
            meaning="allows longer pauses and throttles the guest more and more when copying stalls",
            shares=(0.35, 0.6, 1.0),
            full_after=0.5,
            throttle_initial=20,
            throttle_increment=10,
            post_copy_stalls=4,
        ),
        Schedule(
            name="impatient",
            meaning="allows the whole pause at once, throttles the guest hard, and gives up early",
            shares=(1.0,),
            full_after=0.0,
            throttle_initial=50,
            throttle_increment=20,
            post_copy_stalls=2,
            post_copy_after=0.5,
            hopeless_stalls=12,
            silence_s=10.0,
        ),
        Schedule(
            name="postcopy",
            meaning="copies once, and switches to post-copy if that was not enough",
            shares=(0.35, 1.0),
            full_after=0.3,
            post_copy_stalls=1,
            post_copy_after=0.3,
        ),
    )
}


class MigrationLimits(Record):
    """Limits of one migration."""

    downtime_ms: int
    """The longest that the guest may stand still by plan."""
    deadline_s: float
    """Seconds from its begin after which the move is over or aborted."""
    may_post_copy: bool = False


class MigrationSample(Record):
    """The progress of a migration at one moment, as libvirt reports it."""

    at: float
    """Seconds since the move began."""
    round: int
    """The number of the round of copying, 1 for the first."""
    remaining_mib: float
    processed_mib: float
    speed_mib_s: float = 0.0
    dirty_mib_s: float = 0.0
    throttle: int = 0
    expected_downtime_ms: int = 0
    is_post_copy: bool = False


class Course(Record):
    """The samples of a migration so far in short, and the steps that were taken."""

    downtime_ms: int
    round: int = 1
    lowest_mib: float | None = None
    """The least that any round after the first began with."""
    stalls: int = 0
    heard_at: float = 0.0
    """When the last byte moved; before the first, when the target last answered."""
    last: MigrationSample | None = None
    is_post_copy: bool = False


class MigrationStep(Record):
    """What to do, and why."""

    act: MigrationAct
    reason: str = ""
    downtime_ms: int = 0


def start_course(schedule: Schedule, limits: MigrationLimits) -> Course:
    """Return the course of a new migration; its ``downtime_ms`` is the pause to begin with."""
    return Course(downtime_ms=_allowed_downtime_ms(schedule, limits, stalls=0, at=0.0))


def add_sample(course: Course, sample: MigrationSample) -> Course:
    """Return the course with one more sample; samples that come late or twice change nothing for the worse."""
    last = course.last
    has_moved = last is None or sample.processed_mib != last.processed_mib or sample.round != last.round
    changes = course.replace(
        round=max(course.round, sample.round),
        heard_at=max(course.heard_at, sample.at) if has_moved else course.heard_at,
        last=sample,
        is_post_copy=course.is_post_copy or sample.is_post_copy,
    )
    if sample.round <= course.round:
        return changes
    if course.lowest_mib is None or sample.remaining_mib < course.lowest_mib * PROGRESS_SHARE:
        return changes.replace(lowest_mib=sample.remaining_mib)
    return changes.replace(stalls=course.stalls + 1)


def note_answer(course: Course, *, at: float) -> Course:
    """Return the course of a migration that has sent nothing yet, after the target has answered."""
    return course.replace(heard_at=at)


def next_step(course: Course, schedule: Schedule, limits: MigrationLimits, *, at: float) -> MigrationStep:
    """Return the next step, ``at`` seconds after the migration began; the deadline holds without any sample, too."""
    is_over = at + LOOK_INTERVAL_S >= limits.deadline_s
    if course.is_post_copy:
        if is_over:
            return MigrationStep(act=LEAVE, reason="its memory was still being copied (post-copy)")
        return MigrationStep(act=WAIT)
    if is_over:
        return MigrationStep(act=ABORT, reason=f"it had not finished after {at:.0f} s{_describe_progress(course)}")
    if course.last is None:
        silent_s = at - course.heard_at
        if silent_s >= schedule.silence_s:
            return MigrationStep(act=ABORT, reason=f"the target did not answer for {silent_s:.0f} s")
        return MigrationStep(act=WAIT)
    # Where libvirt itself says nothing, nothing is known of the bytes.
    silent_s = course.last.at - course.heard_at
    if silent_s >= schedule.silence_s:
        return MigrationStep(act=ABORT, reason=f"nothing was sent for {silent_s:.0f} s")
    why = _why_post_copy(course, schedule, limits, at)
    if why:
        return MigrationStep(act=POST_COPY, reason=f"{why}{_describe_progress(course)}")
    allowed = _allowed_downtime_ms(schedule, limits, stalls=course.stalls, at=at)
    stalled = f"{course.stalls} rounds made no progress{_describe_progress(course)}"
    if allowed > course.downtime_ms:
        return MigrationStep(act=RAISE, downtime_ms=allowed, reason=stalled)
    if _is_hopeless(course, schedule, limits):
        return MigrationStep(act=ABORT, reason=stalled)
    return MigrationStep(act=WAIT)


def note_step(course: Course, step: MigrationStep) -> Course:
    """Return the course after a step was really carried out; one that failed is proposed again."""
    if step.act == RAISE:
        return course.replace(downtime_ms=step.downtime_ms)
    return course.replace(is_post_copy=True) if step.act == POST_COPY else course


def _allowed_downtime_ms(schedule: Schedule, limits: MigrationLimits, *, stalls: int, at: float) -> int:
    """Return the downtime that is allowed, in ms, at a moment after some stalls."""
    share = schedule.shares[min(stalls, len(schedule.shares) - 1)]
    if at >= limits.deadline_s * schedule.full_after:
        share = 1.0
    return min(max(round(limits.downtime_ms * share), LEAST_DOWNTIME_MS), limits.downtime_ms)


def _why_post_copy(course: Course, schedule: Schedule, limits: MigrationLimits, at: float) -> str:
    """Return why to switch to post-copy now; empty where not.

    A round may take so long that the stalls come too late: then the time decides.
    """
    if not _fits_post_copy(course, limits, at):
        return ""
    if course.stalls >= schedule.post_copy_stalls:
        return f"{course.stalls} rounds made no progress"
    if at >= limits.deadline_s * schedule.post_copy_after:
        return f"{at:.0f} of {limits.deadline_s:.0f} s have passed"
    if course.round > 1 and not _fits_post_copy(course, limits, at, later_s=LAST_CHANCE_S):
        return f"later it would not finish within {limits.deadline_s:.0f} s"
    return ""


def _fits_post_copy(course: Course, limits: MigrationLimits, at: float, *, later_s: float = 0.0) -> bool:
    """Tell whether post-copy is allowed, bytes flow, and what is left fits into the time left, less ``later_s``."""
    last = course.last
    if not limits.may_post_copy or last is None or last.speed_mib_s <= 0 or at - course.heard_at > 2 * LOOK_INTERVAL_S:
        return False
    # In the first round nobody knows yet what was written behind it: all of it at the worst.
    again = (course.lowest_mib or 0.0) if course.round > 1 else last.remaining_mib + last.processed_mib
    left = max(last.remaining_mib, again)
    return at + later_s + post_copy_s(left, last.speed_mib_s) <= limits.deadline_s


def post_copy_s(left_mib: float, speed_mib_s: float) -> float:
    """Return the seconds that the rest of a guest's memory takes after the switch to post-copy."""
    return left_mib / speed_mib_s * POST_COPY_FACTOR + POST_COPY_MARGIN_S


def _is_hopeless(course: Course, schedule: Schedule, limits: MigrationLimits) -> bool:
    """Tell whether nothing is left to try, and the schedule gives up then."""
    if schedule.hopeless_stalls is None or course.stalls < schedule.hopeless_stalls:
        return False
    throttle = course.last.throttle if course.last is not None else 0
    return course.downtime_ms >= limits.downtime_ms and (not schedule.throttle_initial or throttle >= 99)


def _describe_progress(course: Course) -> str:
    """Return the last sample as the end of a message; empty without one."""
    last = course.last
    if last is None:
        return ""
    slowed = f", the guest throttled by {last.throttle} %" if last.throttle else ""
    return (
        f": {last.remaining_mib:.0f} MiB left, {last.dirty_mib_s:.0f} MiB/s written and {last.speed_mib_s:.0f} MiB/s "
        f"sent{slowed}"
    )
