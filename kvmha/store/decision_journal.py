"""The journal of decisions on this node: one file each, so that none is ever half written or mixed with another.

A decision that cannot be written holds all the same; the system's log then has a warning.
"""

from __future__ import annotations

import kvmha
from kvmha.host import dates, system_log
from kvmha.nodes import own_name
from kvmha.policy.journal import decisions
from kvmha.policy.journal.decisions import encode_value
from kvmha.store.files import DECISIONS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any

    from kvmha.host import Host

MAX_LARGE_ENTRIES = 100
"""How many are kept of those that are larger than LARGE: the inputs of a large cluster are a megabyte."""

LARGE = 200_000

MAX_LARGE_BYTES = 64 * 1024 * 1024
"""How many bytes the large ones may take together."""

MAX_ENTRY_BYTES = MAX_LARGE_BYTES // 2
"""What is larger than that is not written: a cluster of tens of thousands of guests."""


def record(
    host: Host,
    kind: str,
    inputs: Mapping[str, Any],
    answer: Any,
    *,
    subject: str,
    summary: str,
    guests: Sequence[str] = (),
    alternatives: Sequence[Any] = (),
    overridden: bool = False,
) -> str:
    """Write a decision down and return its id; empty where that was not possible.

    ``inputs`` are the arguments, by name, of the function that ``policy.decisions.KINDS`` has for the kind.
    """
    decision_kind = decisions.find_kind(kind)
    if decision_kind is None:
        raise ValueError(f"no such kind of decision: {kind}")
    try:
        encoded = encode_value({"alternatives": alternatives, "answer": answer, "inputs": dict(inputs)})
    except TypeError as error:
        log_warning(f"decision not written, {error}: {kind} {subject}: {summary}", event="decision", guests=guests)
        return ""
    at = host.wall_clock()
    values = {
        "at": at,
        "node": _node_name(host),
        "version": kvmha.__version__,
        "kind": kind,
        "subject": subject,
        "guests": list(guests),
        "said": summary,
        "rules": list(decision_kind.rules),
        "overridden": overridden,
        **encoded,
    }
    text = DECISIONS.render(values)
    if len(text) > MAX_ENTRY_BYTES:
        message = f"decision not written, it has {len(text)} bytes: {kind} {subject}: {summary}"
        log_warning(message, event="decision", guests=guests)
        return ""
    # One attempt: a decision does not wait for a full, slow or dead disk.
    try:
        name = _entry_id(host, at, text)
        host.call_in_child(lambda: _store(host, name, DECISIONS.render({"id": name, **values})), what=DECISIONS.path)
    except OSError as error:
        message = f"decision not written to {DECISIONS.path}: {error.strerror}: {kind} {subject}: {summary}"
        log_warning(message, event="decision", guests=guests)
        return ""
    log_fields = {"EVENT": "decision", "DECISION": name, "GUEST": tuple(guests)}
    system_log.write("kvmha", f"{subject}: {summary} (kvmha decisions {name})", fields=log_fields)
    return name


def _store(host: Host, name: str, text: str) -> None:
    DECISIONS.entry(name).write_text(host, text)
    DECISIONS.prune(host)
    if len(text) > LARGE:
        _prune_large(host)


def _node_name(host: Host) -> str:
    try:
        return own_name(host)
    except OSError:
        return ""


def _entry_id(host: Host, at: float, text: str) -> str:
    """Return a name that sorts by time: the second, in UTC, a thousandth of it, and a few letters of the content."""
    import hashlib

    moment = dates.format_utc(at, dates.STAMP)
    digest = hashlib.sha256(text.encode()).hexdigest()[:4]
    return f"{moment}.{int(at % 1 * 1000):03d}-{digest}"


def log_warning(message: str, *, event: str = "override", guests: Sequence[str] = (), target: str = "") -> None:
    """Leave a warning in the system's log, as a rule of something that was done against an objection."""
    fields = {"EVENT": event, "GUEST": tuple(guests), "TARGET": target}
    system_log.write("kvmha", message, priority=system_log.WARNING, fields=fields)


def _prune_large(host: Host) -> None:
    entry_count = 0
    bytes_left = MAX_LARGE_BYTES
    for file in map(DECISIONS.entry, reversed(entry_ids(host))):
        size = host.size(file.path)
        if size <= LARGE:
            continue
        entry_count = entry_count + 1
        bytes_left = bytes_left - size
        if entry_count > MAX_LARGE_ENTRIES or bytes_left < 0:
            file.remove(host)


def entry_ids(host: Host) -> list[str]:
    """Return the ids of all decisions, the oldest first."""
    return DECISIONS.list_entries(host)
