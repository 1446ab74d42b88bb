"""kvmha backup: back up guests, and show how old their backups are."""

from __future__ import annotations

import json
import sys
import time

from kvmha.backup import cluster_records, repository, schedule
from kvmha.cli import output
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy import backup_plan, backup_records
from kvmha.policy.fencing_proof import format_age
from kvmha.record import plain
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.backup.store import Backup
    from kvmha.host import Host
    from kvmha.policy.backup_plan import GuestBackupState

NOT_WELL = 1
"""The exit code if a guest has no backup, or one that is too old."""

STATUS_TIMEOUT_S = 15.0
"""Seconds for the repository; without its answer the status has what the cluster knows."""

LIST_TIMEOUT_S = 120.0


def print_status(args: argparse.Namespace, host: Host) -> int:
    """Print the state of each guest's backups."""
    try:
        snapshot = schedule.gather_snapshot(host)
    except CommandError as error:
        raise no_answer_error(error) from None
    known, problem = snapshot.backups, ""
    if known is None:
        raise UserError(cluster_records.NOT_SET_UP)
    try:
        known = known.with_stored(repository.read_last_backups(host, known.settings, timeout=STATUS_TIMEOUT_S))
    except (CommandError, UserError) as error:
        problem = str(error)
    now = host.wall_clock()
    states = backup_plan.judge_backups(
        snapshot.replace(backups=known), now=now, utc_offset_s=schedule.local_offset_s(now)
    )
    failure = known.upkeep.failure
    if args.json:
        guests = [{**plain(state), "is_well": state.is_well} for state in states]
        values = {"repository": known.settings.repository, "repository_error": problem, "upkeep_error": failure}
        print(json.dumps({**values, "guests": guests}, indent=2))
    else:
        for state in states:
            print(format_state(state, now))
        if not states:
            print("no guest is backed up")
        if problem:
            print(f"{known.settings.repository}: {problem}; the ages are those that the cluster knows")
        if failure:
            print(f"upkeep of the repositories: failed {format_age(now - known.upkeep.failed_at)}: {failure}")
    return 0 if all(state.is_well for state in states) and not problem and not failure else NOT_WELL


def format_state(state: GuestBackupState, now: float) -> str:
    """Return the line about a guest: its backup, its proof, and what comes next."""
    if state.last is None:
        parts = ["no backup yet"]
    else:
        suffix = "" if state.last.is_frozen else " without frozen file systems"
        parts = [f"backed up {format_age(state.age_s or 0.0)}{suffix}{', overdue' if state.is_overdue else ''}"]
        parts.append(_format_proof(state, now))
    if state.failure:
        parts.append(f"the last try failed: {state.failure}")
    if state.running_since is not None:
        parts.append(f"{state.node} has been making one since {_format_time(state.running_since, now)}")
    elif state.next_at is None:
        parts.append(f"nobody makes the next: {state.obstacle}")
    else:
        when = "now" if state.next_at <= now else f"at {_format_time(state.next_at, now)}"
        parts.append(f"{state.node} makes the {'first' if state.last is None else 'next'} {when}")
    return f"{state.guest}: {', '.join(parts)}"


def _format_proof(state: GuestBackupState, now: float) -> str:
    proof = state.proof
    if proof is None:
        return "never started from it"
    age = format_age(now - proof.at)
    if not proof.has_passed:
        return f"did not start from it {age} ({proof.said})"
    word = "answered" if proof.state == backup_records.ANSWERS else "booted"
    return f"{word} from it {age} after {proof.seconds:.0f} s" + (f" ({proof.said})" if proof.said else "")


def _format_time(at: float, now: float) -> str:
    """Return a time of the day, with its date if that is not within a day."""
    return time.strftime("%H:%M" if abs(at - now) < backup_plan.DAY_S else "%Y-%m-%d %H:%M", time.localtime(at))


COLUMNS = ("made at", "id", "disks", "file systems")


def print_backups(args: argparse.Namespace, host: Host) -> int:
    """Print the backups of a guest that the repository has."""
    settings = cluster_records.read_known(host).settings
    backups = repository.list_backups(host, settings, args.guest, timeout=LIST_TIMEOUT_S)
    if args.json:
        print(json.dumps(plain(backups), indent=2))
    elif backups:
        output.print_table(COLUMNS, map(_table_row, backups))
    else:
        print(f"kvmha: {args.guest}: no backup in {settings.repository}", file=sys.stderr)
    return 0 if backups else NOT_WELL


def _table_row(backup: Backup) -> tuple[str, ...]:
    made_at = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(backup.at))
    disks = ", ".join(f"{target} {size / (1 << 30):.1f} GiB" for target, size in sorted(backup.disks.items()))
    return made_at, backup.id[:8], disks, "frozen" if backup.is_frozen else "as after a power cut"
