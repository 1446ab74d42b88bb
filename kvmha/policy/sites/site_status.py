"""How well a standby stands by, from its records alone; and which guests are away from their home.

Invariant: a replica of which nothing tells that it may be old is overdue like a backup, whoever is to blame.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from kvmha.policy.backups import backup_plan, backup_records, backup_upkeep, disk_stamps
from kvmha.policy.sites import site, site_switch
from kvmha.policy.sites.site import REPLICA, RETURNING, TAKEN, TAKING, Rehearsal, format_loss, format_rate
from kvmha.policy.sites.site_switch import Absence, Watch
from kvmha.policy.values import units
from kvmha.policy.values.formats import format_age, format_count
from kvmha.policy.values.units import DAY_S
from kvmha.problem import BAD, REDUCED, WELL, Level, Problem
from kvmha.record import Record
from kvmha.remedy import advise, join, with_condition, with_remedy

if TYPE_CHECKING:
    from kvmha.policy.sites.site import Pull, Replica, SiteGuestState, SiteSettings, SiteState

POINT = "site"

PULL_WAIT_S = 300.0
"""How long a new backup waits for the timer of the pull at most."""

TWICE_ALERT = "site-twice"

NOT_BACKED_UP = "not backed up"
"""What the failure begins with of a guest that runs on a single machine."""

MOST_NAMED = 3

SILENT_S = 900.0
"""After so long without an answer the home no longer knows what its standby has taken."""

ONE_SITE_S = 3600.0
"""After so long a guest whose home lacks its newest backup counts as being at one site only."""


class ReplicaStatus(Record):
    """A guest of the other site at a moment. Times are seconds, rates bytes per second; None is not known."""

    guest: str
    state: SiteGuestState
    age_s: float | None = None
    """What the loss of its home would lose; None without a replica, and unless the guest is at home."""
    limit_s: float | None = None
    """The age from which on it is overdue; None where no later backup is expected."""
    rehearsal: Rehearsal | None = None
    rehearsal_age_s: float | None = None
    is_rehearsal_overdue: bool = False
    change_rate: float | None = None
    line_share: float | None = None
    """The part of the line that its changes take."""
    failure: str = ""
    obstacle: str = ""
    comparison_age_s: float | None = None
    """The time within which all of its disks have been compared with its backups; None if they never were."""
    damage: str = ""
    """How they differ from their backup, until a pull has mended them."""
    mended_age_s: float | None = None
    is_removed: bool = False
    is_switching: bool = False
    """A switch in either direction has begun, and has not ended with a guest that answers."""
    level: Level = WELL
    said: str = ""
    """Its age, or where it is."""
    remarks: tuple[str, ...] = ()
    """What is to be known of it, and is no fault."""
    problems: tuple[str, ...] = ()

    @property
    def is_kept_up(self) -> bool:
        """Whether pulls are to bring it up to date."""
        return self.state == REPLICA and not self.is_removed

    @property
    def has_passed(self) -> bool | None:
        """Whether it started in its last rehearsal; None without one, or if that could not be seen."""
        if self.rehearsal is None or self.rehearsal.state == backup_records.UNKNOWN:
            return None
        return self.rehearsal.state in (backup_records.ANSWERS, backup_records.BOOTED)


class SiteStatus(Record):
    """A site at a moment: the standby with ``of``, and the guests' home with ``standby``."""

    at: float
    of: str = ""
    standby: str = ""
    replicas: tuple[ReplicaStatus, ...] = ()
    pull_age_s: float | None = None
    """Since the other site's repository last answered."""
    pull_failure: str = ""
    is_pull_failing: bool = False
    """That failure is a fault: once all guests are here, their home may be gone for good."""
    line_rate: float | None = None
    change_rate: float | None = None
    """Of all guests together."""
    damage: Mapping[str, str] = {}
    """By repository of a single machine, what its last verification has found; a cluster has that with its backups."""
    away: tuple[str, ...] = ()
    """At home, the guests that are kept stopped because the standby has them."""
    problems: tuple[str, ...] = ()
    """Those that are not of one replica."""
    twice: tuple[str, ...] = ()
    """The guests that are active at both sites."""
    one_site: tuple[str, ...] = ()
    """Those at the standby whose newest backups the home has lacked for long."""
    copy_age_s: Mapping[str, float] = {}
    """At home, by guest that is away, the age of the newest backup that has come from there."""
    answer_age_s: float | None = None
    """At home, since the standby last answered this node."""
    is_unanswered: bool = False
    """It refuses to, or has been silent for long."""

    @property
    def level(self) -> Level:
        """The worst of all."""
        levels = {replica.level for replica in self.replicas}
        if BAD in levels or self.damage or self.twice:
            return BAD
        return REDUCED if REDUCED in levels or self.problems else WELL


