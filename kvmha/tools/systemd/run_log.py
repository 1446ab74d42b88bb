"""What a node's journal tells of when resources ran there, and which times it covers.

The sentences are those of Pacemaker's controller, which logs each result that differs from the one before.
"""

from __future__ import annotations

import calendar
import json
import re

from kvmha.host import CommandFailed, Host
from kvmha.policy.guests import guest_state
from kvmha.policy.recovery import availability
from kvmha.policy.recovery.availability import EventKind, RunEvent, Window
from kvmha.tools.systemd.cluster_log import LogLine, parse_line

PAGE_LINES = 8000
MAX_LINES = 4 * PAGE_LINES
"""A page, and the events of all pages, each have to fit into the output of one command."""

TIMEOUT_S = 40.0

RESULTS_ARGV = (
    *("journalctl", "--reverse", f"--lines={PAGE_LINES}", "--output=json", "--all", "--no-pager"),
    *("--output-fields=MESSAGE,SYSLOG_IDENTIFIER", "--identifier=pacemaker-controld", "--identifier=pacemaker-fenced"),
    "--grep=Result of |state is now |Quorum (lost|acquired)|Operation '(reboot|off)' targeting ",
)
"""Prints the newest results, losses of nodes and of quorum, and fencings. Its exit code is 1 if there is none."""

BOOTS_ARGV = ("journalctl", "--list-boots", "--utc", "--no-pager")


MUTED = re.compile(r"""^\s*PCMK_log(?:facility=["']?none|priority=["']?(?:emerg|alert|crit|error|warning))\S*""", re.M)
"""The settings that keep the results out of the journal."""

_BOOT_TIME = re.compile(r"(\d{4})-(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d) UTC")

_RESULT = re.compile(
    r"Result of (?P<operation>\w+) operation for (?P<resource>\S+) on (?P<node>\S+): "
    r"(?P<result>[^(]*[^(\s])\s*(?:\((?P<reason>.*)\))?"
)

_DEGRADED = re.compile(r"degraded|might fail soon", re.IGNORECASE)
"""In the words for the exit code 190, of Pacemaker 2.1 and 3.0."""

OUT_OF_SERVICE = (
    *(guest_state.STUCK, guest_state.HANGS, guest_state.PAUSED_BY_IO_ERROR),
    *("is paused: its storage", "stands still:", ": service fails"),
)
"""In the monitor's reason, of a guest that the cluster leaves alone although it serves nobody."""

_AFTER_SUCCESS: dict[str, EventKind] = {
    "start": availability.RUNS,
    "probe": availability.RUNS,
    "monitor": availability.RUNS,
    "migrate_from": availability.ARRIVED,
    "migrate_to": availability.LEFT,
    "stop": availability.STOPPED,
}

_AFTER_FAILURE: dict[str, EventKind] = {"start": availability.START_FAILED, "monitor": availability.FAILED}


def read_results(host: Host) -> list[LogLine]:
    """Return the newest lines of ``RESULTS_ARGV``, MAX_LINES at most, the oldest first. Raises CommandError."""
    texts: list[str] = []
    while len(texts) < MAX_LINES:
        after = [f"--after-cursor={json.loads(text)['__CURSOR']}" for text in texts[-1:]]
        done = host.run(*RESULTS_ARGV, *after, timeout=TIMEOUT_S, ok=(0, 1))
        if done.rc and done.err.strip():
            raise CommandFailed(done)
        page = [text for text in done.out.split("\n") if text]
        texts += page
        if len(page) < PAGE_LINES:
            break
    return list(filter(None, map(parse_line, reversed(texts))))


def read_boots(host: Host) -> tuple[Window, ...]:
    """Return from when until when each boot has entries, the oldest first. Raises CommandError."""
    text = host.run(*BOOTS_ARGV, timeout=TIMEOUT_S).out
    rows = (_BOOT_TIME.findall(line) for line in text.splitlines())
    times = ([calendar.timegm(tuple(map(int, each))) for each in row] for row in rows)
    # The fractions of seconds are cut off.
    return tuple(Window(since=row[0], until=row[1] + 1) for row in times if len(row) == 2)


def parse_result(line: LogLine) -> RunEvent | None:
    """Return what a line tells of a resource; None if it tells nothing."""
    match = _RESULT.search(line.text)
    if match is None:
        return None
    operation, resource, node, result, reason = match.groups("")
    kind = _find_kind(operation, result.lower(), reason)
    if kind is None:
        return None
    is_trouble = kind in (availability.FAILED, availability.START_FAILED, availability.TROUBLE)
    cause = reason if _DEGRADED.search(result) else f"{operation} of {resource} failed on {node}: {reason or result}"
    return RunEvent(at=line.at, kind=kind, node=node, resource=resource, cause=cause if is_trouble else "")


def _find_kind(operation: str, result: str, reason: str) -> EventKind | None:
    if _DEGRADED.search(result):
        if reason.endswith(guest_state.PAUSED_ON_PURPOSE):
            return availability.PAUSED
        return availability.FAILED if any(words in reason for words in OUT_OF_SERVICE) else availability.RUNS
    if result in ("ok", "promoted"):
        return _AFTER_SUCCESS.get(operation)
    if operation == "probe":
        return availability.ABSENT if result == "not running" else None
    return None if result == "cancelled" else _AFTER_FAILURE.get(operation, availability.TROUBLE)
