"""What a domain's state means for the cluster: running, degraded, failed or stopped.

libvirt gives a domain a *state* and a *reason*, such as paused (ioerror). The table below maps each pair to a
*verdict*, which the monitor returns as its exit code:

    verdict   exit code  Pacemaker then
    RUNNING   0          does nothing
    DEGRADED  190        shows the reason, and leaves the guest alone
    FAILED    1          stops the guest, and starts it again
    STOPPED   7          takes it as absent from this node

For four kinds of state the operator chooses the verdict (StateSettings).

Invariant: only a domain without a QEMU process is stopped. Whatever else a state says, a guest that has a process is
running, degraded or failed, so that nobody starts it a second time without stopping it here first.
"""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestState
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Final, Literal

    from kvmha.policy.guests.guest import DomainState, StateReason

    StateVerdict = Literal["running", "degraded", "failed", "stopped"]
    StateSetting = Literal["on_paused", "on_ioerror", "on_pmsuspended", "on_crashed"]

RUNNING: Final = "running"
DEGRADED: Final = "degraded"
FAILED: Final = "failed"
STOPPED: Final = "stopped"
VERDICTS: tuple[StateVerdict, ...] = (RUNNING, DEGRADED, FAILED, STOPPED)

RESUME: Final = "resume"
"""What on_ioerror may be beside a verdict: let it go on once; until that has been tried, it counts as failed."""

AWAKE: tuple[DomainState, ...] = ("running", "blocked")
"""States in which a guest can be expected to answer."""

IO_ERROR: tuple[DomainState, StateReason] = ("paused", "ioerror")
"""State and reason of a guest that QEMU has paused for an error of a disk."""

PAUSED_BY_IO_ERROR = "paused by an I/O error"
"""That state in a preflight."""

PAUSED_ON_PURPOSE = "paused by an administrator"

STUCK = "is stuck: its QEMU waits in the kernel"
HANGS = "hangs: its QEMU does not answer libvirt"
"""In the monitor's reason. Neither has to end by itself, and neither lets the guest shut down."""

ENDED = "has ended:"
"""In the monitor's reason, of a guest whose process has gone without the cluster."""

STALLS = "stands still"
LOST_EVERYWHERE = "is lost on all nodes"
IS_FULL = "is full"
OVER_QUOTA = "is over its quota"
"""In the monitor's reason, of a guest's storage."""

RESUMED_FILE = "VirtualDomain-resumed"
"""The state file with the process that on_ioerror=resume has resumed."""

STAYED_FILE = "VirtualDomain-stayed"
"""The state file with the process that an I/O error has kept from migrating, and that was never handed over."""

STOP_ORDER_FILE = "VirtualDomain-stop-order"
"""The state file of a guest that was shut down from inside: ``at`` which moment the cluster was told to stop it."""

CLEAN_SHUTDOWN = "was shut down from inside (with on_shutdown=stop"
"""In the monitor's reason, if the end of a guest can be nothing else. By it the watch clears that failure."""

LAST_BACKUP_LOCK = "last-backup"
"""The state file that is locked while a guest shuts down, and is paused, for its last backup at a site."""

SHUT_DOWN_FILE = "shut-down"
"""The state file with the process that is paused then."""

WAIT_FILE = "VirtualDomain-wait"
"""The state file of a guest that was started paused, to wait for others; it stays until the stop."""

WAIT_LIMIT_S = 300.0
"""Seconds for which a guest waits at most."""

WAIT_META = "kvmha-after"
"""The description of the start operation of a guest that has the field ``after``: <op name="start" description="..."/>.

Pacemaker passes an operation's attributes to the agent, and not the resource's meta attributes (seen with 2.1.5).
Unlike a parameter's, their change restarts nothing, whatever the agent's version.
"""


class GuestVerdict(Record):
    """One of VERDICTS, and the reason as a sentence."""

    verdict: StateVerdict
    reason: str = ""


class StateSettings(Record):
    """How an operator wants the states judged on which operators differ: running, degraded or failed."""

    on_paused: StateVerdict = DEGRADED
    on_ioerror: StateVerdict | Literal["resume"] = RESUME
    on_pmsuspended: StateVerdict = DEGRADED
    on_crashed: StateVerdict = FAILED


