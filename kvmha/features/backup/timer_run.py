"""What kvmha-backup.timer does on a node: due backups, maintenance of the repositories, one start from a backup."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.guest_data import live_cluster
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.backup import alerts, maintenance, node_work, proof_schedule, run, schedule
from kvmha.features.backup.proof_schedule import ProofOutcome
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import CommandError, Host
from kvmha.policy.backups import backup_plan, backup_upkeep
from kvmha.problem import Problem
from kvmha.tools.systemd import timer_rest

REQUEST = schedule.RunRequest(make=run.back_up_guest, is_by_timer=True)

STEP_S = 60
"""Seconds between the moments at which a rest is tested; a window is open for that long at least."""


def run_due_work(
    host: Host, on_backup: Callable[[BackupOutcome], object], on_problem: Callable[[Problem], object]
) -> ProofOutcome | None:
    """Do what is due, and send its alerts; return the outcome of a proof, if one was due.

    Raises UserError, CommandError.
    """

    def make_backups() -> None:
        for outcome in schedule.make_due_backups(host, REQUEST):
            on_backup(outcome)
            alerts.send_for_backup(host, outcome)

    rest = timer_rest.TimerRest(host, timer_rest.BACKUP)
    make_backups()
    for problem in maintenance.maintain_repositories(host, make_backups):
        on_problem(problem)
        alerts.send_for_maintenance(host, problem)
    proven = proof_schedule.prove_due_backup(host)
    if proven is not None:
        alerts.send_for_proof(host, proven)
    alerts.send_ends(host)
    if rest.is_possible:
        with contextlib.suppress(CommandError, UserError):
            rest.last_until(_find_end_of_rest(host))
    return proven


def _find_end_of_rest(host: Host) -> float:
    """Return a time before which nothing becomes due on this node, unless the configuration or its guests change."""
    now = host.wall_clock()
    known = cluster_records.read(host)
    document = LiveCluster(host, timeout=cluster_records.CLUSTER_TIMEOUT_S).document
    if not node_work.is_idle(host) or node_work.list_marks(host, document.root):
        return now
    if known is None:
        return now + timer_rest.LONGEST_S
    guests = cluster_source.gather_live_snapshot(host).guests
    saved = [guest for guest in guests if known.settings.of_guest(guest.name).every_s]
    own = [guest.name for guest in saved if live_cluster.may_run_here(host, document, guest)]
    # Which node backs up a stopped guest changes with the state of the others.
    own += [guest.name for guest in saved if not guest.nodes and guest.name not in known.kept_stopped]
    provable = [guest.name for guest in saved] if proof_schedule.can_prove(host) else []
    for at in (now + seconds for seconds in range(0, timer_rest.LONGEST_S + 1, STEP_S)):
        offset_s = schedule.local_offset_s(at)
        if (
            any(backup_plan.next_time(known, guest, now=at, utc_offset_s=offset_s) <= at for guest in own)
            or backup_upkeep.list_due_tasks(known, now=at, utc_offset_s=offset_s)
            or backup_plan.choose_proofs(known, provable, now=at, utc_offset_s=offset_s)
        ):
            return at - STEP_S
    return now + timer_rest.LONGEST_S


def plan_due_work(host: Host, on_backup: Callable[[BackupOutcome], object]) -> list[str]:
    """Check the due backups, and return a line for each other task that is due already; change nothing."""
    for outcome in schedule.make_due_backups(host, REQUEST.replace(is_dry_run=True)):
        on_backup(outcome)
    unproven = proof_schedule.choose_due_guest(host)
    proofs = [f"{unproven}: would be started from its backup"] if unproven else []
    return [*maintenance.describe_due_tasks(host), *proofs]