def judge_standby(
    settings: SiteSettings, state: SiteState, *, now: float, guests: Collection[str] | None = None
) -> SiteStatus:
    """Return the status of a site that stands by. A guest of ``site.guests`` without a record has no replica yet.

    ``guests`` are the names of the site's resources, where they are known.
    """
    pull = state.pull
    rehearse_s = units.parse_duration(settings.rehearse)
    kept_up = [each for each in state.replicas.values() if each.state == REPLICA and not each.removed_at]
    change_rate = sum(replica.change_rate for replica in kept_up)
    # Guests are pulled one after the other, so each may wait for the changes of all.
    load = change_rate / pull.line_rate if pull.line_rate else 0.0
    wanted = [name for name in settings.guests if name not in state.moved]
    records = {**{name: site.Replica(guest=name, uuid="") for name in wanted}, **state.replicas}
    replicas = tuple(_judge_replica(records[name], pull, now, rehearse_s, load) for name in sorted(records))
    gone = {name for name, each in records.items() if site.is_done(each) and name not in (guests or ())}
    replicas = tuple(_judge_gone(each) if guests is not None and each.guest in gone else each for each in replicas)
    problems = (
        [] if replicas or state.moved else [with_remedy("no site replica yet", "run " + advise("kvmha site pull"))]
    )
    problems += [f"{name}: {each.failure}" for name, each in sorted(state.moved.items()) if each.failure]
    is_needed = any(each.is_kept_up or each.state == TAKING for each in replicas) or not (replicas or state.moved)
    is_failing = bool(pull.failure) and is_needed
    if is_failing:
        problems.append(f"the pull fails: {pull.failure}")
    problems += filter(None, (site.format_slow_line(state),))
    verified = {backup_upkeep.REPOSITORY: pull.upkeep.damage, backup_upkeep.OFFSITE: pull.upkeep.offsite_damage}
    damage = {name: text for name, text in verified.items() if text}
    problems += [f"backup.{name} is damaged: {text}" for name, text in damage.items()]
    if pull.upkeep.failure and not damage:
        problems.append(f"the maintenance of the backups fails: {pull.upkeep.failure}")
    return SiteStatus(
        at=now,
        of=settings.of or "",
        replicas=replicas,
        pull_age_s=max(now - pull.at, 0.0) if pull.at else None,
        pull_failure=pull.failure,
        is_pull_failing=is_failing,
        line_rate=pull.line_rate or None,
        change_rate=change_rate or None,
        damage=damage,
        problems=tuple(problems),
        twice=tuple(name for name in sorted(records) if _is_twice(records[name])),
        one_site=tuple(name for name in sorted(records) if _is_at_one_site(records[name], now)),
    )


def judge_home(
    settings: SiteSettings,
    stopped: Iterable[str],
    running: Iterable[str],
    *,
    now: float,
    absences: Iterable[Absence] = (),
    watch: Watch | None = None,
    by_guest: Mapping[str, Absence] | None = None,
) -> SiteStatus:
    """Return the status of the guests' home; ``stopped`` are the guests that it is to keep stopped for the standby.

    ``by_guest`` has the ``absences`` by the names that their guests have here now, as far as those are known.
    """
    standby = settings.standby or ""
    given = set(stopped)
    records = tuple(absences)
    still_here = given.intersection(running)
    away = tuple(sorted(given - still_here))
    # A record has the guest's name at the standby. Here that may be the name of another guest.
    twice = sorted({each.guest for each in records if each.is_twice and not (each.is_away and each.guest in away)})
    problems = [f"{guest}: " + site_switch.format_twice(guest, standby) for guest in twice]
    problems += [
        f"{name}: should be stopped because {standby} has it, but still runs here"
        for name in sorted(still_here - {*twice})
    ]
    watch = watch if watch is not None and watch.standby == standby else None
    never = with_remedy(
        f"{standby}: this node has not asked it yet which guests it runs", "run " + advise("kvmha site watch")
    )
    silence = never if watch is None else _judge_silence(watch, now)
    named = {**{each.guest: each for each in records if each.is_away}, **(by_guest or {})}
    copies = {guest: named[guest] for guest in away if guest in named and named[guest].is_away}
    one_site = [guest for guest, each in copies.items() if now - (each.copied_at or each.turn) > ONE_SITE_S]
    lacks = [_format_one_site(guest, copies[guest].guest, standby) for guest in one_site]
    return SiteStatus(
        at=now,
        standby=standby,
        away=away,
        twice=tuple(twice),
        one_site=tuple(one_site),
        is_unanswered=bool(silence),
        problems=(*problems, *filter(None, [silence]), *lacks),
        copy_age_s={guest: max(now - each.copy_at, 0.0) for guest, each in copies.items() if each.copy_at},
        answer_age_s=max(now - watch.answered_at, 0.0) if watch is not None and watch.answered_at else None,
    )


