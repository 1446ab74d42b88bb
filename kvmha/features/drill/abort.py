"""End the drill that is run from this node, and revert all faults that are left."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from kvmha.actions.command_frame.frame import record_task
from kvmha.cluster.downtime import drill_store
from kvmha.errors import UserError
from kvmha.features.drill import orphaned
from kvmha.features.drill.faults import node_fault
from kvmha.host import SIGTERM, Host
from kvmha.nodes import lock
from kvmha.nodes.access import NodeAccess
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.store.files import DRILL_LOCK

TIMEOUT_S = 180.0
"""Seconds for a runner to revert its fault."""


class AbortResult(Record):
    """What an abort has done, or would do."""

    faults: tuple[str, ...]
    """The faults on this node."""
    ended: str
    """The drill or update that was run from here, in words; empty for none."""
    reverted: tuple[str, ...]
    """A sentence on each drill that its runner has not reverted."""


def abort_drill(host: Host, report: Callable[[str], None]) -> AbortResult:
    """End the runner, and revert all faults. Raises UserError, CommandError."""
    # Before the task is written, which the fault may hold up.
    own_faults = node_fault.revert_fault(host)
    for name in own_faults:
        report(f"reverted on this node: {name}")
    if not own_faults and not lock.is_held(host) and not drill_store.find_unfinished(host):
        # No task: each shutdown asks every node.
        return AbortResult(faults=(), ended="", reverted=())
    with record_task(host, "drill abort"):
        return _end_runner(host, own_faults, report)


def _end_runner(host: Host, own_faults: tuple[str, ...], report: Callable[[str], None]) -> AbortResult:
    deadline = host.now() + TIMEOUT_S
    signalled = 0
    ended = ""
    # Each try waits for the lock.
    for _ in host.poll(TIMEOUT_S, 0.0):
        with lock.try_to_hold(host, timeout=lock.WAIT_S) as is_free:
            if is_free:
                reverted = orphaned.revert_orphaned(NodeAccess(host), is_confirmed=True)
                return AbortResult(faults=own_faults, ended=ended, reverted=reverted)
        pid, runner = _find_runner(host)
        # Once is enough: a runner that is reverting a fault notes the signal, and finishes that first.
        if pid and pid != signalled:
            signalled = pid
            ended = runner
            report(f"ending {runner}")
            is_runner = partial(lock.is_holder_command, host, pid)
            host.kill(pid, SIGTERM, still=is_runner, wait=max(deadline - host.now(), 0.0))
    raise UserError(
        f"the drill did not end within {TIMEOUT_S:g} s",
        advise("kvmha drill abort", condition="kill its process, and run") + " again",
    )


def plan_abort(host: Host, report: Callable[[str], None]) -> AbortResult:
    """Return what an abort would do; nothing is changed. Raises UserError."""
    own_faults = node_fault.find_fault(host)
    ended = ""
    for name in own_faults:
        report(f"would revert on this node: {name}")
    if lock.is_held(host):
        ended = _find_runner(host)[1]
        report(f"would end {ended}" if ended else f"would wait up to {TIMEOUT_S:g} s for {DRILL_LOCK.path}")
    return AbortResult(faults=own_faults, ended=ended, reverted=orphaned.describe_orphaned(host, is_confirmed=True))


def _find_runner(host: Host) -> tuple[int, str]:
    """Return the process that runs a drill or an update here, and what it runs in words; 0 for none."""
    pid, name = drill_store.find_runner(host)
    if not pid or not lock.is_holder_command(host, pid):
        return 0, ""
    return pid, name if name == lock.UPDATE else f"the drill {name or 'that is about to start'}"
