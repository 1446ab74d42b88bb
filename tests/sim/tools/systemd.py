"""systemd: it starts and stops a node's units in their order, and takes the node down.

Each job is a short process, so that a node at rest has none.
"""

from __future__ import annotations

import functools
import shlex
import signal

from kvmha.tools.corosync import corosync_conf
from tests.sim.descriptors import PipeEnd, input_of
from tests.sim.programs import installed
from tests.sim.tools import timers, units
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.journal import JournalStream, write_entry
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.quorum_device import QuorumDevice
from tests.sim.tools.sbd import Sbd
from tests.sim.tools.units import Unit, parse_span

START = "start"
STOP = "stop"

DAEMONS = {
    "corosync.service": Corosync,
    "pacemaker.service": Pacemaker,
    "corosync-qdevice.service": QuorumDevice,
    "sbd.service": Sbd,
}
"""The parts of a node that are the daemons of units."""

CLEAN_SIGNALS = (-signal.SIGHUP, -signal.SIGINT, -signal.SIGTERM, -signal.SIGPIPE)

DEFAULT_TIMEOUT = "90"

FAILED = "Job for {} failed because the control process exited with error code."

WAIT_FOR_QUORUM = {"kvmha-after-fencing.service", "kvmha-cold-start.service", "kvmha-shutdown-boot.service"}

INCIDENTS = "kvmha-incidents.service"

IMAGES = "kvmha-images.service"
"""It tries every five minutes, for as long as no node with a copy is there."""

SWITCH_ON_S = 30.0

HALT_S = 2.0
"""Seconds from the end of the last unit until the power goes."""


class Job:
    def __init__(self, kind):
        # Why it has failed, empty if it has not; None while it is under way.
        self.kind = kind
        self.error = None


