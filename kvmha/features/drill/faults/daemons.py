"""Faults of daemons and agents: killed, or suspended."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.features.drill.catalogue import PACEMAKER_DAEMONS
from kvmha.features.drill.faults.plan import (
    COMMAND_TIMEOUT_S,
    Fault,
    FaultPlan,
    background_argv,
    kvmha_path,
    stop_background_argv,
)
from kvmha.host import SIGKILL, Host
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.values.formats import format_list
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.store.files import KILLED_AGENT
from kvmha.tools.linux import processes
from kvmha.tools.qemu import qemu_process
from kvmha.tools.systemd import systemctl

LIBVIRT_UNITS = ("virtqemud.service", "libvirtd.service")

COROSYNC = "corosync.service"
PACEMAKER = "pacemaker.service"

AGENT_ACTIONS = ("monitor", "start", "stop", "migrate_to", "migrate_from")
"""What Pacemaker asks of a guest's agent while a cluster runs."""

ACTIONS_AFTER_FAILURE = ("start", "stop")
"""Actions that nobody asks for until the guest has failed."""

AGENT_NAME = "VirtualDomain"
"""The file name of the agent, of any provider."""

POLL_INTERVAL_S = 0.002

WATCHED_AGE_S = 0.5
"""A process shows what it was forked from until it has become an agent; so it is looked at for a while."""


def _signal_argv(unit: str, signal: str) -> tuple[str, ...]:
    # Only the daemon itself: QEMU's processes may be in the same control group.
    return systemctl.kill_argv(unit, signal, only_main=True)


def _plan_unit_kill(unit: str) -> FaultPlan:
    return FaultPlan(act=_signal_argv(unit, "SIGKILL"), message=f"{unit.partition('.')[0]} was killed")


def _plan_unit_stop(unit: str) -> FaultPlan:
    effect = f"{unit.partition('.')[0]} is suspended"
    return FaultPlan(act=_signal_argv(unit, "SIGSTOP"), undo=(_signal_argv(unit, "SIGCONT"),), message=effect)


def _find_libvirt_unit(host: Host) -> str:
    for unit in LIBVIRT_UNITS:
        if host.run(*systemctl.is_active_argv(unit), timeout=COMMAND_TIMEOUT_S, ok=None).rc == 0:
            return unit
    raise UserError(f"libvirt: no daemon is running (expected {format_list(LIBVIRT_UNITS, 'or')})")


def _find_pacemaker_pid(name: str) -> str:
    """Return the process id of one of Pacemaker's daemons, as text. Raises UserError."""
    pids = processes.find_by_program(name)
    if len(pids) != 1:
        raise UserError(about(name, f"{len(pids)} processes found (expected one)"))
    return str(pids[0])


def _plan_daemon_kill(name: str) -> Callable[[Host, Fault], FaultPlan]:
    return lambda host, fault: FaultPlan(act=("kill", "-KILL", _find_pacemaker_pid(name)), message=f"{name} was killed")


def _plan_daemon_stop(name: str) -> Callable[[Host, Fault], FaultPlan]:
    # To go on is told to all of them: the number of a process may have become another's, and whoever runs does not
    # mind. Pacemaker itself kills a daemon that has not answered it for a while.
    undo = (systemctl.kill_argv(PACEMAKER, "SIGCONT"),)
    return lambda host, fault: FaultPlan(
        act=("kill", "-STOP", _find_pacemaker_pid(name)), undo=undo, message=f"{name} is suspended"
    )


class AgentAction(Record):
    """The action in which a guest's agent is to be killed."""

    guest: str
    action: str


class KillTime(Record):
    """When that was, in seconds since the epoch; None if it has not happened in this drill."""

    at: float | None


KILL_AGENT = Call("drill-kill-agent", AgentAction, KillTime)
KILL_TIME = Call("drill-kill-time", Nothing, KillTime)


@KILL_AGENT.answered_by
def _answer_kill(host: Host, request: AgentAction) -> KillTime:
    return KillTime(at=kill_agent_in_action(host, request.guest, request.action))


