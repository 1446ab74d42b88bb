"""The demonstration: a live migration, then a power cut of that node, and the recovery of all that ran there."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kvmha.host import Host
from kvmha.lab.cluster_setup import FLOATING_IP
from kvmha.lab.failover_observer import FailoverObserver
from kvmha.lab.lab import Lab
from kvmha.lab.plan import LabError
from kvmha.policy.recovery import failover_timeline as timeline
from kvmha.policy.recovery.failover_timeline import Moment, Observations
from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

GUEST = "web1"
"""The guest that moves; the floating IP follows it."""

CORES = 2
"""Of each guest. With more than one, QEMU adds features to the processor, as it does for most real guests."""

READY_TIMEOUT_S = 120.0
MIGRATION_TIMEOUT_S = 120.0
RECOVERY_TIMEOUT_S = 180.0
"""Seconds. Far above what is usual: they end a demonstration that went wrong, and measure nothing."""

SETTLE_S = 2.0
"""Seconds of steady answers on both sides of an event, so that a gap has two ends."""


PHASES: dict[str, Any] = {
    timeline.FAULT: "power cut",
    timeline.LOST: "lost",
    timeline.FENCING_ASKED: "fencing asked",
    timeline.FENCED: "fencing confirmed",
    timeline.START_ASKED: "start asked",
    timeline.PROCESS_UP: "QEMU running",
    timeline.ANSWERS: "answers",
}
"""The phases that are shown, and their names."""


class Recovery(Record):
    """What one guest or address went through, in seconds from the cut; None for a phase that was not seen."""

    name: str
    node: str
    start_asked: float | None
    qemu_running: float | None
    answers: float | None
    gap: float | None
    """The longest time without an answer."""


class MigrationResult(Record):
    """A live migration as a client saw it."""

    guest: str
    source: str
    target: str
    gap: float
    """The longest time without an answer around the move, in seconds."""
    is_same_boot: bool


class DemoOutcome(Record):
    """What the demonstration showed."""

    move: MigrationResult
    victim: str
    moments: tuple[Moment, ...]
    recoveries: tuple[Recovery, ...]
    all_back: bool
    ran_twice: tuple[str, ...]
    """A sentence for each time that a guest was seen executing in two places."""
    looks: int
    longest_pause: float
    cut_at: float

    @property
    def is_good(self) -> bool:
        """Tell whether all came back and none ran twice."""
        return self.all_back and not self.ran_twice and self.move.is_same_boot


class Demo:
    """One run on a lab that is up."""

    def __init__(
        self, host: Host, lab: Lab, print_message: Callable[[str], None], show_moment: Callable[[Moment, float], None]
    ) -> None:
        """``print_message`` gets the steps; ``show_moment`` each moment at once, and the time of the cut."""
        self._host = host
        self._lab = lab
        self._print_message = print_message
        self._show_moment = show_moment

    def run(self) -> DemoOutcome:
        """Run it to its end. Raises LabError when the lab does not do what was asked of it at all."""
        with FailoverObserver(self._host, self._lab) as observer:
            self._wait_ready(observer)
            move = self._migrate_guest(observer)
            victim = move.target
            lost = self._resources_on(victim)
            self._print_message(f"cutting the power of {victim}, which runs {', '.join(lost)}")
            cut_at = self._host.wall_clock()
            self._lab.power(victim, "off")
            moments = self._wait_recovered(observer, victim, lost, cut_at)
            # A last look when everything has calmed down, and proof that what came back stays.
            observer.read(SETTLE_S)
            everybody = (*(guest.name for guest in self._lab.plan.guests), FLOATING_IP)
            return DemoOutcome(
                move=move,
                victim=victim,
                moments=tuple(moments),
                recoveries=tuple(_summarize_recovery(observer, name, moments, cut_at) for name in lost),
                all_back=all(observer.is_answering(name, within=SETTLE_S) for name in everybody)
                and all(
                    any(m.subject == name and m.phase == PHASES[timeline.ANSWERS] for m in moments) for name in lost
                ),
                ran_twice=tuple(
                    f"{twice.copies[0].name} executed on {format_list(copy.node for copy in twice.copies)}"
                    for twice in observer.process_watch.double_runs
                ),
                looks=observer.process_watch.samples,
                longest_pause=observer.process_watch.longest_pause,
                cut_at=cut_at,
            )

    def _status(self) -> ClusterStatus | None:
        """Ask the first node that answers."""
        for node in self._lab.plan.nodes:
            if self._lab.leader(node.name) is not None:
                done = self._lab.run(node.name, *crm_mon.ARGV, timeout=20, ok=None)
                status = crm_mon.parse(done.out)
                if status is not None:
                    return status
        return None

    def _wait_ready(self, observer: FailoverObserver) -> None:
        self._print_message("waiting until all guests and the floating IP answer a client")
        deadline = self._host.now() + READY_TIMEOUT_S
        waiting = list(observer.answers)
        while waiting:
            if self._host.now() > deadline:
                raise LabError(
                    f"no answer from {', '.join(waiting)} within {READY_TIMEOUT_S:.0f} s",
                    "see " + advise("kvmha lab status"),
                )
            observer.read(0.5)
            waiting = [name for name in observer.answers if not observer.is_answering(name)]
        observer.read(SETTLE_S)

    def _find_node(self, name: str) -> str:
        status = self._status()
        resource = status.resource(name) if status else None
        if resource is None or len(resource.nodes) != 1:
            raise LabError(f"{name}: does not run on exactly one node", "see " + advise("kvmha lab status"))
        return resource.nodes[0]

    def _resources_on(self, node: str) -> tuple[str, ...]:
        """Return the guests and the address that run on a node."""
        status = self._status()
        names = (*(guest.name for guest in self._lab.plan.guests), FLOATING_IP)
        resources = (status.resource(name) for name in names) if status else ()
        return tuple(resource.name for resource in resources if resource is not None and node in resource.nodes)

    def _migrate_guest(self, observer: FailoverObserver) -> MigrationResult:
        source = self._find_node(GUEST)
        target = next(node.name for node in self._lab.plan.nodes if node.name != source)
        self._print_message(f"migrating {GUEST} live from {source} to {target}")
        boot = observer.boot_id(GUEST)
        since = self._host.wall_clock()
        self._lab.run(source, "crm_resource", "--move", "--resource", GUEST, "--node", target, timeout=30)
        try:
            self._wait_migrated(observer, target)
        finally:
            # The constraint that made it move must not keep it there.
            self._lab.run(target, "crm_resource", "--clear", "--resource", GUEST, timeout=30)
        until = self._host.wall_clock()
        observer.read(SETTLE_S)
        gap = timeline.longest_gap(observer.answers[GUEST], since, until)
        return MigrationResult(
            guest=GUEST,
            source=source,
            target=target,
            gap=gap or 0.0,
            is_same_boot=observer.boot_id(GUEST) == boot != "",
        )

    def _wait_migrated(self, observer: FailoverObserver, target: str) -> None:
        deadline = self._host.now() + MIGRATION_TIMEOUT_S
        while self._host.now() < deadline:
            observer.read(1.0)
            status = self._status()
            mine = [status.resource(name) for name in (GUEST, FLOATING_IP)] if status else [None]
            if all(resource and resource.nodes == (target,) and not resource.pending for resource in mine):
                return
        raise LabError(
            f"{GUEST}: not migrated to {target} within {MIGRATION_TIMEOUT_S:.0f} s", "see " + advise("kvmha lab status")
        )

    def _find_moments(
        self, observer: FailoverObserver, victim: str, lost: tuple[str, ...], cut_at: float
    ) -> list[Moment]:
        """Return the phases so far, in seconds since the epoch; ``lost`` are the guests and addresses of the victim."""
        observations = Observations(
            struck_at=cut_at,
            until=self._host.wall_clock(),
            node=victim,
            entries=tuple(observer.entries),
            processes=observer.execution_starts(),
            answers=observer.answers,
        )
        return [
            moment.replace(at=cut_at + moment.at, phase=PHASES[moment.phase])
            for moment in timeline.build_timeline(observations, lost)
            if moment.phase in PHASES
        ]

    def _wait_recovered(
        self, observer: FailoverObserver, victim: str, lost: tuple[str, ...], cut_at: float
    ) -> list[Moment]:
        """Show each moment as it comes, until all that was lost answers again or the time is up."""
        shown: set[tuple[str, str]] = set()
        deadline = self._host.now() + RECOVERY_TIMEOUT_S
        while True:
            observer.read(0.25)
            moments = self._find_moments(observer, victim, lost, cut_at)
            for moment in moments:
                if (moment.phase, moment.subject) not in shown:
                    shown.add((moment.phase, moment.subject))
                    self._show_moment(moment, cut_at)
            back = {moment.subject for moment in moments if moment.phase == PHASES[timeline.ANSWERS]}
            if back >= set(lost) or self._host.now() > deadline:
                return moments


def _summarize_recovery(observer: FailoverObserver, name: str, moments: list[Moment], cut_at: float) -> Recovery:
    own = {moment.phase: moment for moment in moments if moment.subject == name}

    def seconds(phase: str) -> float | None:
        return own[PHASES[phase]].at - cut_at if PHASES[phase] in own else None

    start = own.get(PHASES[timeline.START_ASKED])
    back = own.get(PHASES[timeline.ANSWERS])
    return Recovery(
        name=name,
        node=start.node if start is not None else "",
        start_asked=seconds(timeline.START_ASKED),
        qemu_running=seconds(timeline.PROCESS_UP),
        answers=seconds(timeline.ANSWERS),
        gap=timeline.longest_gap(observer.answers[name], cut_at, back.at) if back is not None else None,
    )
