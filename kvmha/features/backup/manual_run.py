"""Back up guests now, each on the node on which it runs."""

from __future__ import annotations

import functools
import json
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
from kvmha.nodes import relayed_messages
from kvmha.nodes.access import NodeAccess
from kvmha.policy import backup_plan, sent_changes
from kvmha.policy.claims import READ
from kvmha.store.decoding import from_plain

"""What each error of the command line begins with."""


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
    options = [
        *(["--full"] if is_full else []),
        *(["--override"] if override else []),
        *(["--dry-run"] if is_dry_run else []),
    ]
    make = functools.partial(run.back_up_guest, request=BackupRequest(is_full=is_full, is_by_hand=True), say=say)
    order = schedule.RunOrder(make=make, override=override, is_dry_run=is_dry_run)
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
                # Of the other node's refusal only the words would come back, and not its exit code.
                with operate(host, "backup run", guest.name, kind=READ, is_dry_run=True):
                    pass
            say(f"{guest.name}: runs on {node}, which makes the backup")
            yield back_up_on_node(access, guest.name, node, options, say)
        else:
            outcome = (schedule.make_backup if len(names) == 1 else schedule.try_backup)(host, guest.name, order)
            yield outcome
            # A failure needs no alert: the person who asked for the backup reads it.
            if outcome.record is not None:
                alerts.send_for_backup(host, outcome)


def back_up_on_node(
    access: NodeAccess, guest: str, node: str, options: Sequence[str], say: Say, *, variables: Sequence[str] = ()
) -> BackupOutcome:
    """Have another node back up a guest. That node also sends the alert, if one is due."""
    output = _NodeOutput(say)
    try:
        command = format_command(guest, "--json", *options, variables=variables)
        code = access.follow(node, *command, on_line=output.add_line)
    except CommandError as error:
        return BackupOutcome(guest=guest, failure=f"{node}: {error}")
    try:
        (values,) = json.loads("\n".join(output.json_lines))
        outcome = from_plain(BackupOutcome, values)
    except ValueError:
        return BackupOutcome(guest=guest, failure=f"{node}: {output.last_message or f'exited with {code}'}")
    return outcome.replace(failure=outcome.failure and f"{node}: {outcome.failure}", is_alert_due=False)


def format_command(guest: str, *options: str, variables: Sequence[str] = ()) -> tuple[str, ...]:
    """Return kvmha backup run for another node, as a step of this command if that is in a frame."""
    variables = [
        *variables,
        *list_author_variables(),
        *(f"{name}={value}" for name, value in step_environment().items()),
    ]
    return (*(("env", *variables) if variables else ()), "kvmha", "backup", "run", guest, *options)


class _NodeOutput:
    """The two streams of ``backup run --json`` on another node, which arrive as one."""

    def __init__(self, say: Say) -> None:
        self._say = say
        self._has_error = False
        self.json_lines: list[str] = []
        self.last_message = ""
        """The reason if the command ends without JSON."""

    def add_line(self, line: str) -> None:
        """Keep a line of the indented JSON list, or an error; pass any other line on, such as progress."""
        if line == "[" or (self.json_lines and line.startswith((" ", "]"))):
            self.json_lines.append(line)
        elif line.startswith(sent_changes.PREFIX):
            self._say(line)
        elif relayed_messages.is_error(line):
            self.last_message = relayed_messages.parse_error(line.strip())
            self._has_error = True
        elif line.strip():
            # An error may have more lines, of which the first has the reason.
            self.last_message = self.last_message if self._has_error else line.strip()
            self._say(line)
