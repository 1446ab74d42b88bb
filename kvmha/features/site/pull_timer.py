"""What kvmha-site-pull.timer does on the node whose turn it is: pull, maintain a single machine, and alert."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.actions.command_frame.frame import Operation
from kvmha.errors import UserError
from kvmha.features.site import double_run, link, pull_alerts, pull_maintenance
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.pull_round import FAILED, LEFT, PullOutcome, PullResult, PullRound
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.store.files import SITE_YAML


def has_turn(standby: Standby) -> bool:
    """Tell whether this node pulls by the timer. While none can, the replicas' ages tell. Raises CommandError."""
    try:
        return not standby.choose_node()
    except UserError:
        return False


def pass_turn(standby: Standby) -> None:
    """Do what is left for a node that does not pull: it may have sent an alert when it did."""
    with contextlib.suppress(UserError, CommandError):
        pull_alerts.send_ends(standby)


def run_due_work(standby: Standby, operation: Operation) -> Iterator[PullOutcome]:
    """Yield what comes of each step; the others go on if the other site is lost. Raises UserError, CommandError."""
    is_machine = SITE_YAML.exists(standby.host)
    if is_machine:
        yield from pull_maintenance.back_up_guests(standby, operation)
    try:
        yield from PullRound(standby, is_due=True).run(operation)
    except FAILURES as error:
        state = standby.read_state()
        result: PullResult = FAILED if state.replicas or not state.moved else LEFT
        yield PullOutcome(guest=standby.settings.of or "", result=result, message=f"not pulled: {error}")
    if operation.proceed(by_transaction=True):
        link.record_clock(standby)
        double_run.query_home(standby)
        pull_alerts.send_alerts(standby)
        pull_alerts.send_ends(standby)
    if is_machine:
        yield from pull_maintenance.maintain_repository(standby, operation)
