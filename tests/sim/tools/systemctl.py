"""The commands that talk to systemd, with the words and exit codes of version 252."""

from __future__ import annotations

import fnmatch
import shlex
import signal
import sys

from kvmha.tools.systemd import busctl, timedatectl
from kvmha.tools.systemd import systemctl as calls
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import units
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.sh import parse_options
from tests.sim.tools.systemd import DAEMONS, DEFAULT_TIMEOUT, Systemd
from tests.sim.tools.units import Unit, complete_name

OPTIONS = "quiet no-block no-wall no-legend now runtime value property= signal= kill-who= state="


@program("systemctl")
def systemctl(process):
    options, (verb, *names) = parse_options(process, OPTIONS)
    run = getattr(Systemctl(process, options), verb.replace("-", "_"), None)
    if run is None:
        raise NotPlayed(" ".join(process.argv))
    return run(*(name if "*" in name else complete_name(name) for name in names))


class Systemctl:
    """One call; a method for each verb."""

    def __init__(self, process, options):
        self.process = process
        self.options = options
        self.manager = process.node.part(Systemd)

    def _print(self, text):
        if "quiet" not in self.options:
            print(text)

    def _require(self, name, verb):
        unit = self.manager.find(name)
        if unit is None:
            is_start = verb.endswith("start")
            raise Exit(
                1 if verb in ("kill", "reset failed state of unit") else 5,
                f"Failed to {verb} {name}: Unit {name} not {'found' if is_start else 'loaded'}.",
            )
        return unit

    def _wait(self, jobs):
        if "no-block" not in self.options:
            self.process.world.wait_until(lambda: all(job.error is not None for job in jobs))
            if errors := [job.error for job in jobs if job.error]:
                raise Exit(1, "\n".join(errors))

    def _for_each(self, names, begin):
        """Begin a job for each unit, also after one that is refused, and wait for them."""
        jobs = []
        code = 0
        for name in names:
            try:
                jobs.append(begin(name))
            except Exit as refusal:
                print(refusal.message, file=sys.stderr)
                code = code or refusal.code
        self._wait(jobs)
        return code

    def _start(self, name, verb="start"):
        unit = self._require(name, verb)
        if masked := [each for each in (name, *unit.get_all("Requires")) if each in self.manager.masked]:
            raise Exit(1, f"Failed to {verb} {name}: Unit {masked[0]} is masked.")
        if self.manager.ending:
            raise Exit(4, f"Failed to {verb} {name}: Transaction for {name}/start is destructive.")
        return self.manager.start(name)

    def start(self, *names):
        return self._for_each(names, self._start)

    def stop(self, *patterns):
        loaded = [unit.name for unit in self.manager.list_loaded()]
        names = [name for each in patterns for name in (fnmatch.filter(loaded, each) if "*" in each else [each])]
        return self._for_each(names, lambda name: self.manager.stop(self._require(name, "stop").name))

    def restart(self, name):
        unit = self._require(name, "restart")
        self._wait([self.manager.stop(name)])
        self.manager.units[name] = unit
        return self.start(name)

    def try_restart(self, *names):
        for name in names:
            if self._require(name, "try-restart").is_on:
                self.restart(name)

    def kill(self, name):
        unit = self._require(name, "kill")
        number = signal.Signals["SIG" + self.options["signal"].removeprefix("SIG")]
        if (name, number) == ("corosync.service", signal.SIGKILL):
            self.process.node.part(DAEMONS[name]).stop()
        elif name in DAEMONS:
            if (name, number) != ("pacemaker.service", signal.SIGKILL) or "kill-who" in self.options:
                raise NotPlayed(" ".join(self.process.argv))
            self.manager.kill_pacemaker()
        for process in self.manager.list_processes(unit, only_main="kill-who" in self.options):
            process.send_signal(number)

    def reset_failed(self, name):
        unit = self._require(name, "reset failed state of unit")
        if unit.state == "failed":
            self.manager.set_state(unit, "inactive")

    def is_active(self, *names):
        states = [getattr(self.manager.find(name), "state", "inactive") for name in names]
        self._print("\n".join(states))
        return 0 if "active" in states else 3

    def is_system_running(self):
        self._print(self.manager.system_state)
        return int(self.manager.system_state != "running")

    def poweroff(self):
        self.manager.shut_down("poweroff")

    def reboot(self):
        self.manager.shut_down("reboot")

    # -------------------------------------------------------------- unit files

    def _read_file_state(self, unit):
        if unit.name in self.manager.masked or unit.get("CollectMode"):
            return "transient" if unit.get("CollectMode") else "masked-runtime"
        if unit.name in self.manager.enabled:
            return "enabled"
        return "disabled" if unit.get("WantedBy") or unit.get("RequiredBy") else "static"

    def is_enabled(self, name):
        unit = self.manager.find(name)
        if unit is None:
            raise Exit(1, f"Failed to get unit file state for {name}: No such file or directory")
        self._print(state := self._read_file_state(unit))
        return int(state not in ("enabled", "static"))

    def _change(self, chosen, names, *, is_added):
        chosen[:] = [name for name in chosen if name not in names] + list(names) * is_added
        for name in (name for name in names if chosen is self.manager.enabled and name.endswith(".timer")):
            link = f"/etc/systemd/system/timers.target.wants/{name}"
            if is_added:
                self.process.node.files.put(link, b"")
            elif self.process.node.files.find(link):
                self.process.node.files.remove(link)
        self.process.world.changed()

    def enable(self, *names):
        if missing := [name for name in names if not self.manager.find(name)]:
            raise Exit(1, f"Failed to enable unit: Unit file {missing[0]} does not exist.")
        self._change(self.manager.enabled, names, is_added=True)
        return self.start(*names) if "now" in self.options else 0

    def add_wants(self, target, name):
        if target not in self._require(name, "start").get_all("WantedBy"):
            raise NotPlayed(" ".join(self.process.argv))
        return self.enable(name)

    def disable(self, *names):
        self._change(self.manager.enabled, names, is_added=False)
        return self.stop(*names) if "now" in self.options else 0

    def mask(self, *names, is_added=True):
        if "runtime" not in self.options:
            raise NotPlayed(" ".join(self.process.argv))
        self._change(self.manager.masked, names, is_added=is_added)

    def unmask(self, *names):
        self.mask(*names, is_added=False)

    def daemon_reload(self):
        """Do nothing: a unit's file is read when it is first needed."""

    def cat(self, name):
        if not self.manager.find(name):
            raise Exit(1, f"No files found for {name}.")

    def list_unit_files(self, pattern):
        if self.options.get("state") != "enabled" or "no-legend" not in self.options:
            raise NotPlayed(" ".join(self.process.argv))
        return "".join(f"{name} enabled enabled\n" for name in sorted(fnmatch.filter(self.manager.enabled, pattern)))

    def show(self, *names):
        wanted = self.options["property"].split(",")
        blocks = [{key: self._read_property(name, key) for key in wanted} for name in names or [""]]
        form = "{1}\n" if "value" in self.options else "{0}={1}\n"
        return "\n".join("".join(form.format(*pair) for pair in block.items()) for block in blocks)

    def _read_property(self, name, key):
        if key == "UserspaceTimestampMonotonic":
            return 2_000_000 + self.process.node.boots
        if (name, key) == ("pacemaker.service", "ActiveEnterTimestampMonotonic"):
            daemons = self.process.node.part(Pacemaker)
            if not daemons.is_running:
                return 0
            # Zero stands for never, and here the daemons may start at the very moment of the boot.
            return 1 + round((daemons.process.started_at - daemons.node.booted_at) * 1e6)
        found = self.manager.find(name)
        unit = found or Unit(name, {})
        if key in units.LISTS:
            return " ".join(unit.get_all(key))
        if key == "RequiredBy":
            return " ".join(other.name for other in self.manager.list_loaded() if name in other.get_all("Requires"))
        if key in ("TimeoutStartUSec", "TimeoutStopUSec"):
            return _format_span(units.parse_span(unit.get(key.replace("USec", "Sec"), DEFAULT_TIMEOUT)))
        values = {
            "Id": name, "ActiveState": unit.state, "UnitFileState": self._read_file_state(unit) if found else "",
            "LoadState": "masked" if name in self.manager.masked else "loaded" if found else "not-found",
        }  # fmt: skip
        if key not in values:
            raise NotPlayed(f"systemctl show --property={key}")
        return values[key]