def _format_one_site(guest: str, taken_as: str, standby: str) -> str:
    """The home copies only backups that have the guest's name."""
    rename = advise(f"kvmha guest rename {guest} {taken_as}") + ", then " if taken_as not in ("", guest) else ""
    return with_remedy(
        f"{guest}: is backed up at one site only: its newest backups are not copied from {standby}",
        "run " + rename + advise("kvmha site pull") + " here",
    )


def _judge_silence(watch: Watch, now: float) -> str:
    if watch.refusal:
        return site_switch.format_refusal(watch.standby, watch.refusal)
    since = watch.answered_at or watch.first_at
    if not since or now - since <= SILENT_S:
        return ""
    remedy = advise("kvmha site watch", condition="check the link and kvmha-site-watch.timer, then run")
    return with_remedy(
        f"{watch.standby}: no answer for {format_loss(now - since)}; if it has taken a guest, that guest "
        "runs at both sites",
        remedy,
    )


def _is_twice(replica: Replica) -> bool:
    return replica.is_twice and replica.state != REPLICA


def _is_at_one_site(replica: Replica, now: float) -> bool:
    since = max(replica.copied_at, replica.switched_at)
    return replica.state == TAKEN and bool(since) and now - since > ONE_SITE_S


def overdue_after_s(replica: Replica, load: float) -> float:
    """Return the age from which on a replica is overdue: that of its backup, and the time of a pull.

    ``load`` is the part of the line that all changes take. A line that is too slow excuses one interval at most.
    """
    every_s = replica.every_s or DAY_S
    return backup_plan.overdue_after_s(every_s, replica.window) + PULL_WAIT_S + round(every_s * min(load, 1.0))


def _judge_replica(replica: Replica, pull: Pull, now: float, rehearse_s: float, load: float) -> ReplicaStatus:
    guest = replica.guest
    rehearsal = replica.rehearsal
    status = ReplicaStatus(
        guest=guest,
        state=replica.state,
        rehearsal=rehearsal,
        is_removed=bool(replica.removed_at),
        rehearsal_age_s=None if rehearsal is None else max(now - rehearsal.at, 0.0),
    )
    if _is_twice(replica):
        return status.replace(
            said="at both sites", level=BAD, problems=(site_switch.format_twice(guest, site_switch.THIS_SITE),)
        )
    if site.is_done(replica):
        how = " after the loss of its home site" if replica.is_after_loss else ""
        when = (f"switched {format_age(now - replica.switched_at)}{how}",) if replica.switched_at else ()
        status = status.replace(said="runs here", remarks=when)
        alone = with_remedy(
            "is backed up at one site only: the home site lacks its newest backups",
            "run " + advise("kvmha site pull", place="there") + ", once it has the guest",
        )
        if _is_at_one_site(replica, now):
            status = status.replace(level=REDUCED, problems=(alone,))
        elif replica.is_after_loss and replica.copied_at < replica.switched_at:
            status = status.replace(remarks=(*when, alone))
        # Any other failure is that of a pull before the switch.
        if replica.failure.startswith(NOT_BACKED_UP):
            return status.replace(level=REDUCED, failure=replica.failure, problems=(replica.failure, *status.problems))
        return status
    if replica.state != REPLICA:
        said = "returning" if replica.state == RETURNING else "switching"
        problem = _describe_unfinished(replica)
        status = status.replace(said=said, is_switching=True, level=REDUCED, problems=(problem,))
        may_be_at_home = replica.state == TAKING or replica.stage in site_switch.GIVEN_UP
        return _judge_failed_switch(status, replica, pull, now, load) if may_be_at_home else status
    age_s = site.age_s(replica, pull, now) if replica.backup else None
    status = status.replace(age_s=age_s, said="no site replica yet" if age_s is None else f"{format_loss(age_s)} old")
    status = status.replace(
        comparison_age_s=max(now - replica.compared_at, 0.0) if replica.compared_at and replica.backup else None,
        damage=replica.damage,
        mended_age_s=max(now - replica.mended_at, 0.0) if replica.mended_at else None,
    )
    if replica.removed_at:
        removed = with_remedy(
            f"removed at home {format_age(now - replica.removed_at)}",
            advise(f"kvmha site forget {guest}", "deletes it here"),
        )
        return status.replace(remarks=(removed,))
    mended_s = status.mended_age_s or 0.0
    is_news = status.mended_age_s is not None and mended_s < disk_stamps.OVERDUE_S
    since = replica.first_at if rehearsal is None else rehearsal.at
    status = status.replace(
        limit_s=None if age_s is None or replica.was_stopped else overdue_after_s(replica, load),
        is_rehearsal_overdue=age_s is not None and bool(since) and now - since > rehearse_s,
        change_rate=replica.change_rate or None,
        line_share=replica.change_rate / pull.line_rate if replica.change_rate and pull.line_rate else None,
        failure=replica.failure,
        obstacle=replica.obstacle,
        remarks=(
            *(("stopped at the home site, according to its newest backup",) if replica.was_stopped else ()),
            *(("being updated",) if replica.next_backup else ()),
            *((f"differed from its backup, and was mended {format_age(mended_s)}",) if is_news else ()),
        ),
    )
    problems = sorted(_find_problems(status, pull), key=lambda problem: problem[0] != BAD)
    return status.replace(level=problems[0][0] if problems else WELL, problems=tuple(text for _, text in problems))


