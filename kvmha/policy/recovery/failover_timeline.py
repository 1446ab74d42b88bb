"""What happened when in a failover: its phases, from the cluster's log and from what nodes and clients saw.

All times are on one clock, that of the machine that observes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, get_args

from kvmha.record import Record

Stalls = Sequence[tuple[float, float]]


FailoverPhase = Literal[
    "fault",
    "lost",
    "decided",
    "fencing asked",
    "fenced",
    "storage ready",
    "start asked",
    "process up",
    "domain runs",
    "agent done",
    "started",
    "guest agent",
    "answers",
    "node back",
    "undone",
]
FAULT: Final = "fault"
LOST: Final = "lost"
DECIDED: Final = "decided"
FENCING_ASKED: Final = "fencing asked"
FENCED: Final = "fenced"
STORAGE_READY: Final = "storage ready"
START_ASKED: Final = "start asked"
PROCESS_UP: Final = "process up"
DOMAIN_RUNS: Final = "domain runs"
AGENT_DONE: Final = "agent done"
STARTED: Final = "started"
GUEST_AGENT: Final = "guest agent"
ANSWERS: Final = "answers"
NODE_BACK: Final = "node back"
UNDONE: Final = "undone"
PHASE_ORDER: tuple[FailoverPhase, ...] = get_args(FailoverPhase)

SOURCES = {
    FAULT: "the runner",
    LOST: "corosync, Pacemaker",
    DECIDED: "Pacemaker's scheduler",
    FENCING_ASKED: "Pacemaker",
    FENCED: "Pacemaker's fencer, its history",
    STORAGE_READY: "DRBD",
    START_ASKED: "Pacemaker",
    PROCESS_UP: "the kernel",
    DOMAIN_RUNS: "libvirt",
    AGENT_DONE: "ocf:kvmha:VirtualDomain",
    STARTED: "Pacemaker",
    GUEST_AGENT: "libvirt",
    ANSWERS: "a client",
    NODE_BACK: "Pacemaker",
    UNDONE: "the runner",
}
"""Who tells of each phase."""

MIN_OUTAGE_S = 1.0
"""A silence of a client that is shorter than this is not an outage, but a move, or a lost packet."""

EVENT_PHASES: dict[str, FailoverPhase] = {
    "lost": LOST,
    "decided": DECIDED,
    "fencing asked": FENCING_ASKED,
    "fencing confirmed": FENCED,
    "start asked": START_ASKED,
    "started": STARTED,
    "agent done": AGENT_DONE,
}
"""By the kind of an event, as tools/systemd/cluster_log.py has it, its phase."""

RESOURCE_PHASES: tuple[FailoverPhase, ...] = (START_ASKED, STARTED, AGENT_DONE)
"""Phases of a guest or an address; all others are the node's."""


class Moment(Record):
    """Something that happened; ``at`` is in seconds from the fault."""

    at: float
    phase: FailoverPhase
    subject: str
    node: str = ""


class Observations(Record):
    """All that was seen; times in seconds since the epoch, on the runner's clock."""

    struck_at: float
    until: float
    node: str
    """The target."""
    entries: tuple[Any, ...] = ()
    """Events of the cluster's log (tools/systemd/cluster_log.py), with ``at``, ``kind``, ``subject`` and ``node``."""
    processes: Mapping[tuple[str, str], float] = {}
    """When a guest, by the cluster's name, was first seen to execute on a node after the fault."""
    running: Mapping[tuple[str, str], float] = {}
    """When libvirt first said so."""
    agents: Mapping[tuple[str, str], float] = {}
    """When its guest agent was first there."""
    promoted: Mapping[tuple[str, str], float] = {}
    """When a replicated disk could first be written on a node."""
    disks: Mapping[str, str] = {}
    """By replicated disk, the guest that stands on it."""
    answers: Mapping[str, list[float]] = {}
    """When each guest or address answered its client."""
    stalls: tuple[tuple[float, float], ...] = ()
    """When the clients themselves stood still."""
    fenced_at: float | None = None
    """When the target was fenced by Pacemaker's history of fencing."""
    back_at: float | None = None
    """When the target was online again."""
    undone_at: float | None = None


