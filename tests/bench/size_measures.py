"""What ./dev bench size measures on a pair: power cuts, a drain, the status, and an idle time. All is seen on n1."""

from __future__ import annotations

import json

from kvmha.lab.plan import LabError
from kvmha.record import Record
from kvmha.tools.systemd import cluster_log
from tests.bench import commands
from tests.bench.size_pairs import LIMIT_S, SURVIVOR, VICTIM
from tests.bench.speed import median

STATUS_RUNS = 5

CALM_S = 90
"""After that long, the timers have done what a change leaves to them."""

# A process that has ended counts with the one that has waited for it (proc(5)). The guests' own time is left out.
READ_COUNTERS = """\
import glob, os
ticks = 0
for path in glob.glob("/proc/[0-9]*/stat"):
    try:
        name, _, rest = open(path).read().rpartition(")")
    except OSError:
        continue
    if "qemu-system" not in name:
        ticks += sum(map(int, rest.split()[11:15]))
with open("/var/log/pacemaker/pacemaker.log", "rb") as log:
    writes = sum(b"Diff: +++" in line for line in log)
print(ticks / os.sysconf("SC_CLK_TCK"), os.getpid(), writes)
"""


class Use(Record):
    """What a node has done in some time."""

    seconds: float
    processor_s: float
    tasks: int
    """Processes and threads that were started."""
    writes: int
    """To the CIB."""


class Cut(Record):
    """One failover; the seconds count from the confirmed fencing."""

    first_s: float
    important_s: float
    last_s: float
    errors: tuple[float, ...]
    """For each guest in the order of their starts, its predicted outage against the real one, less 1."""
    use: Use

    def describe(self) -> str:
        times = f"first {self.first_s:.1f}, most important {self.important_s:.1f}, last {self.last_s:.1f}"
        errors = " ".join(f"{error:+.0%}" for error in self.errors)
        return f"seconds after the fencing: {times}" + (f"; errors of the predictions: {errors}" if errors else "")


class Measured(Record):
    """All that was measured under one kind of agent."""

    cuts: tuple[Cut, ...]
    drain: Use
    status_s: float
    idle: Use

    @property
    def last_s(self) -> float:
        return median([cut.last_s for cut in self.cuts])

    @property
    def idle_percent(self) -> float:
        return 100 * self.idle.processor_s / self.idle.seconds


class Measurer:
    """Measures a pair of size_pairs. Methods raise LabError, CommandError."""

    def __init__(self, pair, say, *, is_ours: bool) -> None:
        self._pair = pair
        self._lab = pair.lab
        self._host = pair.lab.host
        self._say = say
        self._is_ours = is_ours

    def measure(self, runs: int, idle_s: int) -> Measured:
        cuts = []
        for run in range(runs):
            self._pair.spread(one_by_one=bool(run % 2))
            cuts.append(self._cut())
            self._say(f"a power cut: {cuts[-1].describe()}")
        self._pair.spread()
        drain = self._count(self._drain)
        self._say(f"a drain: {drain.seconds:.1f} s; then all guests idle on {SURVIVOR}")
        status_s = self._time_status()
        self._host.sleep(CALM_S)
        idle = self._count(lambda: self._host.sleep(idle_s))
        self._run(*(("kvmha", "undrain", VICTIM) if self._is_ours else ("pcs", "node", "unstandby", VICTIM)))
        return Measured(cuts=tuple(cuts), drain=drain, status_s=status_s, idle=idle)

    def _run(self, *argv: str, ok=(0,)) -> str:
        return self._lab.run(SURVIVOR, *argv, timeout=LIMIT_S, ok=ok).out

    def _count(self, work) -> Use:
        def read():
            return [float(word) for word in self._run("python3", "-IS", "-c", READ_COUNTERS).split()]

        before = read()
        begun = self._host.now()
        work()
        seconds = self._host.now() - begun
        processor_s, tasks, writes = (last - first for first, last in zip(before, read()))
        return Use(seconds=seconds, processor_s=processor_s, tasks=int(tasks), writes=int(writes))

    def _cut(self) -> Cut:
        moving = self._pair.list_guests(VICTIM)
        predicted = self._predict() if self._is_ours else {}
        at = self._host.wall_clock()

        def fail_over():
            self._lab.power(VICTIM, "dead")
            self._pair.wait_for_all(SURVIVOR)

        use = self._count(fail_over)
        events = [
            each for each in map(cluster_log.parse_event, self._run(*cluster_log.since_argv(at)).splitlines()) if each
        ]
        fenced = next(each.at for each in events if each.kind == cluster_log.FENCING_CONFIRMED)
        started = {
            each.subject: each.at for each in events if each.kind == cluster_log.STARTED and each.subject in moving
        }
        if len(started) != len(moving):
            raise LabError(f"the journal has the starts of {len(started)} guests, and {len(moving)} have moved")
        self._pair.bring_back()
        return Cut(
            first_s=min(started.values()) - fenced,
            important_s=started[self._pair.important] - fenced,
            last_s=max(started.values()) - fenced,
            errors=tuple(predicted[name] / (time - at) - 1 for name, time in started.items() if predicted),
            use=use,
        )

    def _predict(self) -> dict[str, float]:
        guests = json.loads(self._run("kvmha", "status", "--json", ok=(0, 1)))["guests"]
        unprotected = [
            f"{each['name']}: {each['said']}" for each in guests if each["nodes"] and each["usual_s"] is None
        ]
        if unprotected:
            raise LabError(f"no prediction for {unprotected[0]}")
        return {each["name"]: each["usual_s"] for each in guests}

    def _drain(self) -> None:
        self._run(*(("kvmha", "drain", VICTIM) if self._is_ours else ("pcs", "node", "standby", VICTIM)))
        self._pair.wait_for_all(SURVIVOR)

    def _time_status(self) -> float:
        command = commands.STATUS if self._is_ours else "pcs status"
        runs = json.loads(self._run("python3", "-c", commands.MEASURE, *[command] * STATUS_RUNS))
        return median([own + tools for _seconds, own, tools in runs])