def _describe_unfinished(replica: Replica) -> str:
    problem = "its switch is not finished"
    remedy = site.format_continuation(replica) + " continues"
    if not replica.switch_failure:
        return with_remedy(problem, remedy)
    return with_remedy(f"{problem}: {replica.switch_failure}", with_condition("when that is solved:", remedy))


def _judge_gone(status: ReplicaStatus) -> ReplicaStatus:
    problem = with_remedy(
        "was removed here, and the home site keeps it stopped",
        advise(f"kvmha site switch {status.guest}", "adds it again"),
    )
    return status if status.level == BAD else status.replace(said="runs nowhere", level=REDUCED, problems=(problem,))


def _judge_failed_switch(status: ReplicaStatus, replica: Replica, pull: Pull, now: float, load: float) -> ReplicaStatus:
    """Add the age of a replica whose switch has begun long ago: its guest may run at home."""
    age_s = site.age_s(replica, pull, now)
    limit_s = overdue_after_s(replica, load)
    if not replica.backup or not replica.switched_at or now - replica.switched_at < PULL_WAIT_S:
        return status
    status = status.replace(
        age_s=age_s, limit_s=limit_s, failure=replica.failure, remarks=(f"{format_loss(age_s)} old",)
    )
    more = list(_find_problems(status, pull))
    level: Level = BAD if any(level == BAD for level, _text in more) else REDUCED
    return status.replace(level=level, problems=(*status.problems, *(text for _level, text in more)))


def _find_problems(status: ReplicaStatus, pull: Pull) -> Iterator[tuple[Level, str]]:
    """Yield level and sentence of each fault of a replica whose guest is at home."""
    guest = status.guest
    if status.age_s is None:
        yield REDUCED, "no site replica yet"
    elif status.limit_s is not None and status.age_s > status.limit_s:
        causes = (
            ""
            if status.failure or pull.failure
            else "; see "
            + advise("kvmha backup status", place="at home")
            + ", and "
            + advise("kvmha site pull")
            + " here"
        )
        yield (
            BAD,
            with_remedy(
                f"overdue: {format_loss(status.age_s)} old", f"expected {format_loss(status.limit_s)} at most" + causes
            ),
        )
    if status.failure:
        yield REDUCED, f"its pull fails: {status.failure}"
    if status.damage:
        yield (
            BAD,
            with_remedy(
                f"its site replica is damaged: {status.damage}",
                "run " + advise(f"kvmha site pull {guest}") + ", which mends it",
            ),
        )
    elif (status.comparison_age_s or 0.0) > disk_stamps.OVERDUE_S:
        yield (
            REDUCED,
            with_remedy(
                "the comparison of its site replica with its backup is overdue",
                "run " + advise(f"kvmha site pull {guest}"),
            ),
        )
    if status.obstacle:
        yield BAD, f"cannot be started here: {status.obstacle}"
    if status.rehearsal is not None and status.has_passed is False:
        yield BAD, f"its rehearsal failed: {status.rehearsal.said or 'it did not start'}"
    elif status.is_rehearsal_overdue:
        yield REDUCED, with_remedy("its rehearsal is overdue", "run " + advise(f"kvmha site rehearse {guest}"))


