"""kvmha backup: back up guests, and show how old their backups are."""

from __future__ import annotations

import json
import sys
import time

from kvmha.backup import cluster_records, repository, schedule
from kvmha.backup.repository import StoredState
from kvmha.cli import output
from kvmha.cli.backup_choice import format_ahead, format_made_at, read_settings
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy import backup_plan, backup_records, backup_upkeep
from kvmha.policy.backup_upkeep import format_done
from kvmha.policy.fencing_proof import format_age
from kvmha.policy.formats import format_bytes
from kvmha.record import plain
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.policy.backup_plan import GuestBackupState
    from kvmha.policy.backup_upkeep import RepositoryState
    from kvmha.policy.stored_backups import Backup

NOT_WELL = 1
"""The exit code if a guest has no backup, or one that is too old."""

STATUS_TIMEOUT_S = 15.0
"""Seconds for the repository; without its answer the status has what the cluster knows."""

LIST_TIMEOUT_S = 120.0


def print_status(args: argparse.Namespace, host: Host) -> int:
    """Print the state of each guest's backups, and of the repositories."""
    try:
        snapshot = schedule.gather_snapshot(host)
    except CommandError as error:
        raise no_answer_error(error) from None
    known, problem = snapshot.backups, ""
    if known is None:
        raise UserError(cluster_records.NOT_SET_UP)
    stored = StoredState(last=known.backups)
    try:
        repository.refuse_missing_programs(host)
        guests = [guest.name for guest in snapshot.guests if known.settings.of_guest(guest.name).every_s]
        stored = repository.read_state(host, known, guests, timeout=STATUS_TIMEOUT_S)
    except (CommandError, UserError) as error:
        problem = str(error)
    known, now, failure = known.with_stored(stored.last), host.wall_clock(), known.upkeep.failure
    states = backup_plan.judge_backups(
        snapshot.replace(backups=known), now=now, utc_offset_s=schedule.local_offset_s(now)
    )
    places = backup_upkeep.judge_repositories(known, now=now)
    if args.json:
        values = {"repository": known.settings.repository, "repository_error": problem, "upkeep_error": failure}
        more = {"repositories": plain(places), "dated_ahead": plain(stored.ahead), "foreign": plain(stored.foreign)}
        rows = [{**plain(state), "is_well": state.is_well} for state in states]
        print(json.dumps({**values, "guests": rows, **more}, indent=2))
    else:
        lines = [format_state(state, now) for state in states] or ["no guest is backed up"]
        lines += [f"{each.guest}: not backed up: {repository.format_foreign(each)}" for each in stored.foreign]
        lines += [*map(format_ahead, stored.ahead), *map(_format_repository, places)]
        if problem:
            lines.append(f"{known.settings.repository}: {problem}; the ages are those that the cluster knows")
        if failure:
            lines.append(f"upkeep of the repositories: failed {format_age(now - known.upkeep.failed_at)}: {failure}")
        print(*lines, sep="\n")
    is_well = all(state.is_well for state in states) and not any(place.problem for place in places)
    return 0 if is_well and not (problem or failure or stored.foreign) else NOT_WELL


def _format_repository(place: RepositoryState) -> str:
    parts = [format_done("verified", place.verified_age_s) + ", overdue" * place.is_verify_overdue]
    if place.name == backup_upkeep.OFFSITE:
        parts.insert(0, format_done("copied", place.copied_age_s) + ", overdue" * place.is_copy_overdue)
    if place.damage:
        parts.append(f"damaged: {place.damage} (see backup.md, Repair a repository)")
    return f"{place.address}: {', '.join(parts)}"


def format_state(state: GuestBackupState, now: float) -> str:
    """Return the line about a guest: its backup, its proof, and what comes next."""
    if state.last is None:
        parts = ["no backup yet"]
    else:
        suffix = "" if state.last.is_frozen else " without frozen file systems"
        parts = [f"backed up {format_age(state.age_s or 0.0)}{suffix}{', overdue' if state.is_overdue else ''}"]
        parts += filter(None, (state.last.warning, _format_proof(state, now)))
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
        return f"{'did not start' if proof.has_failed else 'not known whether it started'} from it {age} ({proof.said})"
    word = "answered" if proof.state == backup_records.ANSWERS else "booted"
    return f"{word} from it {age} after {proof.seconds:.0f} s" + (f" ({proof.said})" if proof.said else "")


def _format_time(at: float, now: float) -> str:
    """Return a time of the day, with its date if that is not within a day."""
    return time.strftime("%H:%M" if abs(at - now) < backup_plan.DAY_S else "%Y-%m-%d %H:%M", time.localtime(at))


COLUMNS = ("made at", "id", "disks", "file systems", "")


def print_backups(args: argparse.Namespace, host: Host) -> int:
    """Print the backups of a guest that the repository has."""
    settings = read_settings(args, host)
    backups = repository.list_backups(host, settings, args.guest, timeout=LIST_TIMEOUT_S)
    if args.json:
        print(json.dumps(plain(backups), indent=2))
    elif backups:
        output.print_table(COLUMNS, (_table_row(backup, host.wall_clock()) for backup in backups))
    else:
        print(f"kvmha: {args.guest}: no backup in {settings.repository}", file=sys.stderr)
    return 0 if backups else NOT_WELL


def _table_row(backup: Backup, now: float) -> tuple[str, ...]:
    disks = ", ".join(f"{target} {format_bytes(size)}" for target, size in sorted(backup.disks.items()))
    is_ahead = not backup_records.is_past(backup.at, now)
    notes = {"by hand": backup.is_by_hand, "protected": backup.is_protected, "dated ahead": is_ahead}
    state = "frozen" if backup.is_frozen else "as after a power cut"
    return format_made_at(backup), backup.id[:8], disks, state, ", ".join(note for note in notes if notes[note])
