"""Inject a fault on this node, and revert it.

Invariant: before a fault is injected, a file on this node says how to revert it, and a timer that does so is running.
So a fault ends even if the drill's runner has died and this node cannot be reached. The file is where a reboot removes
it if the reboot reverts the fault as well, and elsewhere if not.
"""

from __future__ import annotations

from typing import Any

from kvmha.errors import UserError, no_such
from kvmha.features.drill.faults import daemons, load, network, storage
from kvmha.features.drill.faults import host as of_host
from kvmha.features.drill.faults.plan import (
    COMMAND_TIMEOUT_S,
    WORK_UNIT,
    Fault,
    FaultPlan,
    kvmha_path,
    require_programs,
)
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.nodes import own_name
from kvmha.nodes.calls import Call, Nothing
from kvmha.record import MESSAGE_AS_SAID, Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.file_row import File
from kvmha.store.files import DRILL_FAULT, DRILL_INPUT, DRILL_LOG, LASTING_DRILL_FAULT
from kvmha.store.row import Unreadable
from kvmha.tools.systemd import systemctl

STATES = (DRILL_FAULT, LASTING_DRILL_FAULT)

OUTLIVE_BOOT = frozenset({"split-brain"})
"""Faults that a boot does not undo, while the timer that would is gone with it."""

UNIT = "kvmha-drill-undo"
LATE_UNIT = "kvmha-drill-late"
# Both at once fails as a whole where one is not loaded any more, and ends the other all the same.
STOP_LATE = systemctl.stop_argv(f"{LATE_UNIT}.timer", f"{LATE_UNIT}.service")

GRACE_S = 5.0
"""How much later than ordered the timer undoes: the node that ordered the fault reverts it first."""

RETRY_S = 5
"""The timer's command is called again so long after it has failed to undo it."""

PLANS = {**of_host.PLANS, **network.PLANS, **daemons.PLANS, **storage.PLANS, **load.PLANS}

GONE_ERRORS = (
    "No such file or directory",
    "not loaded",
    "Cannot delete qdisc with handle of zero",
    "Invalid handle",
    "must match existing qdisc",
)
"""What nft, systemctl and tc say of what is not there any more."""


class InjectedFault(Record):
    """What was done, and when it began, in seconds since the epoch."""

    _json_keys = MESSAGE_AS_SAID

    at: float
    message: str


def plan_fault(host: Host, node: str, fault: Fault) -> FaultPlan:
    """Return how a fault would be injected on this node; nothing is changed. Raises UserError, CommandError."""
    name = own_name(host)
    if name != node:
        raise UserError(f"wrong node: {name} (the fault is for {node})")
    state = _find_state_file(host)
    if state:
        raise UserError(about(node, f"already in a drill: {state.path}"), advise("kvmha drill abort", "ends it"))
    if fault.name not in PLANS:
        raise no_such("fault", fault.name, PLANS)
    plan = PLANS[fault.name](host, fault)
    require_programs(host, plan)
    return plan


def inject_fault(host: Host, node: str, fault: Fault) -> InjectedFault:
    """Inject a fault on this node, whose name must be ``node``. Raises UserError, CommandError."""
    plan = plan_fault(host, node, fault)
    if plan.is_late:
        # Also where there is nothing else to undo: it must not come when the drill was ended in the meantime.
        plan = plan.replace(undo=(STOP_LATE, *plan.undo))
    if plan.undo:
        if plan.keep[0]:
            host.write(plan.keep[0], plan.keep[1], mode=0o600)
        end = fault.at + fault.hold_s if plan.is_timed else 0.0
        state = {"id": fault.id, "fault": fault.name, "undo": plan.undo, "at": fault.at, "until": end}
        (LASTING_DRILL_FAULT if fault.name in OUTLIVE_BOOT else DRILL_FAULT).write(host, state)
        _set_timer(host, fault)
    try:
        return _execute(host, fault, plan)
    except BaseException:
        revert_fault(host)
        raise


def _find_state_file(host: Host) -> File | None:
    """Return the file that says how this node is in a drill."""
    return next((file for file in STATES if file.exists(host)), None)


