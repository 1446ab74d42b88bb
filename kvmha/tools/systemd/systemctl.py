"""systemctl: what systemd knows of units, and of the last boot; and units that are started, stopped and enabled."""

from __future__ import annotations

from kvmha.policy.hosts.system_facts import SystemdUnit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROPERTIES = ("Id", "LoadState", "ActiveState", "UnitFileState", "After", "TimeoutStartUSec", "TimeoutStopUSec")

NO_SUCH_UNIT = 5
"""The exit code of a start (EXIT_NOTINSTALLED)."""

# systemd.time(7), as `systemctl show` writes spans.
_SECONDS = {
    "us": 1e-6,
    "ms": 1e-3,
    "s": 1.0,
    "min": 60.0,
    "h": 3600.0,
    "d": 86400.0,
    "w": 604800.0,
    "month": 2629800.0,
    "y": 31557600.0,
}


def show_argv(*units: str) -> tuple[str, ...]:
    """Return the command that prints properties of units, one block for each, in the order asked."""
    return ("systemctl", "show", f"--property={','.join(PROPERTIES)}", *units)


def parse_show(text: str) -> tuple[SystemdUnit, ...]:
    """Return the units of an output; one that is not installed is there, and says so."""
    units = []
    for block in text.strip().split("\n\n"):
        values = dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        if not values.get("Id"):
            continue
        is_installed = values.get("LoadState") == "loaded"
        units.append(
            SystemdUnit(
                name=values["Id"],
                is_installed=is_installed,
                is_active=values.get("ActiveState") == "active",
                is_enabled=values.get("UnitFileState") in ("enabled", "enabled-runtime"),
                after=tuple(values.get("After", "").split()),
                start_timeout_s=parse_seconds(values.get("TimeoutStartUSec", "")),
                stop_timeout_s=parse_seconds(values.get("TimeoutStopUSec", "")),
            )
        )
    return tuple(units)


def parse_seconds(text: str) -> float | None:
    """Return a span such as ``1min 30s`` in seconds; None for infinity, and if it cannot be parsed."""
    total = 0.0
    for part in text.split():
        digits = part.rstrip("abcdefghijklmnopqrstuvwxyz")
        factor = _SECONDS.get(part[len(digits) :])
        if not digits.replace(".", "", 1).isdigit() or factor is None:
            return None
        total += float(digits) * factor
    return total if text.strip() else None


def query_units(host: Host, *units: str, timeout: float) -> tuple[SystemdUnit, ...]:
    """Return what systemd knows of units. Raises CommandError."""
    return parse_show(host.run(*show_argv(*units), timeout=timeout).out)


def is_running(host: Host) -> bool:
    """Tell whether systemd runs this machine (sd_booted(3))."""
    return host.exists("/run/systemd/system")


def reload(host: Host, timeout: float) -> None:
    """Have systemd read its units again. Raises CommandError."""
    host.run("systemctl", "daemon-reload", timeout=timeout)


def start(host: Host, *units: str, timeout: float) -> None:
    """Start units. Raises CommandError."""
    host.run("systemctl", "start", *units, timeout=timeout)


def queue_start(host: Host, *units: str, timeout: float) -> None:
    """Have units started, and do not wait for them. Raises CommandError."""
    host.run("systemctl", "start", "--no-block", *units, timeout=timeout)


def list_missing_mounts(host: Host, *, timeout: float) -> tuple[str, ...]:
    """Return the units of network file systems that a boot mounts, and that are not mounted. Raises CommandError."""
    argv = ("systemctl", "show", "--property=Requires,Wants", "--value", "remote-fs.target")
    # A name with a backslash is printed in quotes, with that doubled.
    names = (name.strip('"').replace("\\\\", "\\") for name in host.run(*argv, timeout=timeout).out.split())
    mounts = sorted(name for name in names if name.endswith(".mount"))
    states = ("systemctl", "show", "--property=ActiveState,SourcePath", *mounts)
    blocks = [block.split() for block in host.run(*states, timeout=timeout).out.split("\n\n")] if mounts else []
    # The target also wants var-lib-machines.mount, which a condition skips on most hosts (systemd-container).
    return tuple(
        name
        for name, lines in zip(mounts, blocks)
        if "ActiveState=active" not in lines
        and ("ActiveState=inactive" not in lines or "SourcePath=/etc/fstab" in lines)
    )


