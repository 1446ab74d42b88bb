"""kvmha tasks: who ran which command, and how it ended."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.actions.command_frame import cluster_tasks, tasks
from kvmha.cli.output import print_table
from kvmha.errors import UserError
from kvmha.host import Host, dates
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.unfinished_work import describe
from kvmha.policy.values.formats import format_duration
from kvmha.record import plain
from kvmha.remedy import with_remedy

COLUMNS = ("started", "time", "node", "user", "command", "result")

MOST_GUESTS = 3
"""So many are named in a row."""

INCOMPLETE = 1


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the tasks of all nodes that can be asked, and name the others."""
    if args.guest is not None and not args.guest.strip():
        raise UserError("--guest: no name given")
    if args.limit < 0:
        raise UserError(f"--limit: not valid: {args.limit} (expected a number such as 100)")
    gather = cluster_tasks.list_own if args.here else cluster_tasks.gather
    found = gather(NodeAccess(host), args.guest or "", args.limit)
    if args.json:
        print(json.dumps(plain(found), indent=2))
    elif found.tasks:
        print_table(COLUMNS, (_format_row(task, host.wall_clock()) for task in found.tasks))
    else:
        print("no tasks")
    if not args.json:
        for work in found.unfinished:
            since = f", since {dates.format_local(work.since)}" if work.since else ""
            print(_printable(f"unfinished{since}: " + describe(work)))
    sys.stdout.flush()
    for node, why in found.unreached.items():
        print(f"kvmha: {node}: cannot be asked, so its tasks are missing: {why}", file=sys.stderr)
    return INCOMPLETE if found.unreached else 0


def _format_row(task: tasks.Task, now: float) -> tuple[str, ...]:
    is_running = task.result == tasks.RUNNING
    until = now if is_running else task.ended_at
    guests = ",".join(task.guests[:MOST_GUESTS]) + (",..." if len(task.guests) > MOST_GUESTS else "")
    note = f"process {task.pid}" if is_running else task.remedy
    cells = (
        dates.format_local(task.started_at),
        "-" if until is None else format_duration(until - task.started_at),
        task.node,
        task.user,
        " ".join(filter(None, (task.verb, guests, task.details))),
        with_remedy(task.result, note),
    )
    return tuple(map(_printable, cells))


def _printable(text: str) -> str:
    """Return what somebody has typed so that it cannot drive the reader's terminal."""
    return "".join(sign if sign.isprintable() else "?" for sign in text)
