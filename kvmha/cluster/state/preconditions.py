"""What the operator requires before a drill or an update runs on this cluster: a time of the day, a fresh backup.

/etc/kvmha/drill.conf has one setting per line; options of the command line override it::

    window 22:00-04:00
    backup-command /usr/local/sbin/backup-is-fresh
    backup-file /srv/backup/last.stamp
    backup-age 24
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.nodes import readiness
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.drills.drill_gates import GATES, BackupState, DrillContext, judge_own_backups
from kvmha.policy.values import time_window
from kvmha.policy.values.formats import format_age
from kvmha.policy.values.units import HOUR_S
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.store.files import DRILL_CONF

DEFAULT_AGE_H = 24.0
MAX_AGE_H = 24.0 * 365

COMMAND_TIMEOUT_S = 60.0
"""Seconds that the operator's own command may take."""

STAT_TIMEOUT_S = 10.0


class Preconditions(Record):
    """What is required; empty for what is not."""

    window: str = ""
    backup_command: str = ""
    backup_file: str = ""
    backup_age_h: float = DEFAULT_AGE_H


def read_preconditions(host: Host) -> Preconditions:
    """Return the settings of the file, if there is one. Raises UserError: no setting is ignored."""
    try:
        text = host.read_user_text(DRILL_CONF.path)
    except FileNotFoundError:
        return Preconditions()
    except OSError as error:
        raise UserError(about(DRILL_CONF.path, f"cannot read: {error.strerror}")) from error
    values: dict[str, str] = {}
    for number, line in enumerate(text.splitlines(), 1):
        fields = line.strip().split(None, 1)
        if not fields or fields[0].startswith("#"):
            continue
        name = fields[0].replace("-", "_")
        if name not in ("window", "backup_command", "backup_file", "backup_age") or len(fields) < 2:
            raise UserError(
                f"{DRILL_CONF.path}:{number}: invalid setting: {line.strip()} "
                "(expected window, backup-command, backup-file or backup-age, and a value)"
            )
        if "\ufffd" in line:
            raise UserError(f"{DRILL_CONF.path}:{number}: not UTF-8 (save the file as UTF-8)")
        values[name] = fields[1].strip()
    return override(Preconditions(), prefix=f"{DRILL_CONF.path}: ", **values)


def override(
    preconditions: Preconditions,
    *,
    prefix: str,
    window: str = "",
    backup_command: str = "",
    backup_file: str = "",
    backup_age: str = "",
) -> Preconditions:
    """Return preconditions with some replaced; ``prefix`` begins the message about an invalid one. Raises UserError."""
    if window and time_window.parse_window(window) is None:
        raise UserError(f"{prefix}window: invalid time: {window} (expected HH:MM-HH:MM, as 22:00-04:00)")
    age = preconditions.backup_age_h
    if backup_age:
        age = float(backup_age) if backup_age.replace(".", "", 1).isdecimal() else 0.0
        if not 0 < age <= MAX_AGE_H:
            raise UserError(f"{prefix}backup-age: invalid number of hours: {backup_age} (expected up to {MAX_AGE_H:g})")
    return Preconditions(
        window=window or preconditions.window,
        backup_command=backup_command or preconditions.backup_command,
        backup_file=backup_file or preconditions.backup_file,
        backup_age_h=age,
    )


def gather_surroundings(access: NodeAccess, preconditions: Preconditions, snapshot: ClusterSnapshot) -> DrillContext:
    """Return what the gates need beside the cluster itself; every node is asked."""
    host = access.host
    answers = {node.name: readiness.query_readiness(access, node.name) for node in snapshot.members}
    return DrillContext(
        here=access.here,
        now=host.wall_clock(),
        minute=_minute_of_day(host),
        window=preconditions.window,
        operations={node: answer.operations for node, answer in answers.items()},
        unreached={node: answer.why for node, answer in answers.items() if answer.why},
        drills={node: answer.drill for node, answer in answers.items() if answer.drill and node != access.here},
        backup=check_backup(host, preconditions, snapshot),
    )


def _minute_of_day(host: Host) -> int:
    now = time.localtime(host.wall_clock())
    return now.tm_hour * 60 + now.tm_min


def check_backup(host: Host, preconditions: Preconditions, snapshot: ClusterSnapshot) -> BackupState | None:
    """Return whether there is a fresh backup; None if none is required, and the cluster makes none."""
    own = judge_own_backups(snapshot, now=host.wall_clock())
    checks = [own] if own is not None else []
    if preconditions.backup_command:
        checks.append(_run_backup_command(host, preconditions.backup_command))
    if preconditions.backup_file:
        checks.append(_check_backup_file(host, preconditions.backup_file, preconditions.backup_age_h))
    return min(checks, key=lambda check: check.is_fresh, default=None)


def _run_backup_command(host: Host, command: str) -> BackupState:
    try:
        done = host.run("/bin/sh", "-c", command, timeout=COMMAND_TIMEOUT_S, ok=None)
    except CommandTimeout:
        return BackupState(is_fresh=False, said=f"{command}: still running after {COMMAND_TIMEOUT_S:g} s")
    except CommandError as error:
        return BackupState(is_fresh=False, said=str(error))
    lines = [line.strip() for line in (done.out or done.err).splitlines() if line.strip()]
    last = f": {lines[-1][:120]}" if lines else ""
    return BackupState(is_fresh=done.rc == 0, said=f"{command}: exited with {done.rc}{last}")


def _check_backup_file(host: Host, path: str, age_h: float) -> BackupState:
    # A file of a server that is away would keep a plain stat waiting for ever.
    try:
        done = host.run("stat", "--format=%Y", "--", path, timeout=STAT_TIMEOUT_S)
        age = host.wall_clock() - int(done.out.strip())
    except (CommandError, ValueError) as error:
        return BackupState(is_fresh=False, said=f"{path}: {error}")
    message = f"{path}: written {format_age(age)} (limit: {age_h:g} hours)"
    return BackupState(is_fresh=age <= age_h * HOUR_S, said=message)


def check_gate_names(names: Iterable[str]) -> None:
    """Raise UserError if a gate that is to be overridden does not exist."""
    for name in names:
        if name not in GATES:
            raise no_such("gate", name, GATES, option="--override")