def build_timeline(observations: Observations, names: Iterable[str]) -> tuple[Moment, ...]:
    """Return what happened, in seconds from the fault on; ``names`` are the guests and addresses of interest.

    Of what several nodes tell, the first counts.
    """
    wanted = set(names)
    by_phase = {(FAULT, observations.node): Moment(at=0.0, phase=FAULT, subject=observations.node)}
    for moment in (
        *_moments_of_journals(observations, wanted),
        *_moments_of_nodes(observations, wanted),
        *_moments_of_clients(observations, wanted),
        *_final_moments(observations),
    ):
        by_phase.setdefault((moment.phase, moment.subject), moment)
    return tuple(
        sorted(
            by_phase.values(), key=lambda moment: (round(moment.at, 3), PHASE_ORDER.index(moment.phase), moment.subject)
        )
    )


def _moments_of_journals(observations: Observations, wanted: set[str]) -> Iterator[Moment]:
    """Yield what the journals tell."""
    for entry in sorted(observations.entries, key=lambda entry: entry.at):
        phase = EVENT_PHASES.get(entry.kind)
        subject = entry.subject or observations.node
        about = wanted if phase in RESOURCE_PHASES else {observations.node}
        if phase is not None and subject in about and entry.at >= observations.struck_at:
            yield Moment(at=entry.at - observations.struck_at, phase=phase, subject=subject, node=entry.node)


def _moments_of_nodes(observations: Observations, wanted: set[str]) -> Iterator[Moment]:
    """Yield what the nodes saw of themselves."""
    # A guest's storage is ready with the last of its disks.
    by_time = sorted(observations.promoted.items(), key=lambda item: item[1])
    promoted = {(observations.disks.get(disk, disk), node): at for (disk, node), at in by_time}
    kinds: tuple[tuple[FailoverPhase, Mapping[tuple[str, str], float]], ...] = (
        (STORAGE_READY, promoted),
        (PROCESS_UP, observations.processes),
        (DOMAIN_RUNS, observations.running),
        (GUEST_AGENT, observations.agents),
    )
    for phase, times in kinds:
        for (name, node), at in sorted(times.items(), key=lambda item: item[1]):
            if (name in wanted or phase == STORAGE_READY) and at >= observations.struck_at:
                yield Moment(at=at - observations.struck_at, phase=phase, subject=name, node=node)


def _moments_of_clients(observations: Observations, wanted: set[str]) -> Iterator[Moment]:
    for name, answers in observations.answers.items():
        back = find_recovery_time(answers, observations.struck_at, observations.stalls)
        if name in wanted and back is not None:
            yield Moment(at=back - observations.struck_at, phase=ANSWERS, subject=name)


def _final_moments(observations: Observations) -> Iterator[Moment]:
    """Yield the ends; what the history of fencing tells counts only where no journal told it."""
    times: dict[FailoverPhase, float | None] = {
        FENCED: observations.fenced_at,
        NODE_BACK: observations.back_at,
        UNDONE: observations.undone_at,
    }
    for phase, at in times.items():
        if at is not None and observations.struck_at <= at <= observations.until:
            yield Moment(at=at - observations.struck_at, phase=phase, subject=observations.node)


def _silent_seconds(start: float, end: float, stalls: Stalls) -> float:
    """Return the seconds between two moments, without those in which the clients stood still."""
    return end - start - sum(max(min(end, last) - max(start, first), 0.0) for first, last in stalls)


def longest_gap(answers: list[float], since: float, until: float, stalls: Stalls = ()) -> float | None:
    """Return the longest time without an answer in the span, in seconds; None if there was no answer before it.

    A target that does not answer any more has a gap up to the end of the span.
    """
    before = [at for at in answers if at <= since]
    if not before:
        return None
    during = [at for at in answers if since < at <= until]
    points = [before[-1], *during, until]
    return max(_silent_seconds(earlier, later, stalls) for earlier, later in zip(points, points[1:]))


def find_recovery_time(answers: list[float], since: float, stalls: Stalls = ()) -> float | None:
    """Return when a target answered again after the longest silence that followed; None if it has not, or was not away.

    A silence of up to MIN_OUTAGE_S is none: the target may have answered a little longer than the moment says.
    """
    before = [at for at in answers if at <= since]
    after = [at for at in answers if at > since]
    if not before or not after:
        return None
    points = [before[-1], *after]
    gaps = [(_silent_seconds(earlier, later, stalls), later) for earlier, later in zip(points, points[1:])]
    longest, back = max(gaps)
    return back if longest > MIN_OUTAGE_S else None