DEFAULTS = StateSettings()

# The words are those of libvirt's virDomainState and its reasons (include/libvirt/libvirt-domain.h), as its status
# files spell them (src/conf/domain_conf.c; virsh has others). An empty reason stands for every reason that has no row
# of its own. A verdict that is none of VERDICTS names the setting that decides.
_TABLE: dict[tuple[DomainState, StateReason], tuple[StateVerdict | StateSetting, str]] = {
    ("running", ""): (RUNNING, ""),
    ("running", "crashed"): (DEGRADED, "running on after its kernel panicked"),
    # The memory that has not come yet is on the other side, which cannot be reached: whatever touches it hangs.
    ("running", "post-copy failed"): (FAILED, "missing memory that a failed post-copy migration left behind"),
    ("blocked", ""): (RUNNING, ""),
    # The guest is on its way down, by its own wish or by a stop of ours; the process is still there.
    ("shutdown", ""): (RUNNING, ""),
    ("paused", "user"): ("on_paused", PAUSED_ON_PURPOSE),
    ("paused", "from snapshot"): ("on_paused", "paused after a revert to a snapshot"),
    ("paused", "starting up"): (DEGRADED, "starting up"),
    ("paused", "ioerror"): ("on_ioerror", "paused by an I/O error of its disk"),
    ("paused", "watchdog"): (FAILED, "paused by its watchdog"),
    ("paused", "panicked"): ("on_crashed", "paused because its kernel panicked"),
    ("paused", "post-copy failed"): (FAILED, "paused because a post-copy migration failed"),
    ("paused", "shutdown"): (FAILED, "paused during its shutdown"),
    ("paused", "api error"): (FAILED, "paused because a libvirt operation failed"),
    ("paused", ""): (FAILED, "paused for an unknown reason"),
    ("pmsuspended", ""): ("on_pmsuspended", "suspended by the guest itself"),
    ("crashed", ""): ("on_crashed", "crashed"),
    ("crashed", "panicked"): ("on_crashed", "crashed: its kernel panicked"),
    ("shutoff", ""): (STOPPED, ""),
}

# Pauses that one operation of libvirt's makes and ends. Seen with libvirt 9.0: a target whose source was cut off waits
# 30 s, then libvirt ends it; a source whose daemon was killed while it waited for the target's word stands still for
# good, and its status file names no operation any more.
_OPERATIONS: dict[StateReason, str] = {
    "migration": "a migration",
    "post-copy": "a post-copy migration",
    "save": "a save of its memory",
    "dump": "a dump of its memory",
    "snapshot": "a snapshot",
}


def is_paused_by_operation(seen: GuestState) -> bool:
    """Tell whether a guest is paused for as long as an operation of libvirt's lasts."""
    return seen.state == "paused" and seen.reason in _OPERATIONS


def judge_state(seen: GuestState, settings: StateSettings = DEFAULTS, operation: str | None = None) -> GuestVerdict:
    """Return the verdict on a domain's state; a state without a row is a failure that names itself.

    ``operation`` is what libvirt does with the guest at the moment: empty for nothing, None where that is not known.
    """
    if is_paused_by_operation(seen):
        operation_name = _OPERATIONS[seen.reason]
        if operation == "":
            return GuestVerdict(verdict=FAILED, reason=f"left paused by {operation_name} that has ended")
        return GuestVerdict(verdict=DEGRADED, reason=f"paused for {operation_name}")
    row = _TABLE.get((seen.state, seen.reason)) or _TABLE.get((seen.state, ""))
    if row is None:
        return GuestVerdict(verdict=FAILED, reason=f"in the unknown state {seen.state!r}")
    ruling, reason = row
    chosen: Any = ruling if ruling in VERDICTS else getattr(settings, ruling)
    verdict: StateVerdict = FAILED if chosen == RESUME else chosen
    if verdict == STOPPED and seen.pid:
        return GuestVerdict(verdict=FAILED, reason=f"shut off, but its QEMU process {seen.pid} is there")
    return GuestVerdict(verdict=verdict, reason="" if verdict == RUNNING else reason)