@installed
class Systemd:
    """The manager of one node."""

    def __init__(self, node):
        self.node = node
        self.world = node.world
        self.enabled = list(units.read_installed()[1])
        self.stamps = {}
        """When each timer has fired last, for Persistent=."""
        node.files.on_change = self._path_changed
        self.power_off()

    def power_off(self):
        self.units = {}
        self.masked = []
        self.ending = ""
        self.triggers = {}

    def check_paths(self):
        """Have the path units look for files that exist already."""
        for trigger in self.triggers.values():
            for path in trigger.unit.get_all("PathExists"):
                trigger.path_changed(path)

    def _path_changed(self, path):
        for trigger in self.triggers.values():
            trigger.path_changed(path)

    def boot(self):
        self.node.files.make_folders("/run/systemd/system")
        self.start("multi-user.target")

    def is_busy(self):
        return self.ending or any(
            unit.transient and unit.is_on and unit.get("OnActiveSec") for unit in self.units.values()
        )

    def __repr__(self):
        return f"<systemd of {self.node.name}: {[unit for unit in self.units.values() if unit.transient]}>"

    @property
    def system_state(self):
        if self.ending or self.find("multi-user.target").job:
            return "stopping" if self.ending else "starting"
        return "degraded" if any(unit.state == "failed" for unit in self.units.values()) else "running"

    def find(self, name):
        """Return a unit in its present state; None if there is none of that name."""
        name = units.complete_name(name)
        if name not in self.units and name in units.read_installed()[0]:
            self.units[name] = Unit(name)
        elif name not in self.units and (file := self.node.files.find(f"/etc/systemd/system/{name}")):
            self.units[name] = Unit(name, units.parse_settings(file.content.decode().splitlines()))
        unit = self.units.get(name)
        if name in DAEMONS and not unit.job:
            # A daemon may end by itself, and a test may start it directly.
            is_running = self.node.part(DAEMONS[name]).is_running
            unit.state = "active" if is_running else "failed" if unit.is_on else unit.state
        return unit

    def list_loaded(self):
        return [self.find(name) for name in list(self.units)]

    def set_state(self, unit, state):
        unit.state = state
        if not unit.is_on and unit.get("CollectMode") in ("inactive-or-failed", state) and not unit.job:
            self._collect(unit)
        if not unit.is_background:
            self.world.changed()

    def _collect(self, unit):
        """Unload a transient service and its timer once both are off."""
        stem = unit.name.rpartition(".")[0]
        both = [self.units[name] for name in (f"{stem}.service", f"{stem}.timer") if name in self.units]
        if not any(each.is_on for each in both):
            for each in both:
                del self.units[each.name]

    # -------------------------------------------------------------------- jobs

    def start(self, name, *, is_background=False):
        """Have a unit started with all that it needs and wants, and return the job."""
        unit = self.find(name)
        if unit.job and unit.job.kind == START:
            return unit.job
        unit.is_background = is_background
        job = self._add_job(unit, START)
        wanted = self._list_wanted(unit)
        needed = [self.start(other) for other in unit.get_all("Requires")]
        for other in filter(None, map(self.find, self.enabled)):
            if unit.name in other.get("RequiredBy").split():
                required = self.start(other.name)
                needed += [required] if unit.is_after(other) else []
        wanted = [other for other in wanted if self.find(other) and other not in self.masked]
        jobs = [self.start(other, is_background=is_background) for other in wanted]
        # A target is reached when all that it wants is there.
        self._run_job(unit, job, self._start, needed, jobs if name.endswith(".target") else [])
        return job

    def stop(self, name):
        """Have a unit stopped with all that needs it, and return the job."""
        unit = self.find(name)
        if unit.job and unit.job.kind == STOP:
            return unit.job
        job = self._add_job(unit, STOP)
        for other in self.list_loaded():
            if unit.name in (*other.get_all("Requires"), *other.get_all("PartOf")) and (other.is_on or other.job):
                self.stop(other.name)
        self._run_job(unit, job, self._stop)
        return job

    def _list_wanted(self, unit):
        enabled = (
            name for name in self.enabled if self.find(name) and unit.name in self.find(name).get_all("WantedBy")
        )
        return [*unit.get_all("Wants"), *enabled]

    def _add_job(self, unit, kind):
        if unit.job:
            unit.job.error = f"Job for {unit.name} canceled."
        unit.job = Job(kind)
        return unit.job

    def _run_job(self, unit, job, work, *arguments):
        def run(_process):
            self.world.wait_until(lambda: job.error is not None or self._has_turn(unit))
            error = job.error or work(unit, job, *arguments)
            if job.error is None:
                unit.job = None
                job.error = error or ""
                self.set_state(unit, unit.state)

        self._spawn(unit, ("systemd", job.kind, unit.name), play=run)

    def _spawn(self, unit, argv, **how):
        process = self.node.spawn(argv, **how)
        process.is_background = unit.is_background
        process.is_patient = functools.partial(self._is_patient, unit)
        return process

    def _is_patient(self, unit):
        if unit.name == INCIDENTS:
            # It waits for the end of a fencing, however late that is.
            return True
        if unit.name == "kvmha-lost-drill.service" and not self.node.part(Corosync).is_quorate:
            # It is started again and again, until its node has the majority.
            return True
        partition = self.node.part(Pacemaker).partition
        if unit.name == "kvmha-after-fencing.service" and partition and partition.controller.failed_fencings:
            return True
        is_between_tries = unit.name == IMAGES and unit.state == "activating" and not unit.job
        return is_between_tries or self._is_waiting_for_quorum()

    def _is_waiting_for_quorum(self):
        """Tell whether all that runs here waits for other nodes, and has had the time to switch them on."""
        if self.node.part(Corosync).is_quorate or self.ending or self.world.clock < self.node.booted_at + SWITCH_ON_S:
            return False
        running = {unit.name for unit in self.units.values() if unit.main} - {INCIDENTS}
        return bool(running) and running <= WAIT_FOR_QUORUM

    def _has_turn(self, unit):
        """Tell whether no job has to come first: starts go in order, stops the other way round, and before starts."""
        return not any(
            (unit.is_after(other) and unit.job.kind == START) or (other.is_after(unit) and other.job.kind == STOP)
            for other in self.units.values()
            if other.job and other is not unit
        )

    def _start(self, unit, job, needed, awaited):
        self.world.wait_until(lambda: all(other.error is not None for other in (*needed, *awaited)))
        # A stop that this job has replaced goes on.
        self.world.wait_until(lambda: unit.state != "deactivating")
        if job.error or unit.state == "active":
            return ""
        if any(other.error for other in needed) or not all(self.find(name).is_on for name in unit.get_all("Requisite")):
            return f"A dependency job for {unit.name} failed. See 'journalctl -xe' for details."
        if not self._are_conditions_met(unit):
            return ""
        if unit.name == "corosync.service" and not self.node.files.find(corosync_conf.PATH):
            self.set_state(unit, "failed")
            return FAILED.format(unit.name)
        if unit.name in DAEMONS:
            daemon = self.node.part(DAEMONS[unit.name])
            daemon.start()
            if not daemon.is_running:
                self.set_state(unit, "failed")
                return FAILED.format(unit.name)
        elif unit.get("OnActiveSec"):
            self.world.after(parse_span(unit.get("OnActiveSec")), self._elapse, unit)
        elif unit.name.endswith(".timer"):
            self.triggers[unit.name] = timers.Timer(self, unit)
        elif unit.name.endswith(".path"):
            self.triggers[unit.name] = timers.PathWatch(self, unit)
            self.check_paths()
        elif unit.get("ExecStart"):
            return self._start_service(unit, job)
        return self.set_state(unit, "active")

    def _stop(self, unit, _job):
        self.triggers.pop(unit.name, None)
        if unit.is_on:
            self.set_state(unit, "deactivating")
            if unit.name in DAEMONS:
                self._stop_daemon(unit)
            elif unit.get("ExecStart"):
                self._end_processes(unit)
                self.world.wait_until(lambda: unit.main is None)
            if unit.state == "deactivating":
                self.set_state(unit, "inactive")

    def _stop_daemon(self, unit):
        daemon = self.node.part(DAEMONS[unit.name])
        for line in unit.get_all("ExecStop") if daemon.is_running else ():
            self._execute(unit, line, self._read_timeout(unit, "Stop"), env={"MAINPID": str(daemon.process.pid)})
        if daemon.is_running:
            (daemon.request_stop if isinstance(daemon, Pacemaker) else daemon.stop)()
        if not self.world.wait_until(lambda: not daemon.is_running, self._read_timeout(unit, "Stop")):
            self.set_state(unit, "failed")

    def kill_pacemaker(self):
        """End all its daemons at once, so that the others find this node lost."""
        daemon = self.node.part(Pacemaker)
        if daemon.is_running:
            daemon.power_off()
            daemon.process.end()
            for member in daemon.partition.members:
                member.membership_changed()

    def _elapse(self, timer):
        if self.units.get(timer.name) is timer and timer.is_on:
            self.start(timer.name.replace(".timer", ".service"))
            del self.units[timer.name]

    def _are_conditions_met(self, unit):
        files = self.node.files
        tests = {"PathExists": files.find, "DirectoryNotEmpty": lambda path: files.find(path) and files.names(path)}
        results = [
            (value.startswith("|"), bool(test(value.lstrip("|!"))) != value.lstrip("|").startswith("!"))
            for name, test in tests.items()
            for value in unit.get_all(f"Condition{name}")
        ]
        triggers = [is_met for is_trigger, is_met in results if is_trigger]
        return all(is_met for is_trigger, is_met in results if not is_trigger) and any(triggers or [True])

    # ---------------------------------------------------------------- services

    def _read_timeout(self, unit, phase):
        return parse_span(unit.get(f"Timeout{phase}Sec", DEFAULT_TIMEOUT))

    def _start_service(self, unit, job):
        self.set_state(unit, "activating")
        if unit.main is None:
            unit.main = self._spawn(unit, ("systemd", "watch", unit.name), play=lambda _process: self._supervise(unit))
        self.world.wait_until(lambda: unit.state != "activating" or job.error)
        return FAILED.format(unit.name) if unit.state == "failed" else ""

    def _supervise(self, unit):
        """Run a service's commands, and again for as long as it is to be restarted."""
        while True:
            code = self._run_commands(unit)
            is_stopped = unit.state == "deactivating"
            unit.state = "deactivating"
            self._end_processes(unit, has_main=False)
            for line in unit.get_all("ExecStopPost"):
                self._execute(unit, line, self._read_timeout(unit, "Stop"))
            is_clean = code in (None, 0, *CLEAN_SIGNALS, *map(int, unit.get("SuccessExitStatus").split()))
            restarts = {
                "always": code is not None,
                "on-failure": not is_clean,
                "on-abnormal": not is_clean and code < 0,
            }
            if not is_clean:
                write_entry(self.node, "systemd", f"{unit.name}: Failed with status {code}.", UNIT=unit.name)
            if is_stopped or (unit.job and unit.job.kind == STOP) or not restarts.get(unit.get("Restart")):
                break
            self.set_state(unit, "activating")
            if self.world.wait_until(lambda: unit.state != "activating", parse_span(unit.get("RestartSec", "0.1"))):
                is_clean = True
                break
        unit.main = None
        remains = code == 0 and not is_stopped and unit.get("RemainAfterExit") == "yes"
        self.set_state(unit, "active" if remains else "inactive" if is_clean else "failed")

    def _run_commands(self, unit):
        """Return the exit code of the service; None if its condition skips it."""
        is_oneshot = unit.get("Type") == "oneshot"
        unit.was_skipped = any(self._execute(unit, line, None) for line in unit.get_all("ExecCondition"))
        if unit.was_skipped:
            return None
        for line in unit.get_all("ExecStartPre"):
            if code := self._execute(unit, line, None):
                return code
        if unit.state == "deactivating":
            return None
        if not is_oneshot:
            self.set_state(unit, "active")
        limit = parse_span(unit.get("TimeoutStartSec" if is_oneshot else "RuntimeMaxSec", "infinity"))
        return self._execute(unit, unit.split_start()[1], limit)

    def _execute(self, unit, line, limit, **how):
        """Run a command of a service, and return its exit code."""
        argv = shlex.split(line.removeprefix("-"))
        output = JournalStream(self.node, unit.name, argv[0].rpartition("/")[2])
        printed = PipeEnd(self.world) if unit.get("StandardOutput") == "null" else output
        process = self._spawn(unit, argv, streams=(input_of(self.world, ""), printed, output), **how)
        process.unit = unit
        process.origin = unit.origin or process
        if not self.world.wait_until(lambda: not process.is_alive, limit):
            self._end_processes(unit)
            return -signal.SIGKILL
        return 0 if line.startswith("-") else process.rc

    def list_processes(self, unit, *, only_main=False):
        def is_member(process):
            while not only_main and process.parent and process.parent.node is self.node:
                process = process.parent
            return getattr(process, "unit", None) is unit

        return list(filter(is_member, self.node.processes.values()))

    def _end_processes(self, unit, *, has_main=True):
        """Send SIGTERM, and after the time for a stop SIGKILL (systemd.kill(5))."""
        mode = unit.get("KillMode", "control-group")
        told = self.list_processes(unit, only_main=mode != "control-group")
        for process in told:
            if process.is_alive:
                process.send_signal(signal.SIGTERM)
        self.world.wait_until(lambda: not any(each.is_alive for each in told), self._read_timeout(unit, "Stop"))
        for process in told if mode == "process" or has_main else self.list_processes(unit):
            process.end()

    # ---------------------------------------------------------------- the node

    def shut_down(self, ending):
        """Stop all units, then ``poweroff`` or ``reboot``."""

        def run(_process):
            # Whoever has asked for it gets the answer.
            self.world.sleep(0.1)
            jobs = [self.stop(unit.name) for unit in self.list_loaded() if unit.is_on or unit.job]
            self.world.wait_until(lambda: all(job.error is not None for job in jobs))
            self.world.after(HALT_S, self._halt, self.node.boots)

        if not self.ending:
            self.ending = ending
            self.world.note(f"{self.node.name}: {ending}")
            self.node.spawn(("systemd", ending), play=run)

    def _halt(self, boot):
        ending = self.ending
        if ending and boot == self.node.boots:
            self.node.power_off()
            if ending == "reboot":
                self.node.power_on()
