"""Faults, and the plans to inject and revert them, as values."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.systemd import systemctl

COMMAND_TIMEOUT_S = 15.0
"""Seconds for one command."""

NFT_TABLE = "kvmha_drill"
"""The table of nftables that a drill adds, and takes away as a whole."""

WORK_UNIT = "kvmha-drill-work"
"""The service in which something is done to the node for as long as the fault lasts."""

DEFAULT_SIZE_MIB = 256


class Fault(Record):
    """A fault to inject on this node."""

    name: str
    id: str
    """The drill's."""
    hold_s: float = 0.0
    links: tuple[str, ...] = ()
    name_of_guest: str = ""
    uuid: str = ""
    percent: int = 0
    delay_ms: int = 0
    target: str = ""
    """The node that the drill is about, where its fault is made on others."""
    path: str = ""
    """A folder or a device."""
    size_mib: int = 0
    at: float = 0.0
    """When it is made, on this node's clock, where several nodes do it at the same moment; 0 for at once."""


class FaultPlan(Record):
    """The commands that inject and revert a fault, and their input."""

    act: tuple[str, ...] = ()
    given: str = ""
    undo: tuple[tuple[str, ...], ...] = ()
    message: str = ""
    is_late: bool = False
    """It is made a moment after this node has answered, since it could not answer any more."""
    keep: tuple[str, str] = ("", "")
    """A file, and what is written to it before anything is done: what the undoing needs."""
    then_kill_guest: bool = False
    is_timed: bool = False
    """It is made at the fault's moment, and ends by itself when its time is over: on all nodes at once."""


def max_runtime_s(fault: Fault) -> float:
    """Return after how many seconds systemd ends a program that nobody has stopped."""
    return fault.hold_s + 30.0


def resolve_name(host: Host, name: str) -> tuple[str, ...]:
    """Return the addresses of a name, as this node resolves it; an address is its own. Raises UserError."""
    try:
        done = host.run("getent", "ahosts", name, timeout=COMMAND_TIMEOUT_S)
    except CommandError as error:
        raise UserError(about(name, f"cannot resolve: {error}")) from None
    return tuple(dict.fromkeys(line.split()[0] for line in done.out.splitlines() if line.split()))


def background_argv(fault: Fault, *argv: str, properties: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the command that runs a program in the background for the time of the fault."""
    runtime = f"--property=RuntimeMaxSec={max_runtime_s(fault):g}"
    return systemctl.transient_argv(WORK_UNIT, runtime, *properties, *argv)


def stop_background_argv() -> tuple[str, ...]:
    """Return the command that stops that program, and waits for its end."""
    return systemctl.stop_argv(f"{WORK_UNIT}.service")


def kvmha_path(host: Host) -> str:
    """Return the path of our own command."""
    return host.which("kvmha") or "/usr/bin/kvmha"


def require_programs(host: Host, plan: FaultPlan) -> None:
    """Raise UserError where a program is missing with which a plan is made or undone."""
    for argv in (plan.act, *plan.undo):
        if argv and host.which(argv[0]) is None:
            raise UserError(about(own_name(host), f"{argv[0]} is not installed (this drill needs it)"))
