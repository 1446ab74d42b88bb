"""Back up guests now, each on the node on which it runs."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence

from kvmha.actions.admission.author import list_author_variables
from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.store import BackupRequest
from kvmha.actions.command_frame.frame import operate, step_environment
from kvmha.actions.command_frame.progress import Say
from kvmha.cluster.state import cluster_source
from kvmha.errors import UserError, no_such
from kvmha.features.backup import alerts, run, schedule
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import CommandError, Host
from kvmha.host.interruption import Interruptible
from kvmha.nodes import calls
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Request
from kvmha.policy.backups import backup_plan
from kvmha.policy.cluster.claims import READ
from kvmha.record import Record
from kvmha.remedy import about, without_subject
from kvmha.tools.systemd import background


class ManualBackup(Record):
    """The arguments of ``back_up_guests`` for one guest."""

    guest: str
    is_full: bool
    override: bool
    is_dry_run: bool


BACK_UP = Call("backup-run", ManualBackup, BackupOutcome)


@BACK_UP.answered_by
def _answer(host: Host, job: ManualBackup) -> BackupOutcome:
    background.yield_to_guests(host)
    with Interruptible():
        (outcome,) = back_up_guests(
            host, [job.guest], calls.say, is_full=job.is_full, override=job.override, is_dry_run=job.is_dry_run
        )
    return outcome


def back_up_guests(
    host: Host, names: Sequence[str], say: Say, *, is_full: bool, override: bool, is_dry_run: bool
) -> Iterator[BackupOutcome]:
    """Back up these guests, or without names all that have backups; yield each outcome.

    Raises UserError, also if a guest that is named alone has a claim on it; CommandError.
    """
    snapshot = cluster_source.gather_live_snapshot(host)
    if snapshot.backups is None:
        raise UserError(cluster_records.NOT_SET_UP)
    settings = snapshot.backups.settings
    all_names = [guest.name for guest in snapshot.guests]
    for name in names:
        if name not in all_names:
            raise no_such("guest", name, all_names)
    chosen = names or [name for name in all_names if settings.of_guest(name).every_s]
    access = NodeAccess(host)
    make = functools.partial(run.back_up_guest, request=BackupRequest(is_full=is_full, is_by_hand=True), say=say)
    run_request = schedule.RunRequest(make=make, override=override, is_dry_run=is_dry_run)
    for guest in [guest for guest in snapshot.guests if guest.name in chosen]:
        if guest.is_at_other_site and not guest.nodes:
            if not names:
                # Its old disks here would become its newest backup.
                say(f"{guest.name}: skipped: it has left for another site, which backs it up")
                continue
            say(f"{guest.name}: it has left for another site, so this backup lacks what it has written there")
        node, obstacle = backup_plan.choose_node(snapshot, guest) if guest.nodes else (access.here, "")
        if obstacle:
            yield BackupOutcome(guest=guest.name, failure=obstacle)
        elif node != access.here:
            if len(names) == 1:
                # The other node's refusal would count as a failed backup.
                with operate(host, "backup run", guest.name, kind=READ, is_dry_run=True):
                    calls.refuse_old_nodes(access, [node])
            say(f"{guest.name}: runs on {node}, which makes the backup")
            request = ManualBackup(guest=guest.name, is_full=is_full, override=override, is_dry_run=is_dry_run)
            yield back_up_on_node(access, guest.name, node, BACK_UP, request, say)
        else:
            outcome = (schedule.make_backup if len(names) == 1 else schedule.try_backup)(host, guest.name, run_request)
            yield outcome
            # A failure needs no alert: the person who asked for the backup reads it.
            if outcome.record is not None:
                alerts.send_for_backup(host, outcome)


def back_up_on_node(
    access: NodeAccess, guest: str, node: str, call: Call[Request, BackupOutcome], request: Request, say: Say
) -> BackupOutcome:
    """Have another node back up a guest. That node also sends the alert, if one is due."""
    try:
        outcome = call.follow(access, node, request, say, format_launcher())
    except CommandError as error:
        return BackupOutcome(guest=guest, failure=about(node, without_subject(guest, error)))
    return outcome.replace(failure=outcome.failure and about(node, outcome.failure), is_alert_due=False)


def format_launcher() -> tuple[str, ...]:
    """Return the words that give a call this command's author, and make it a step of this command's frame."""
    variables = [*list_author_variables(), *(f"{name}={value}" for name, value in step_environment().items())]
    return ("env", *variables) if variables else ()