def _execute(host: Host, fault: Fault, plan: FaultPlan) -> InjectedFault:
    if fault.name == "hang":
        # Its folder may not be there yet after a boot.
        DRILL_LOG.write_text(host)
        host.start(
            "/bin/sh", "-c", of_host.HANG.format(breath=of_host.ANSWER_DELAY_S, hold=fault.hold_s), log=DRILL_LOG.path
        )
        return InjectedFault(at=host.wall_clock() + of_host.ANSWER_DELAY_S, message=plan.message)
    if plan.is_late:
        DRILL_INPUT.write_text(host, plan.given)
        argv = ("sh", "-c", f'exec "$@" <{DRILL_INPUT.path}', "late", *plan.act)
        late = systemctl.transient_argv(LATE_UNIT)
        if plan.is_timed:
            host.run(*late, *argv, timeout=COMMAND_TIMEOUT_S)
            return InjectedFault(at=fault.at, message=plan.message)
        after = (f"--on-active={of_host.ANSWER_DELAY_S:g}", "--timer-property=AccuracySec=10ms")
        host.run(*late, *after, *argv, timeout=COMMAND_TIMEOUT_S)
        return InjectedFault(at=host.wall_clock() + of_host.ANSWER_DELAY_S, message=plan.message)
    at = host.wall_clock()
    if plan.act:
        done = host.run(*plan.act, given=plan.given, timeout=COMMAND_TIMEOUT_S, ok=None)
        if done.rc != 0 and plan.act[0] == "systemd-run" and not done.err.strip():
            # What it starts speaks to the journal alone.
            raise CommandError(
                plan.act,
                with_remedy(
                    f"exited with {done.rc}",
                    "see "
                    + advise(f"journalctl --unit={WORK_UNIT}", node=own_name(host), place=f"on {own_name(host)}"),
                ),
            )
        if done.rc != 0:
            raise CommandFailed(done)
    if plan.then_kill_guest:
        at = daemons.kill_guest(host, fault)
    return InjectedFault(at=at, message=plan.message)


def find_fault(host: Host) -> tuple[str, ...]:
    """Return the name of the fault on this node, if there is one. Raises UserError."""
    saved = _read_state(host, _find_state_file(host))
    return (str(saved["fault"]),) if saved is not None else ()


def _read_state(host: Host, file: File | None) -> Any:
    """Return the content of a state file; None if there is no such file. Raises UserError."""
    try:
        return file.read(host, dict) if file else None
    except Unreadable as error:
        remedy = "look for it with nft list ruleset and systemctl status"
        raise UserError(f"{error}; a drill's fault may still be active ({remedy})") from None


class Reverted(Record):
    """The name of the fault that a node has reverted, if it had one."""

    undone: tuple[str, ...]


REVERT = Call("drill-revert", Nothing, Reverted)


@REVERT.answered_by
def _answer_revert(host: Host, _request: Nothing) -> Reverted:
    return Reverted(undone=revert_fault(host))


def revert_fault(host: Host) -> tuple[str, ...]:
    """Revert the fault on this node, if there is one; return its name. Raises CommandError if that fails.

    The file stays until all is reverted, so that the next attempt does the rest.
    """
    state = _find_state_file(host)
    saved = _read_state(host, state)
    if state is None or saved is None:
        return ()
    now = host.wall_clock()
    if saved.get("at", 0.0) <= now < saved.get("until", 0.0):
        # It is over everywhere at that moment, and nowhere before.
        host.sleep(saved["until"] - now)
    failed: CommandError | None = None
    for argv in saved["undo"]:
        done = host.run(*argv, timeout=COMMAND_TIMEOUT_S, ok=None)
        if done.rc != 0 and not any(text in done.err for text in GONE_ERRORS):
            # What comes after it is undone all the same.
            failed = failed or CommandError(tuple(argv), f"exited with {done.rc}: {done.err.strip()[-160:]}")
    if failed is not None:
        raise failed
    state.remove(host)
    # When the timer itself undoes, its own service runs; only the timer is stopped. One that has gone is fine.
    host.run(*systemctl.stop_argv(f"{UNIT}.timer"), timeout=COMMAND_TIMEOUT_S, ok=None)
    return (str(saved["fault"]),)


def _set_timer(host: Host, fault: Fault) -> None:
    lasts = fault.hold_s + GRACE_S + max(fault.at - host.wall_clock(), 0.0)
    host.run(
        *systemctl.transient_argv(UNIT),
        f"--on-active={lasts:g}",
        "--timer-property=AccuracySec=100ms",
        "--property=Restart=on-failure",
        f"--property=RestartSec={RETRY_S}",
        *REVERT.format_command(Nothing(), kvmha_path(host)),
        timeout=COMMAND_TIMEOUT_S,
    )