@KILL_TIME.answered_by
def _answer_kill_time(host: Host, _request: Nothing) -> KillTime:
    return KillTime(at=read_kill_time(host))


def _plan_agent_kill(action: str) -> Callable[[Host, Fault], FaultPlan]:
    def plan(host: Host, fault: Fault) -> FaultPlan:
        argv = KILL_AGENT.format_command(AgentAction(guest=fault.name_of_guest, action=action), kvmha_path(host))
        return FaultPlan(
            act=background_argv(fault, *argv),
            undo=(stop_background_argv(),),
            keep=(KILLED_AGENT.path, ""),
            then_kill_guest=action in ACTIONS_AFTER_FAILURE,
            message=f"the agent of {fault.name_of_guest} will be killed in its next {action}",
        )

    return plan


def _plan_qemu_kill(host: Host, fault: Fault) -> FaultPlan:
    return FaultPlan(message=f"the QEMU of {fault.name_of_guest} was killed", then_kill_guest=True)


def kill_guest(host: Host, fault: Fault) -> float:
    """Kill a guest's QEMU process; return when. Raises UserError."""
    guest = GuestIdentity(name=fault.name_of_guest, uuid=fault.uuid)
    pids = qemu_process.find_processes(host, guest)
    if len(pids) != 1:
        raise UserError(about(fault.name_of_guest, f"{len(pids)} QEMU processes found (expected one)"))
    at = host.wall_clock()
    host.kill(
        pids[0], SIGKILL, still=lambda: qemu_process.is_process_of_guest(host, pids[0], guest), wait=COMMAND_TIMEOUT_S
    )
    return at


def kill_agent_in_action(host: Host, guest: str, action: str) -> float:
    """Wait for the agent, kill it, and return when, in seconds since the epoch; the caller ends it."""
    first_seen: dict[int, float] = {}
    while True:
        now = host.now()
        alive = list(host.pids())
        for pid in alive:
            if now - first_seen.setdefault(pid, now) <= WATCHED_AGE_S and is_agent(host, pid, guest, action):
                at = host.wall_clock()
                host.kill(pid, SIGKILL, still=lambda pid=pid: is_agent(host, pid, guest, action), wait=1.0)  # type: ignore[misc]
                KILLED_AGENT.write(host, {"at": at, "pid": pid})
                return at
        first_seen = {pid: first_seen[pid] for pid in alive}
        host.sleep(POLL_INTERVAL_S)


def is_agent(host: Host, pid: int, guest: str, action: str) -> bool:
    """Tell whether a process is the agent of that guest, in that action."""
    arguments = host.cmdline(pid)
    if len(arguments) < 2 or arguments[-1] != action or arguments[-2].rpartition("/")[2] != AGENT_NAME:
        return False
    # The name of an instance of a clone has its number behind it.
    return processes.read_environment(pid).get("OCF_RESOURCE_INSTANCE", "").partition(":")[0] == guest


def read_kill_time(host: Host) -> float | None:
    """Return when the last agent was killed in this drill; None if none was."""
    return KILLED_AGENT.read(host, lambda values: float(values["at"]))


PLANS: dict[str, Callable[[Host, Fault], FaultPlan]] = {
    "corosync-killed": lambda host, fault: _plan_unit_kill(COROSYNC),
    "corosync-stopped": lambda host, fault: _plan_unit_stop(COROSYNC),
    "libvirt-killed": lambda host, fault: _plan_unit_kill(_find_libvirt_unit(host)),
    "libvirt-stopped": lambda host, fault: _plan_unit_stop(_find_libvirt_unit(host)),
    **{f"{name}-killed": _plan_daemon_kill(name) for name in PACEMAKER_DAEMONS},
    **{f"{name}-stopped": _plan_daemon_stop(name) for name in PACEMAKER_DAEMONS},
    "qemu-killed": _plan_qemu_kill,
    **{f"agent-killed-{action.replace('_', '-')}": _plan_agent_kill(action) for action in AGENT_ACTIONS},
}