def format_rehearsal(replica: ReplicaStatus) -> str:
    """Return when a replica was last rehearsed, and what came of it."""
    if replica.rehearsal is None:
        return "never rehearsed" if replica.is_kept_up and replica.age_s is not None else ""
    results = {
        backup_records.ANSWERS: f"answered after {replica.rehearsal.seconds:.0f} s",
        backup_records.BOOTED: "started",
        backup_records.UNKNOWN: "not known whether it started",
    }
    return f"rehearsed {format_age(replica.rehearsal_age_s or 0.0)}, {results.get(replica.rehearsal.state, 'failed')}"


def format_comparison(replica: ReplicaStatus) -> str:
    """Return how long ago the oldest part of a replica was compared with its backup."""
    return "" if replica.comparison_age_s is None else f"compared {format_age(replica.comparison_age_s)}"


def format_changes(replica: ReplicaStatus) -> str:
    """Return how much a guest changes, and how much of the line that takes."""
    if replica.change_rate is None:
        return ""
    share = replica.line_share
    percent = "" if share is None else "under 1" if share < 0.01 else f"{100 * share:.0f}"
    return format_rate(replica.change_rate) + (f", {percent} % of the link" if percent else "")


def format_pull(status: SiteStatus) -> str:
    """Return when the other site's repository last answered, and what the line carries."""
    answered = "never answered" if status.pull_age_s is None else f"last answered {format_age(status.pull_age_s)}"
    line = f"; the link carries {format_rate(status.line_rate)}" if status.line_rate else ""
    # A failure that is a fault stands among the problems.
    failure = f"; since then: {status.pull_failure}" if status.pull_failure and not status.is_pull_failing else ""
    return f"the repository of {status.of} {answered}{line}{failure}"


def format_answer(status: SiteStatus) -> str:
    """Return when the standby last answered this node of the home; nothing if it never has."""
    return "" if status.answer_age_s is None else f"{status.standby} last answered {format_age(status.answer_age_s)}"


def make_point(status: SiteStatus) -> Problem:
    """Return the line of ``kvmha status``."""
    worst_first = sorted(status.replicas, key=lambda replica: (replica.guest not in status.twice, replica.level != BAD))
    named = [f"{each.guest}: " + each.problems[0] for each in worst_first if each.problems]
    problems = [*named, *status.problems] if status.twice else [*status.problems, *named]
    if problems:
        said = join("; ", problems[:MOST_NAMED]) + (" ..." if len(problems) > MOST_NAMED else "")
        guests = tuple(dict.fromkeys((*status.twice, *(each.guest for each in worst_first if each.problems))))
        remedy = advise("kvmha site status")
        return Problem(code=POINT, level=status.level, said=said, remedy=remedy, guests=guests)
    if status.standby:
        away = f"away at {status.standby}: {', '.join(status.away)}" if status.away else "no guest is away"
        more = (
            "" if status.away else advise("kvmha site status", "shows the site replicas", place=f"at {status.standby}")
        )
        said = join("; ", filter(None, (away, more, format_answer(status))))
        return Problem(code=POINT, level=WELL, said=said, summary=away)
    kept_up = [replica for replica in status.replicas if replica.is_kept_up]
    parts = [f"{format_count(len(kept_up), 'replica')} of {status.of}"]
    if kept_up:
        oldest = max(kept_up, key=lambda replica: replica.age_s or 0.0)
        ages = [replica.rehearsal_age_s for replica in kept_up if replica.rehearsal_age_s is not None]
        never = len(kept_up) - len(ages)
        parts += [f"oldest: {oldest.guest}, {oldest.said}"]
        parts += [f"{never} not rehearsed yet" if never else f"oldest rehearsal: {format_age(max(ages))}"]
    here = [replica.guest for replica in status.replicas if replica.state == TAKEN]
    parts += [f"taken over: {', '.join(here)}"] if here else []
    summary = "; ".join((parts[0], parts[-1]) if here else parts[:2])
    return Problem(code=POINT, level=WELL, said="; ".join(parts), summary=summary)


def describe_twice(guest: str, standby: str) -> Problem:
    """Return the alert about a guest that both sites have as their own."""
    return Problem(code=TWICE_ALERT, subject=guest, said=site_switch.format_twice(guest, standby))
