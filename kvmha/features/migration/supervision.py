"""Supervise migrations until they are over; abort them, and clean up after them.

Invariant: what a move set in the cluster's configuration stays for as long as the move is under way. Without it the
cluster would act on the move's failure, and restart a guest that runs.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from kvmha.features.migration.pacemaker_move import PacemakerMove
from kvmha.host import CommandError
from kvmha.host.interruption import Interruptible, Undisturbed
from kvmha.tools.pacemaker import ended_migrations

if TYPE_CHECKING:
    from kvmha.features.migration.context import MigrationContext

JOB_INTERVAL = 0.5
CLUSTER_INTERVAL = 2.0
"""Seconds between two queries of the cluster: crm_mon takes a part of one."""

ARRIVAL_DELAY_S = 1.0
"""Seconds after libvirt was last seen to migrate a guest in which the cluster is not asked.

Before that it knows nothing new, and then a guest that has just arrived needs the processors more."""

ABORT_INTERVAL = 1.0
ABORT_TIMEOUT_S = 60.0
"""Seconds in which a live migration that is aborted is over; a guest that is restarted has the time of that."""


class Reporter:
    """What is told of migrations while they run. This one tells nobody; the command line has one that prints."""

    def progress(self, message: str) -> None:
        """Take a message about what happens as planned."""

    def warning(self, message: str) -> None:
        """Take a message about what does not, or about what an interruption leads to."""

    def move_over(self, move: PacemakerMove) -> None:
        """Take a move of a drain that is over."""

    def display(self) -> AbstractContextManager[Callable[[Sequence[PacemakerMove]], None]]:
        """Return a context whose value is called twice a second with the moves under way."""
        return contextlib.nullcontext(lambda _moves: None)


def wait_for_moves(
    context: MigrationContext, active_moves: Callable[[], Sequence[PacemakerMove]], reporter: Reporter
) -> None:
    """Supervise the moves that ``active_moves`` returns until it returns none.

    Raises KeyboardInterrupt when a signal asks for the end.
    """
    next_query = 0.0
    with Interruptible(), reporter.display() as show:
        for _ in context.host.poll(math.inf, JOB_INTERVAL):
            moves = active_moves()
            if not moves:
                return
            are_migrating = [move.update_progress() for move in moves]
            now = context.host.now()
            if all(are_migrating):
                next_query = max(next_query, now + ARRIVAL_DELAY_S)
                for move in moves:
                    move.check_timeout()
            elif now >= next_query:
                _update_states(context, moves)
                next_query = context.host.now() + CLUSTER_INTERVAL
            with contextlib.suppress(OSError):
                show(moves)


def _update_states(context: MigrationContext, moves: Sequence[PacemakerMove]) -> None:
    try:
        context.refresh_status()
    except CommandError:
        # The cluster is busy, or elects; the next query shows more.
        for move in moves:
            move.check_timeout()
        return
    for move in moves:
        move.update_state()


def run_move(context: MigrationContext, move: PacemakerMove, reporter: Reporter) -> bool:
    """Run one move to its end; return whether it was interrupted. Raises CommandError if the cluster refuses it."""
    # Once it is being undone, nobody ends it half way.
    with Undisturbed():
        try:
            if not move.is_under_way:
                with Interruptible():
                    move.start()
            wait_for_moves(context, lambda: () if move.is_over else (move,), reporter)
        except KeyboardInterrupt:
            abort_moves(context, (move,), reporter)
            return True
        finally:
            clean_up(move, reporter)
        forget_migrations(context)
    return False


def forget_migrations(context: MigrationContext) -> None:
    """Have Pacemaker forget the migrations that have ended. What cannot be done now is left to kvmha cluster watch."""
    with contextlib.suppress(CommandError):
        ended_migrations.forget(context.host, lambda _entry: True)


def abort_moves(context: MigrationContext, moves: Sequence[PacemakerMove], reporter: Reporter) -> None:
    """Abort moves, and wait for their end."""
    for move in moves:
        reporter.warning(_abort_message(move))
        move.abort()
    timeout_s = max((move.timeout_s if move.is_cold else ABORT_TIMEOUT_S for move in moves), default=0.0)
    if all(move.is_over for move in moves):
        return
    # Right after the request the cluster knows nothing new.
    context.host.sleep(ABORT_INTERVAL)
    for _ in context.host.poll(timeout_s - ABORT_INTERVAL, ABORT_INTERVAL):
        try:
            context.refresh_status()
        except CommandError:
            # The cluster is busy, or elects.
            continue
        for move in moves:
            move.update_state()
        if all(move.is_over for move in moves):
            return


def _abort_message(move: PacemakerMove) -> str:
    name = move.guest.name
    if move.progress is not None and move.progress.is_post_copy:
        return f"{name}: already runs on {move.target}, its memory follows (post-copy cannot be aborted)"
    if move.has_copied_disks:
        return f"{name}: too late to abort: its disks are on {move.target}, and it starts there"
    if move.is_cold:
        return f"{name}: aborting the migration, starts on {move.source} again unless {move.target} is starting it"
    return f"{name}: aborting the migration, stays on {move.source}"


def clean_up(move: PacemakerMove, reporter: Reporter) -> None:
    """Remove what a move set in the cluster's configuration; warn of what stays there."""
    name = move.guest.name
    if move.is_under_way:
        reporter.warning(
            f"kvmha: {name}: still migrating; its move constraint stays, so that the cluster does not restart it "
            "(kvmha cluster watch removes it when the migration has ended)"
        )
        return
    try:
        move.remove_constraint()
    except CommandError as error:
        reporter.warning(f"kvmha: {name}: move constraint not removed: {error} (kvmha cluster watch removes it)")
