"""Request the fencing of a lost node for Pacemaker's controller, which decides nothing while an action runs.

Invariant: only that is requested which the scheduler would order now, with its delay, so that a split has the same
survivor; and only while corosync has quorum without that node. The fencer itself asks for neither.

If the controller asks too, the fencer makes one fencing of both (merge_duplicates in Pacemaker's fenced_remote.c).
"""

from __future__ import annotations

import contextlib
import functools
import posix

from kvmha.host import CommandError, CommandFailed, Host, system_log
from kvmha.store.files import FENCING_REQUEST_LOCK, FENCING_WATCH_LOCK
from kvmha.tools.pacemaker import lost_nodes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import NoReturn

    from kvmha.tools.pacemaker.planned_fencings import PlannedFencing

PROGRAM = "/usr/lib/kvmha/request-fencing"

INTERVAL_S = 1.0
"""Between two looks for a lost node. In a split it counts against the head start of this side."""

RETRY_S = 5.0
"""From a fencing that has failed, or that somebody else has requested, to the next look at it."""

ANSWER_S = 30.0

FENCING_S = 900.0
"""For stonith_admin, which ends by itself when all levels of devices have had their time."""


def watch(host: Host) -> NoReturn:
    """Look for lost nodes until this process ends; of all long actions on a node, one does."""
    while True:
        with _turn(host, FENCING_WATCH_LOCK.path) as is_ours:
            while is_ours:
                with contextlib.suppress(CommandError, OSError):
                    if not _is_requesting(host) and lost_nodes.has_any(host, timeout=ANSWER_S):
                        start(host)
                host.sleep(INTERVAL_S)
        host.sleep(INTERVAL_S)


def start(host: Host) -> None:
    """Start the process that requests the fencings, unless one runs on this node. Never raises or waits."""
    if _is_requesting(host):
        return
    try:
        host.start(PROGRAM, log="/dev/null")
    except (CommandError, OSError) as error:
        _log(f"cannot request a fencing: {error}")


def _is_requesting(host: Host) -> bool:
    with _turn(host, FENCING_REQUEST_LOCK.path) as is_free:
        return not is_free


def main() -> NoReturn:
    """Run as that process."""
    host = Host()
    with _turn(host, FENCING_REQUEST_LOCK.path, timeout=0.1) as is_ours:
        try:
            if is_ours:
                request(host)
        except (CommandError, OSError) as error:
            _log(f"cannot request a fencing: {error}")
            host.sleep(RETRY_S)
    posix._exit(0)


def request(host: Host) -> None:
    """Request the fencings that are due, and wait for their end. Raises CommandError, OSError."""
    from kvmha.tools.corosync import corosync_quorumtool
    from kvmha.tools.pacemaker import crm_mon, planned_fencings

    status = crm_mon.query(host, timeout=ANSWER_S)
    if status is None or not status.is_quorate:
        return
    lost = {node.name for node in status.nodes if node.is_unclean and not node.is_online}
    pending = {event.target for event in status.fencings if event.takes_power and event.status == "pending"}
    planned = planned_fencings.query(host, timeout=ANSWER_S) if lost - pending else ()
    due = [fencing for fencing in planned if fencing.node in lost - pending and fencing.node_id.isdigit()]
    if not due:
        host.sleep(RETRY_S if lost else 0.0)
        return
    # The CIB may have the loss of a node before it has the loss of quorum.
    votes = corosync_quorumtool.query(host, timeout=ANSWER_S)
    if not votes.is_quorate:
        return
    members = {member.id for member in votes.members}
    calls = [functools.partial(_fence, host, fencing) for fencing in due if fencing.node_id not in members]
    for answer in host.call_in_parallel(calls, what="fencing", timeout=FENCING_S):
        if isinstance(answer, BaseException):
            raise answer


def _fence(host: Host, fencing: PlannedFencing) -> None:
    _log(f"{fencing.node} is lost: requesting its fencing, as Pacemaker waits for the actions that run")
    # Beside the request, which must not wait for systemd.
    host.call_aside(lambda: _start_service(host))
    try:
        host.run(*fencing.argv, timeout=FENCING_S)
    except CommandError as error:
        _log(f"{fencing.node}: fencing failed: {error}")
        host.sleep(RETRY_S)
        return
    _start_service(host)


def _start_service(host: Host) -> None:
    """Start the service that follows a fencing: its path unit hears only of the scheduler's own decisions."""
    from kvmha.tools.systemd import systemctl

    try:
        systemctl.queue_start(host, "kvmha-after-fencing.service", timeout=ANSWER_S)
    except CommandError as error:
        # The package kvmha-agents has no units.
        if not isinstance(error, CommandFailed) or error.done.rc != systemctl.NO_SUCH_UNIT:
            _log(f"cannot start kvmha-after-fencing.service: {error}")


@contextlib.contextmanager
def _turn(host: Host, path: str, *, timeout: float = 0.0) -> Iterator[bool]:
    """Hold a lock, and tell whether this process may go on. Where /run cannot be written, each one may."""
    lock = None
    try:
        lock = host.lock(path, timeout=timeout)
        is_ours = lock is not None
    except OSError:
        is_ours = True
    try:
        yield is_ours
    finally:
        host.unlock(lock)


def _log(text: str) -> None:
    system_log.write("request-fencing", text, priority=system_log.WARNING, fields={"EVENT": "request-fencing"})