def _format_span(seconds):
    if seconds is None:
        return "infinity"
    parts = zip((seconds // 3600, seconds % 3600 // 60, seconds % 60), ("h", "min", "s"))
    return " ".join(f"{count:g}{name}" for count, name in parts if count)


@program("systemd-run")
def systemd_run(process):
    manager = process.node.part(Systemd)
    words = list(process.argv[1:])
    name = f"run-r{process.pid}"
    lines = ["CollectMode=inactive"]
    delay = ""
    while words[0].startswith("-"):
        option, _, value = words.pop(0).partition("=")
        if option == "--unit":
            name = (value or words.pop(0)).removesuffix(".service")
        elif option in ("--property", "--collect"):
            lines.append(value or "CollectMode=inactive-or-failed")
        elif option == "--on-active":
            delay = value
        elif option not in ("--quiet", "--no-block", "--description", "--timer-property"):
            raise NotPlayed(f"systemd-run {option}")
    made = [Unit(f"{name}.service", units.parse_settings([*lines, f"ExecStart={shlex.join(words)}"]))]
    made += [Unit(f"{name}.timer", units.parse_settings(["CollectMode=inactive", f"OnActiveSec={delay}"]))] * bool(
        delay
    )
    failure = f"Failed to start transient {'timer' if delay else 'service'} unit"
    if taken := [unit.name for unit in reversed(made) if manager.find(unit.name)]:
        raise Exit(1, f"{failure}: Unit {taken[0]} was already loaded or has a fragment file.")
    if manager.ending:
        raise Exit(1, f"{failure}: Transaction for {made[-1].name}/start is destructive.")
    # What the service does counts as done by the command that has asked for it.
    made[0].origin = process.origin
    manager.units.update({unit.name: unit for unit in made})
    job = manager.start(made[-1].name)
    if "--no-block" not in process.argv:
        process.world.wait_until(lambda: job.error is not None)


ANSWERS = {
    calls.BOOT_TIME: "Startup finished in 4.000s (kernel) + 16.000s (userspace) = 20.000s\n",
    timedatectl.ARGV: "yes\n",
    busctl.property_argv(*busctl.LOGIND, "HandlePowerKey"): 's "ignore"\n',
}


@program("systemd-analyze", "timedatectl", "busctl")
def answer(process):
    if process.argv not in ANSWERS:
        raise NotPlayed(" ".join(process.argv))
    return ANSWERS[process.argv]
