"""The commands that bring nodes back: kvmha cluster start, its timer, and kvmha fence power-on."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import record_repairs, record_task
from kvmha.alert import power_on
from kvmha.features.power import leftovers
from kvmha.features.power.cold_start import ColdStart, StartResult
from kvmha.host import Host
from kvmha.record import Record


class StartRequest(Record):
    """What kvmha cluster start is asked for."""

    without: tuple[str, ...]
    timeout: float
    accepts_loss: bool
    is_partial: bool
    is_dry_run: bool


def start_cluster(
    host: Host, request: StartRequest, say: Callable[[str], None], confirm_off: Callable[[str, str], None]
) -> StartResult:
    """Start the cluster; ``confirm_off`` has a person vouch that a node is off. Raises UserError, CommandError."""
    details = " ".join(f"--without {node}" for node in request.without)
    with record_task(host, "cluster start", details=details, is_dry_run=request.is_dry_run) as operation:
        start = ColdStart(host, timeout=request.timeout, is_dry_run=request.is_dry_run, report=say)
        if request.without:
            result = start.start_without(
                request.without, confirm=confirm_off, accepts_loss=request.accepts_loss, is_partial=request.is_partial
            )
        else:
            result = start.start_all()
        operation.end(0 if result.is_complete else 1)
    return result


def run_due_work(host: Host, say: Callable[[str], None]) -> None:
    """Switch on the nodes that the alert agent has left, and end what a shutdown has left.

    Raises UserError, CommandError.
    """
    with record_repairs(host, "cluster start", say) as repairs:
        for node, error in power_on.power_on_overdue_nodes(host).items():
            repairs.has_failed |= bool(error)
            say_switched = repairs.saying(f"power of {node}")
            say_switched(f"{node}: may still be off: {error}" if error else f"{node}: switched on")
        leftovers.end_leftovers(host, repairs.saying("interrupted shutdown"))


def power_on_fenced(host: Host, *, is_dry_run: bool) -> dict[str, str]:
    """Switch on the nodes that wait after their fencing; return for each why it may still be off, or an empty text.

    This runs at each boot, and leaves a task only if there was such a node.
    """
    nodes = power_on.read_notes(host)
    if not nodes:
        return {}
    with record_task(host, "fence power-on", details=" ".join(nodes), is_dry_run=is_dry_run) as operation:
        errors = power_on.power_on_noted_nodes(host, is_dry_run=is_dry_run)
        operation.end(int(any(errors.values())))
        if not errors:
            operation.drop_task()
    return errors
