"""Alerts about failed or unusual backups, damaged repositories, and guests that do not start from their backups."""

from __future__ import annotations

from kvmha import alert
from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.features.backup.maintenance import NEW_DAMAGE, describe
from kvmha.features.backup.proof_schedule import ProofOutcome
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import Host
from kvmha.problem import Problem
from kvmha.remedy import advise, with_remedy


def send_for_backup(host: Host, outcome: BackupOutcome) -> None:
    """Send the alert about a backup, if one is due."""
    guest = outcome.guest
    if outcome.is_alert_due and outcome.record is not None:
        alert.tell(host, "backup-unusual", guest, f"{guest}: backup: {outcome.record.warning}")
    elif outcome.is_alert_due:
        sentence = f"{guest}: its newest backup is too old, and a new backup has failed: " + outcome.failure
        alert.tell(host, "backup-failed", guest, sentence)


def send_for_maintenance(host: Host, problem: Problem) -> None:
    """Send the alert about a damaged repository, if one is due."""
    if problem.code == NEW_DAMAGE:
        sentence = with_remedy(describe(problem), "see " + advise("kvmha backup status"))
        alert.tell(host, problem.code, problem.subject, sentence)


def send_for_proof(host: Host, outcome: ProofOutcome) -> None:
    """Send the alert about a guest that did not start from its backup, if one is due."""
    if outcome.is_alert_due and outcome.proof is not None:
        alert.tell(host, "backup-not-started", outcome.guest, format_proof(outcome.guest, outcome.proof))