def reload_active(host: Host, *units: str, timeout: float) -> None:
    """Have those of these units that run read their configuration again. Raises CommandError."""
    active = [unit.name for unit in query_units(host, *units, timeout=timeout) if unit.is_active]
    if active:
        host.run("systemctl", "reload", *active, timeout=timeout)


def try_restart(host: Host, *units: str, timeout: float) -> None:
    """Restart those of these units that run. Raises CommandError."""
    host.run("systemctl", "try-restart", *units, timeout=timeout)


def disable(host: Host, *units: str, timeout: float) -> None:
    """Stop units, and take back that an administrator has enabled them. Raises CommandError."""
    host.run("systemctl", "disable", "--now", *units, timeout=timeout)


def query_active_s(host: Host, unit: str, *, timeout: float) -> float:
    """Return for how many seconds a unit has been active, whatever the time of day has done. Raises CommandError."""
    argv = ("systemctl", "show", "--property=ActiveEnterTimestampMonotonic", "--value", unit)
    since_us = int(host.run(*argv, timeout=timeout).out or 0)
    return host.now() - since_us / 1e6 if since_us else 0.0


def stop_argv(*units: str) -> tuple[str, ...]:
    """Return the command that stops units, and waits for their end."""
    return ("systemctl", "stop", *units)


def is_active_argv(unit: str) -> tuple[str, ...]:
    """Return the command that prints a unit's state; it exits with 0 if that is active, else with 3 or 4."""
    return ("systemctl", "is-active", unit)


def reset_failed_argv(unit: str) -> tuple[str, ...]:
    """Return the command that has systemd forget a unit's failure."""
    return ("systemctl", "reset-failed", unit)


def kill_argv(unit: str, signal: str, *, only_main: bool = False) -> tuple[str, ...]:
    """Return the command that sends a signal to all processes of a unit, or only to its main process."""
    # --kill-whom is the option's name from systemd 252 on, which still knows this one.
    return ("systemctl", "kill", *(("--kill-who=main",) if only_main else ()), f"--signal={signal}", unit)


def transient_argv(unit: str, *words: str) -> tuple[str, ...]:
    """Return the command that runs a program as a transient unit; ``words`` are options, then the program."""
    return ("systemd-run", "--quiet", "--collect", f"--unit={unit}", *words)


SYSTEM_STATE = ("systemctl", "is-system-running")

BOOTED_STATES = ("running", "degraded", "maintenance")
"""What SYSTEM_STATE prints once all units have been started, or have failed (systemctl(1))."""

BOOTING_STATES = ("starting", "initializing")

REBOOT = ("systemctl", "reboot", "--no-wall")
POWER_OFF = ("systemctl", "poweroff", "--no-wall")


def parse_preset(text: str) -> tuple[str, ...]:
    """Return the units that a file of systemd.preset(5) enables."""
    lines = [line.split() for line in text.splitlines()]
    return tuple(words[1] for words in lines if words[:1] == ["enable"])


def parse_wanted_by(text: str) -> str:
    """Return the target that wants a unit once it is enabled."""
    return next(line.partition("=")[2] for line in text.splitlines() if line.startswith("WantedBy="))


BOOT_TIME = ("systemd-analyze", "time")

BOOT_MARK = ("systemctl", "show", "--property=UserspaceTimestampMonotonic", "--value")
"""Print when systemd was started, in microseconds: another number after each boot, also of a container."""


def parse_boot_time(text: str) -> float | None:
    """Return the seconds that the last boot took; None if it is not over, or not known.

    The first line ends with ``= 35.7s``, or ``in 3.2s`` where there is only one part (systemd-analyze(1)).
    """
    first_line = text.partition("\n")[0].strip().rstrip(".")
    if not first_line.startswith("Startup finished in "):
        return None
    total = first_line.removeprefix("Startup finished in ").rpartition("=")[2]
    return parse_seconds(total.partition("(")[0].strip())
