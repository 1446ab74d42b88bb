"""kvmha backup: back up guests, and show how old their backups are."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.actions.backup_store import repository
from kvmha.cli import output
from kvmha.cli.backups.backup_choice import format_ahead, format_disks, read_settings
from kvmha.features.backup.backup_status import read_status
from kvmha.host import Host, dates
from kvmha.policy.backups import backup_records, backup_upkeep
from kvmha.policy.backups.backup_plan import GuestBackupState
from kvmha.policy.backups.backup_upkeep import RepositoryState, format_done
from kvmha.policy.backups.renamed_backups import is_same_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.formats import format_age
from kvmha.policy.values.units import DAY_S
from kvmha.record import plain

NOT_WELL = 1
"""The exit code if a guest has no backup, or one that is too old."""

LIST_TIMEOUT_S = 120.0


def print_status(args: argparse.Namespace, host: Host) -> int:
    """Print the state of each guest's backups, and of the repositories."""
    status = read_status(host)
    known = status.known
    stored = status.stored
    states = status.guests
    places = status.repositories
    now = status.at
    problem = status.repository_error
    failure = known.upkeep.failure
    if args.json:
        values = {"repository": known.settings.repository, "repository_error": problem, "upkeep_error": failure}
        more = {"repositories": plain(places), "dated_ahead": plain(stored.ahead), "foreign": plain(stored.foreign)}
        rows = [{**plain(state), "is_well": state.is_well} for state in states]
        print(json.dumps({**values, "guests": rows, **more}, indent=2))
    else:
        lines = [format_state(state, now) for state in states] or ["no guest is backed up"]
        lines += [f"{each.guest}: not backed up: " + repository.format_foreign(each) for each in stored.foreign]
        lines += [*map(format_ahead, stored.ahead), *map(_format_repository, places)]
        if problem:
            lines.append(f"{known.settings.repository}: {problem}; the ages shown are from the cluster's own records")
        if failure:
            lines.append(
                f"maintenance of the repositories: failed {format_age(now - known.upkeep.failed_at)}: {failure}"
            )
        print(*lines, sep="\n")
    return 0 if status.is_well else NOT_WELL


def _format_repository(place: RepositoryState) -> str:
    parts = [format_done("verified", place.verified_age_s) + (", overdue" if place.is_verify_overdue else "")]
    if place.name == backup_upkeep.OFFSITE:
        parts.insert(0, format_done("copied", place.copied_age_s) + (", overdue" if place.is_copy_overdue else ""))
    if place.damage:
        parts.append(f"damaged: {place.damage} (see backup.md, Repair a repository)")
    return f"{place.address}: {', '.join(parts)}"


def format_state(state: GuestBackupState, now: float) -> str:
    """Return the line about a guest: its backup, its proof, and what comes next."""
    if state.last is None:
        parts = ["no backup yet"]
    else:
        suffix = "" if state.last.is_frozen else " without frozen file systems"
        suffix = " while it was stopped" if state.last.was_stopped else suffix
        parts = [f"backed up {format_age(state.age_s or 0.0)}{suffix}"]
        if state.is_overdue:
            parts.append("overdue since its stop" if state.lacks_last_writes else "overdue")
        parts += filter(None, (state.last.warning, _format_proof(state, now)))
    if state.failure:
        parts.append(f"the last try failed: {state.failure}")
    if state.running_since is not None:
        parts.append(f"{state.node} has been making one since {_format_when(state.running_since, now)}")
    elif state.next_at is None:
        parts.append(f"no node makes the next backup: {state.obstacle}")
    else:
        when = "now" if state.next_at <= now else f"at {_format_when(state.next_at, now)}"
        parts.append(f"{state.node} makes the {'first' if state.last is None else 'next'} {when}")
    return f"{state.guest}: {', '.join(parts)}"


def _format_proof(state: GuestBackupState, now: float) -> str:
    proof = state.proof
    if proof is None:
        return "never started from it"
    age = format_age(now - proof.at)
    if not proof.has_passed:
        return f"{'did not start' if proof.has_failed else 'not known whether it started'} from it {age} ({proof.said})"
    word = "answered" if proof.state == backup_records.ANSWERS else "booted"
    return f"{word} from it {age} after {proof.seconds:.0f} s" + (f" ({proof.said})" if proof.said else "")


def _format_when(at: float, now: float) -> str:
    """Return a time of the day, with its date if that is not within a day."""
    return dates.format_local(at, dates.CLOCK_MINUTE if abs(at - now) < DAY_S else dates.MINUTE)


COLUMNS = ("made at", "id", "disks", "file systems", "")


def print_backups(args: argparse.Namespace, host: Host) -> int:
    """Print the backups of a guest that the repository has, or its guests."""
    if args.guest is None:
        from kvmha.cli.backups import backup_recovery

        return backup_recovery.print_guests(args, host)
    settings = read_settings(args, host)
    backups = repository.list_backups(host, settings, args.guest, timeout=LIST_TIMEOUT_S)
    if args.json:
        print(json.dumps(plain(backups), indent=2))
    elif backups:
        output.print_table(COLUMNS, (_table_row(backup, backups[-1], host.wall_clock()) for backup in backups))
    else:
        print(f"kvmha: {args.guest}: no backup in {settings.repository}", file=sys.stderr)
    return 0 if backups else NOT_WELL


def _table_row(backup: Backup, last: Backup, now: float) -> tuple[str, ...]:
    is_ahead = not backup_records.is_past(backup.at, now)
    notes = {
        "by hand": backup.is_by_hand,
        "protected": backup.is_protected,
        "kept aside": backup.is_aside,
        "dated in the future": is_ahead,
        f"another guest, UUID {backup.uuid}": not is_same_guest(backup.uuid, last.uuid),
    }
    state = "frozen" if backup.is_frozen else "as after a power cut"
    return (
        dates.format_local(backup.at),
        backup.id[:8],
        format_disks(backup),
        state,
        ", ".join(note for note in notes if notes[note]),
    )
