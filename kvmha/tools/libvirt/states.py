"""Libvirt's enumerations as the names that libvirt prints: states, reasons and jobs of a domain."""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestState

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.policy.guests.guest import DomainState, StateReason

# The states of a domain and the reasons for each, in the order of libvirt's enumerations (virDomainState,
# virDomainRunningReason and so on, include/libvirt/libvirt-domain.h) and in the words of its status files
# (src/conf/domain_conf.c). Those of pmsuspended, blocked and nostate have no other reason.
REASONS: dict[DomainState, tuple[StateReason, ...]] = {
    "nostate": ("unknown",),
    "running": (
        "unknown", "booted", "migrated", "restored", "from snapshot", "unpaused", "migration canceled",
        "save canceled", "wakeup", "crashed", "post-copy", "post-copy failed",
    ),
    "blocked": ("unknown",),
    "paused": (
        "unknown", "user", "migration", "save", "dump", "ioerror", "watchdog", "from snapshot", "shutdown", "snapshot",
        "panicked", "starting up", "post-copy", "post-copy failed", "api error",
    ),
    "shutdown": ("unknown", "user"),
    "shutoff": (
        "unknown", "shutdown", "destroyed", "crashed", "migrated", "saved", "failed", "from snapshot", "daemon",
    ),
    "crashed": ("unknown", "panicked"),
    "pmsuspended": ("unknown",),
}  # fmt: skip
STATES = tuple(REASONS)

# virDomainJobOperation, in its order; a guest without a job has no operation.
JOBS = (
    "",
    "start",
    "save",
    "restore",
    "migration in",
    "migration out",
    "snapshot",
    "snapshot revert",
    "dump",
    "backup",
    "snapshot delete",
)
BACKUP = "backup"

MIGRATION_OPERATIONS = (4, 5)
"""The two migrations among them: into this node, and out of it."""

# The words of virsh shutdown --mode, and what they are in VIR_DOMAIN_SHUTDOWN_*. The QEMU driver knows the first two.
SHUTDOWN_MODES = {
    "agent": "GUEST_AGENT",
    "acpi": "ACPI_POWER_BTN",
    "initctl": "INITCTL",
    "signal": "SIGNAL",
    "paravirt": "PARAVIRT",
}


def guest_state(state: int, reason: int) -> GuestState:
    """Put libvirt's numbers into words; a number of the future is itself."""
    state_name: Any = STATES[state] if state < len(STATES) else f"state {state}"
    reasons = REASONS.get(state_name, ())
    reason_name: Any = reasons[reason] if reason < len(reasons) else f"reason {reason}"
    return GuestState(state=state_name, reason=reason_name)


def job_name(stats: dict[str, Any]) -> str:
    """Return which long job the answer of virDomainGetJobStats is about, one of JOBS; nothing for none."""
    operation = stats.get("operation", 0)
    return JOBS[operation] if operation < len(JOBS) else f"job {operation}"


def is_waiting_for_memory(state: GuestState) -> bool:
    """Tell whether a guest is a copy that waits for its memory, or for the word to run."""
    return state.state == "paused" and state.reason in ("migration", "starting up")
