"""Run the monitors of a guest that a failed migration has blocked: Pacemaker runs none for it.

Invariant: only the agent's own verdict counts as a failure. A monitor that hangs or cannot start does not.
"""

from __future__ import annotations

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile.blocked_guests import has_copy_on
from kvmha.ocf import codes, state_file
from kvmha.policy.guests import guest_state
from kvmha.tools.pacemaker import cib
from kvmha.tools.qemu import qemu_process

AGENT = "/usr/lib/ocf/resource.d/kvmha/VirtualDomain"

REASON_PREFIX = "ocf-exit-reason:"

STATE_FILE = "blocked-monitors"
"""By its interval in milliseconds, when each monitor has begun last."""


def find_failure(live: LiveCluster, guest: GuestResource) -> str:
    """Run those that are due, and return why the guest has failed, if it has. Raises CommandError, OSError."""
    host = live.host
    state = qemu_process.read_status(host, guest.identity)
    # A monitor may resume a guest.
    is_paused = state is not None and state.state not in guest_state.AWAKE
    if is_paused and has_copy_on(guest, set(guest.listed_nodes) - {live.here}):
        return ""
    begun = state_file.read(host, STATE_FILE, guest.name)
    for operation in filter(_is_monitor, guest.resource.operations):
        interval_ms = cib.parse_interval_ms(operation.interval)
        if not interval_ms or host.now() - float(begun.get(str(interval_ms), "-inf")) < interval_ms / 1000:
            continue
        begun[str(interval_ms)] = f"{host.now():.1f}"
        state_file.write(host, STATE_FILE, guest.name, begun)
        if reason := _run_monitor(live, guest, operation):
            return reason
    return ""


def _is_monitor(operation: cib.Operation) -> bool:
    return operation.name == "monitor" and operation.role != "Stopped" and cib.is_true(operation.enabled, default=True)


def _run_monitor(live: LiveCluster, guest: GuestResource, operation: cib.Operation) -> str:
    timeout = operation.timeout or live.records.operation_defaults.get("timeout", "")
    timeout_ms = cib.operation_timeout_ms(timeout)
    env = {
        **{f"OCF_RESKEY_{name}": value for name, value in guest.resource.params.items()},
        "OCF_RESKEY_CRM_meta_interval": str(cib.parse_interval_ms(operation.interval)),
        "OCF_RESKEY_CRM_meta_timeout": str(timeout_ms),
        "OCF_RESKEY_CRM_meta_on_node": live.here,
        "OCF_RESOURCE_INSTANCE": guest.name,
        "OCF_CHECK_LEVEL": operation.options.get("OCF_CHECK_LEVEL", "0"),
        "OCF_EXIT_REASON_PREFIX": REASON_PREFIX,
    }
    done = live.host.run(AGENT, "monitor", env=env, timeout=timeout_ms / 1000, ok=None)
    _, prefix, reason = done.err.rpartition(REASON_PREFIX)
    is_failure = done.rc == codes.ERR_GENERIC and operation.on_fail not in ("ignore", "block")
    return reason.strip() if prefix and is_failure else ""
