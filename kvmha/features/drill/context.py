"""The context of a running drill: what its parts share, and how they wait while the cluster is observed."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import BROKEN, ERROR, LATE, DrillResult, DrillSpec, Prediction
from kvmha.cluster.downtime.drill_store import DrillStep
from kvmha.cluster.downtime.write_check import WriteService
from kvmha.features.drill import catalogue
from kvmha.features.drill.cluster_watch import ClusterNames, ClusterWatch
from kvmha.features.drill.evaluation import Baseline
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.tools.network.service_clients import Clients, ProbeTarget

TICK_S = 0.5


class DrillInputs(Record):
    """What is known before a drill runs: nodes, names, targets of clients, and the prediction."""

    nodes: tuple[str, ...]
    cluster: str
    known: ClusterNames
    uuids: dict[str, str]
    """By guest, as far as known."""
    targets: tuple[ProbeTarget, ...]
    """Whom clients ask."""
    expected: Prediction
    gates: tuple[tuple[str, bool, str], ...]
    elsewhere: str = ""
    """Where a guest is moved to."""
    disks: Mapping[str, str] = {}
    """By replicated disk, as DRBD calls it, the guest that stands on it."""
    writes: tuple[WriteService, ...] = ()
    """Whom writers write to, all the time, to find out whether anything that was acknowledged is lost."""


class DrillStopped(Exception):
    """The drill ends early, for a reason."""

    def __init__(self, result: DrillResult, message: str) -> None:
        super().__init__(message)
        self.result = result


class DrillContext:
    """The state of one drill, from its start to its end."""

    watcher: ClusterWatch
    clients: Clients
    baseline: Baseline

    def __init__(
        self,
        host: Host,
        access: NodeAccess,
        spec: DrillSpec,
        inputs: DrillInputs,
        print_message: Callable[[str], None],
    ) -> None:
        self.host = host
        self.access = access
        self.spec = spec
        self.drill = catalogue.find_drill(spec.drill)
        self.inputs = inputs
        self.id = drill_store.new_id(host, spec.drill)
        self.log: list[str] = []
        self.struck_at: float | None = None
        """On the runner's clock, as all times here."""
        self.back_at: float | None = None
        self.undone_at: float | None = None
        self.offsets: dict[str, float] = {}
        self.off_s: dict[str, float] = {}
        """By fence device, the seconds that it took to switch the target off."""
        self.breaches: list[Problem] = []
        self.command_pid = 0
        """The process of our own command that is under way; 0 for none."""
        self._print_message = print_message

    def record_step(self, state: DrillStep) -> None:
        """Record the drill's progress on disk. Raises OSError."""
        drill_store.record_step(self.host, self.id, state, self.spec, pid=os.getpid())

    def log_event(self, text: str) -> None:
        """Write the drill's beginning, or its end, to the journal."""
        drill_store.log_event(self.id, self.spec, text)

    def report(self, text: str) -> None:
        """Print a message, and keep it for the report."""
        at = self.host.wall_clock()
        since = f"{at - self.struck_at:7.2f} s  " if self.struck_at is not None else ""
        self.log.append(f"{since}{text}")
        self._print_message(f"{since}{text}")

    def tick(self) -> None:
        """Observe for TICK_S. Raises DrillStopped if an invariant breaks."""
        broken = self.watcher.tick(TICK_S)
        self.breaches += broken
        if broken:
            self.report(f"invariant broken: {broken[0].said}")
            raise DrillStopped(BROKEN, broken[0].said)

    def observe_for(self, seconds: float) -> None:
        """Observe for some seconds. Raises DrillStopped."""
        end = self.host.now() + seconds
        while self.host.now() < end:
            self.tick()

    def wait_until(self, failure: str, condition: Callable[[], bool]) -> None:
        """Observe until a condition holds. Raises DrillStopped with ``failure`` if it does not in time."""
        deadline = self.host.now() + self.spec.limit_s
        while not condition():
            if self.host.now() > deadline:
                raise DrillStopped(LATE, f"{failure} within {self.spec.limit_s:g} s")
            self.tick()

    def run_command(self, *argv: str) -> None:
        """Run a command of kvmha while observing. Raises DrillStopped if it fails, or does not end in time."""
        self.report(" ".join(argv))
        self.start_command(*argv)
        code, last = self.wait_for_command(*argv)
        if code != 0:
            raise DrillStopped(ERROR, f"{' '.join(argv)}: exited with {code}: {last}"[:300])

    def start_command(self, *argv: str) -> None:
        """Start a command of kvmha; reverting the drill ends it."""
        self.command_pid = self.host.start(
            *argv, log=drill_store.file_path(self.id, "log"), env={drill_store.ENVIRONMENT_MARK: self.id}
        )

    def wait_for_command(self, *argv: str) -> tuple[int, str]:
        """Observe until the command has ended; return its exit code and its last line. Raises DrillStopped."""
        deadline = self.host.now() + self.spec.limit_s
        while (code := self.host.wait(self.command_pid, timeout=0.01)) is None:
            if self.host.now() > deadline:
                raise DrillStopped(LATE, f"{' '.join(argv)}: still running after {self.spec.limit_s:g} s")
            self.tick()
        self.command_pid = 0
        output = self.host.read(drill_store.file_path(self.id, "log")) if code != 0 else ""
        lines = [line.strip() for line in output.splitlines() if line.strip()]
        return code, lines[-1] if lines else ""
