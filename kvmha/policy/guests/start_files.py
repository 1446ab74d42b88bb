"""The files that guests need for a start and a node lacks, as the node tells it to the others.

Invariant: what a report does not say is not known. A report that is too old, of another version or unreadable says
nothing, and a guest that it does not name was not looked at; one that it names without files lacks none.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from kvmha.policy.values.formats import format_count
from kvmha.policy.values.units import CLOCK_AHEAD_S, HOUR_S
from kvmha.store.attributes import LOCK_TIMES, START_FILES
from kvmha.store.row import COMPACT

REFUSED = "a definition that libvirt takes"
"""What a node lacks whose libvirt refuses a guest's definition; libvirt's words follow."""

NO_ANSWER = "an answer of libvirt"
"""What a node lacks whose libvirt is away; the error follows."""


FRESH_S = 24 * HOUR_S
"""How long a report counts."""

RENEW_S = 12 * HOUR_S
"""The age at which a report is written again although it has not changed: every change makes Pacemaker plan again."""


FILES_NAMED = 3
"""How many files are named for each guest."""


MAX_LENGTH = 8000
"""The longest report in characters, since every node of the cluster keeps it: some 400 guests."""


def format_report(missing: Mapping[str, tuple[str, ...]], *, at: float) -> str:
    """Return a node's report on the missing files of each guest that it has looked at; the text is ASCII.

    Where it would be too long, files are counted instead of named, and then guests are left out.
    """
    lacking = {guest: files for guest, files in sorted(missing.items()) if files}
    text = _dump(at, {guest: _shorten(files, FILES_NAMED) for guest, files in lacking.items()})
    named = FILES_NAMED if len(text) <= MAX_LENGTH else 0
    guests: dict[str, list[str | int]] = {}
    left = MAX_LENGTH - len(_dump(at, guests))
    for guest in (*lacking, *sorted(missing.keys() - lacking.keys())):
        entry = _shorten(missing[guest], named)
        left -= len(json.dumps({guest: entry}, separators=COMPACT["separators"])) - 1
        if left < 0:
            break
        guests[guest] = entry
    return _dump(at, guests)


def _shorten(files: tuple[str, ...], named: int) -> list[str | int]:
    """Return the first files, and the number of the others if there are any."""
    return [*files[:named], *([len(files) - named] if len(files) > named else [])]


def _dump(at: float, guests: Mapping[str, list[str | int]]) -> str:
    return START_FILES.render({"at": int(at), "guests": guests})


def parse_report(text: str, *, now: float) -> dict[str, tuple[str, ...]] | None:
    """Return the missing files by guest; None for a report that says nothing."""

    def decode(report: Mapping[str, Any]) -> dict[str, tuple[str, ...]] | None:
        is_fresh = -CLOCK_AHEAD_S <= now - report["at"] <= FRESH_S
        return {str(guest): _file_names(entry) for guest, entry in report["guests"].items()} if is_fresh else None

    return START_FILES.load(text, decode)


def _file_names(entry: list[Any]) -> tuple[str, ...]:
    names = [name for name in entry if isinstance(name, str)]
    counts = [format_count(count, "more file" if names else "file") for count in entry[len(names) :]]
    return (*names, *counts)


def parse_node_reports(
    attributes: Mapping[str, Mapping[str, str]], *, now: float
) -> dict[str, dict[str, tuple[str, ...]]]:
    """Return the missing files by node and guest, from the attributes of each node; without nodes that say nothing."""
    reports = {node: parse_report(START_FILES.find(values), now=now) for node, values in attributes.items()}
    return {node: report for node, report in reports.items() if report is not None}


def without_silence(text: str) -> str:
    """Return a report without the silence of libvirt. A guest that lacked nothing else was not looked at in full."""
    if NO_ANSWER not in text:
        return text

    def rewrite(report: Mapping[str, Any]) -> str:
        guests = {}
        for guest, entry in report["guests"].items():
            rest = [name for name in entry if not str(name).startswith(NO_ANSWER)]
            if rest or not entry:
                guests[guest] = rest
        return START_FILES.render({**report, "guests": guests})

    return START_FILES.load(text, rewrite) or text


def renew_report(before: str, missing: Mapping[str, tuple[str, ...]], *, now: float) -> str:
    """Return the report to write in the place of another one; empty where that says the same and is not old."""
    at = START_FILES.load(before, lambda report: float(report["at"]))
    if at is not None and 0 <= now - at <= RENEW_S and before == format_report(missing, at=at):
        return ""
    return format_report(missing, at=now) if missing or before else ""


def format_lock_times(times: Mapping[str, float]) -> str:
    """Return a node's report on the guests whose disks stay locked; empty if there are none."""
    return " ".join(f"{guest}={seconds:.0f}" for guest, seconds in sorted(times.items()) if seconds)


def parse_lock_times(attributes: Mapping[str, Mapping[str, str]]) -> dict[str, int]:
    """Return the longest time that any node reports for each guest, from the attributes of each node."""
    times: dict[str, int] = {}
    for values in attributes.values():
        for guest, _, seconds in (pair.partition("=") for pair in LOCK_TIMES.find(values).split()):
            if seconds.isascii() and seconds.isdigit():
                times[guest] = max(times.get(guest, 0), int(seconds))
    return times
