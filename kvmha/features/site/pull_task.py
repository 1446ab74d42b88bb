"""kvmha site pull as one task: by a person or by the timer, at either site."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.features.site.pull_round import FAILED, UPDATED, PullOutcome
from kvmha.host import Host
from kvmha.tools.systemd import background


def run_pull(
    host: Host,
    work: Callable[[Operation], Iterable[PullOutcome]],
    on_outcome: Callable[[PullOutcome], None],
    *,
    is_due: bool,
    is_dry_run: bool,
) -> tuple[int, list[PullOutcome]]:
    """Do the work, and return the exit code and what came of each guest. Raises UserError, CommandError.

    A timer that has found nothing to pull leaves no task.
    """
    background.yield_to_guests(host)
    outcomes = []
    with operate(host, "site pull", is_dry_run=is_dry_run, is_background=is_due) as operation:
        for outcome in work(operation):
            outcomes.append(outcome)
            on_outcome(outcome)
        has_failed = any(outcome.result == FAILED or (outcome.obstacle and not is_due) for outcome in outcomes)
        code = operation.end(int(has_failed))
        if is_due and not any(outcome.result in (UPDATED, FAILED) for outcome in outcomes):
            operation.drop_task()
    return code, outcomes
