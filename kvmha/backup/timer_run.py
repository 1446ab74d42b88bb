"""What kvmha-backup.timer does on a node: due backups, maintenance of the repositories, one start from a backup."""

from __future__ import annotations

from kvmha.backup import alerts, maintenance, proof_schedule, run, schedule

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.backup.maintenance import MaintenanceProblem
    from kvmha.backup.proof_schedule import ProofOutcome
    from kvmha.backup.schedule import BackupOutcome
    from kvmha.host import Host


ORDER = schedule.RunOrder(make=run.back_up_guest, check=run.check_guest, is_by_timer=True)


def run_due_work(
    host: Host, on_backup: Callable[[BackupOutcome], object], on_problem: Callable[[MaintenanceProblem], object]
) -> ProofOutcome | None:
    """Do what is due, and send its alerts; return the outcome of a proof, if one was due.

    Raises UserError, CommandError.
    """

    def make_backups() -> None:
        for outcome in schedule.make_due_backups(host, ORDER):
            on_backup(outcome)
            alerts.send_for_backup(host, outcome)

    make_backups()
    for problem in maintenance.maintain_repositories(host, make_backups):
        on_problem(problem)
        alerts.send_for_maintenance(host, problem)
    proven = proof_schedule.prove_due_backup(host)
    if proven is not None:
        alerts.send_for_proof(host, proven)
    return proven


def plan_due_work(host: Host, on_backup: Callable[[BackupOutcome], object]) -> list[str]:
    """Check the due backups, and return a line for each other task that is due already; change nothing."""
    for outcome in schedule.make_due_backups(host, ORDER.replace(is_dry_run=True)):
        on_backup(outcome)
    unproven = proof_schedule.choose_due_guest(host)
    proofs = [f"{unproven}: would be started from its backup"] if unproven else []
    return [*maintenance.describe_due_tasks(host), *proofs]
