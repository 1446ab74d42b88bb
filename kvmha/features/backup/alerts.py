"""Alerts about failed or unusual backups, damaged repositories, and guests that do not start from their backups."""

from __future__ import annotations

from kvmha import alert
from kvmha.actions.backup_store import cluster_records
from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.alert import open_alerts
from kvmha.features.backup.maintenance import NEW_DAMAGE, describe
from kvmha.features.backup.proof_schedule import ProofOutcome
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import Host
from kvmha.policy.backups.backup_plan import ClusterBackups
from kvmha.problem import Problem
from kvmha.remedy import advise, problem_of

FAILED = "backup-failed"
NOT_STARTED = "backup-not-started"


def send_for_backup(host: Host, outcome: BackupOutcome) -> None:
    """Send the alert about a backup, if one is due."""
    guest = outcome.guest
    if outcome.is_alert_due and outcome.record is not None:
        alert.tell(host, Problem(code="backup-unusual", subject=guest, said=f"backup: {outcome.record.warning}"))
    elif outcome.is_alert_due:
        message = "its newest backup is too old, and a new backup has failed: " + outcome.failure
        open_alerts.tell(host, "backup", Problem(code=FAILED, subject=guest, said=message))


def send_for_maintenance(host: Host, problem: Problem) -> None:
    """Send the alert about a damaged repository, if one is due."""
    if problem.code == NEW_DAMAGE:
        remedy = "see " + advise("kvmha backup status")
        open_alerts.tell(host, "backup", problem.replace(said=problem_of(describe(problem)), remedy=remedy))


def send_for_proof(host: Host, outcome: ProofOutcome) -> None:
    """Send the alert about a guest that did not start from its backup, if one is due."""
    if outcome.is_alert_due and outcome.proof is not None:
        message = problem_of(format_proof(outcome.guest, outcome.proof))
        open_alerts.tell(host, "backup", Problem(code=NOT_STARTED, subject=outcome.guest, said=message))


def send_ends(host: Host) -> None:
    """Say which of this node's alerts are over. Raises UserError, CommandError."""
    open_alerts.send_ends(host, "backup", lambda problem: _is_lasting(cluster_records.read(host), problem))


def _is_lasting(known: ClusterBackups | None, problem: Problem) -> bool:
    guest = problem.subject
    if known is None:
        return False
    if problem.code == FAILED:
        return guest in known.backups and bool(known.backups[guest].failed_at)
    if problem.code == NOT_STARTED:
        return guest in known.proofs and not known.proofs[guest].has_passed
    return bool(known.upkeep.damage or known.upkeep.offsite_damage)
