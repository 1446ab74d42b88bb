"""Faults of a whole node, as far as it can do them to itself; its power is its fence device's business."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.features.drill.faults.plan import COMMAND_TIMEOUT_S, Fault, FaultPlan
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.remedy import about
from kvmha.tools.systemd import systemctl

ANSWER_DELAY_S = 1.0
"""Seconds between the answer to the node that orders a hang, and the hang."""

HANG = "sleep {breath}; kill -STOP -1; sleep {hold}; kill -CONT -1"
"""kill -1 spares the process that sends it, and the first one (kill(2)); so this shell goes on."""

SYSRQ = "/proc/sysrq-trigger"


def _hang(host: Host, fault: Fault) -> FaultPlan:
    return FaultPlan(message=f"all processes are suspended for at most {fault.hold_s:g} s")


def _kernel_crash(host: Host, fault: Fault) -> FaultPlan:
    # systemd-detect-virt(1): 0 and its kind for a container, 1 and "none" for a machine with a kernel of its own.
    done = host.run("systemd-detect-virt", "--container", timeout=COMMAND_TIMEOUT_S, ok=None)
    name = own_name(host)
    if done.rc == 0:
        raise UserError(
            about(name, f"cannot crash the kernel of a container ({done.out.strip()}): the whole host would crash")
        )
    if not host.exists(SYSRQ):
        raise UserError(about(name, f"{SYSRQ} is missing (its kernel was built without it)"))
    return FaultPlan(act=("sh", "-c", f"echo c >{SYSRQ}"), message="the kernel crashes", is_late=True)


def _reboot(host: Host, fault: Fault) -> FaultPlan:
    # Late, since the connection by which it was ordered is one of the first things to go.
    return FaultPlan(act=systemctl.REBOOT, message="it reboots with a clean shutdown", is_late=True)


def _shutdown(host: Host, fault: Fault) -> FaultPlan:
    return FaultPlan(act=systemctl.POWER_OFF, message="it shuts down cleanly", is_late=True)


PLANS: dict[str, Callable[[Host, Fault], FaultPlan]] = {
    "hang": _hang,
    "kernel-crash": _kernel_crash,
    "reboot": _reboot,
    "rolling-reboot": _reboot,
    "shutdown": _shutdown,
}
