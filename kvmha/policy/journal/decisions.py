"""Decisions that are recorded in the journal, and can be repeated from it.

Invariant: what is written holds every input, whole; replay gives those very inputs to the function that decides today,
and compares its answer with the one that was given. Nothing is read but records that have a tag: a journal that
somebody else wrote runs no code of his.

A kind of decision is a row of KINDS. Its inputs are the function's arguments by name, its answer is what that returns.
"""

from __future__ import annotations

import importlib
import re

from kvmha.policy.journal.decision_tags import PLACES, PROBLEM_TAGS, TAGS
from kvmha.problem import PLACEMENT_KEYS, Problem
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from typing import Any

# The keys of a record as it is written: its tag, and its fields.
RECORD = "record"
FIELDS = "fields"

NUMBER = re.compile(r"\d+(?:\.\d+)?")

LATEST_TIME = 253402300800.0
"""The end of the year 9999, beyond which there are no dates."""


class DecisionKind(Record):
    """A sort of decision: who decides, and which rules are tried in which order, by their codes."""

    name: str
    module: str
    function: str
    rules: tuple[str, ...]

    def decider(self) -> Callable[..., Any]:
        """Return the function that decides today."""
        decide: Callable[..., Any] = getattr(importlib.import_module(self.module), self.function)
        return decide


PLACEMENT_RULES = (
    "unavailable",
    "banned",
    "memory-unknown",
    "cpus",
    "cpu-feature",
    "device",
    "network",
    "storage",
    "replica",
    "memory",
    "huge-pages",
    "utilization",
    "apart",
)
"""The rules of placement (policy/placement/host_fit), in the order in which they are tried on each node."""

PREFLIGHT_RULES = (
    "no-quorum",
    "not-running",
    "already-there",
    "target-offline",
    "target-standby",
    "target-maintenance",
    "target-banned",
    "fencing-pending",
    "not-managed",
    "not-well",
    "not-allowed",
    "mode-cold",
    "abort-restarts",
    "libvirt-silent",
    "copy-there",
    "copy-unknown",
    "cpu",
    "machine-missing",
    "versions",
    "memory",
    "huge-pages",
    "moves-under-way",
    "steal",
    "devices",
    "bridges",
    "networks",
    "local-disks",
    "drbd",
    "path",
)
"""The rules of a preflight (policy/migration_preflight), in their order."""

KINDS = (
    DecisionKind(
        name="admission",
        module="kvmha.policy.placement.admission",
        function="judge_admission",
        rules=(*PLACEMENT_RULES, "n-plus-one"),
    ),
    DecisionKind(
        name="copy-disks",
        module="kvmha.policy.migration.disk_copy_plan",
        function="plan_disk_copy",
        rules=("not-on-source", "definition-missing", "no-file", "has-backing", "file-there", "storage-short"),
    ),
    DecisionKind(
        name="drain", module="kvmha.policy.placement.admission", function="why_not_drain", rules=PLACEMENT_RULES
    ),
    DecisionKind(
        name="drain-plan",
        module="kvmha.policy.migration.drain_plan",
        function="plan_drain",
        rules=("preflight", "memory", "priority"),
    ),
    DecisionKind(
        name="forecast",
        module="kvmha.policy.migration_prediction",
        function="predict_migration",
        rules=("plain", "auto-converge", "post-copy", "moves-before"),
    ),
    DecisionKind(
        name="survivor",
        module="kvmha.policy.fencing.survivor",
        function="choose_survivor",
        rules=(
            "no-pair",
            "fencing-off",
            "no-quorum",
            "not-whole",
            "busy",
            "no-device",
            "fence-device-failed",
            "storm",
            "data",
            "faults",
            "room",
            "priority",
            "as-it-is",
            "guests",
            "name",
            "head-start",
        ),
    ),
    DecisionKind(
        name="quorum",
        module="kvmha.policy.quorum",
        function="judge_split",
        rules=("refusal", "device", "two-node", "wait-for-all", "votes", "tie-breaker", "last-man-standing"),
    ),
    DecisionKind(
        name="whatif",
        module="kvmha.policy.recovery.whatif_answer",
        function="judge_events",
        rules=(
            "outlook",
            "timeline",
            "held",
            "not-recovered",
            "limit",
            *PLACEMENT_RULES,
            "disk-stale",
            "no-margin",
            "n-plus-one",
        ),
    ),
    DecisionKind(
        name="promote",
        module="kvmha.policy.drbd.promotion",
        function="why_not_promote",
        rules=("quorum", "stale", "running"),
    ),
    DecisionKind(
        name="preflight", module="kvmha.policy.migration_preflight", function="judge_migration", rules=PREFLIGHT_RULES
    ),
    DecisionKind(
        name="push",
        module="kvmha.policy.migration_convergence",
        function="next_step",
        rules=("deadline", "silence", "post-copy", "pause", "hopeless"),
    ),
    DecisionKind(
        name="start",
        module="kvmha.policy.guests.start_checks",
        function="start_errors",
        rules=("beside", "disk", "memory"),
    ),
)


class UnreadableDecision(ValueError):
    """An entry cannot be read by this version; the message names the part."""


class Decision(Record):
    """A decision as it was written down; ``inputs`` and ``answer`` as written, not read back."""

    id: str
    at: float
    """Seconds since the epoch."""
    node: str
    version: str
    """The version of kvmha that decided."""
    kind: str
    subject: str
    """What was asked, in a few words."""
    guests: tuple[str, ...]
    said: str
    """The answer in one sentence."""
    rules: tuple[str, ...]
    inputs: Mapping[str, Any]
    alternatives: tuple[Any, ...]
    """What else was looked at, with its numbers."""
    answer: Any
    overridden: bool = False
    """Whether somebody went on against it."""


class Replay(Record):
    """The same question asked of today's code."""

    is_same: bool
    differences: tuple[str, ...] = ()
    """Where the answers differ: the place in the answer, what it was, and what it is."""
    answer: Any = None
    """Today's answer, as it would be written."""


def find_kind(name: str) -> DecisionKind | None:
    """Return the kind of that name, or None."""
    return next((kind for kind in KINDS if kind.name == name), None)


def encode_value(value: Any, problem_keys: tuple[str, ...] = PLACEMENT_KEYS) -> Any:
    """Return a value as JSON can hold it, whole: those fields too that are at their defaults. Raises TypeError."""
    if isinstance(value, Problem) and problem_keys in PROBLEM_TAGS:
        return {RECORD: PROBLEM_TAGS[problem_keys], FIELDS: encode_value(value._to_json(problem_keys))}
    if isinstance(value, Record):
        place = f"{type(value).__module__}:{type(value).__name__}"
        if place not in TAGS:
            raise TypeError(f"{place} has no tag")
        fields = {name: encode_value(getattr(value, name), value._problem_keys) for name in value._fields}
        return {RECORD: TAGS[place], FIELDS: fields}
    if isinstance(value, (list, tuple)):
        return [encode_value(inner, problem_keys) for inner in value]
    if isinstance(value, (set, frozenset)):
        return [encode_value(inner) for inner in sorted(value)]
    if isinstance(value, dict):
        return {str(key): encode_value(inner) for key, inner in value.items()}
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    raise TypeError(f"a {type(value).__name__} cannot be written into the journal")


def decode_value(value: Any) -> Any:
    """Return the value that ``encode_value`` got; lists come back as tuples. Raises UnreadableDecision."""
    if isinstance(value, list):
        return tuple(decode_value(inner) for inner in value)
    if not isinstance(value, dict):
        return value
    if set(value) != {RECORD, FIELDS}:
        return {key: decode_value(inner) for key, inner in value.items()}
    if not isinstance(value[FIELDS], dict):
        raise UnreadableDecision(f"{value[RECORD]} has no fields")
    fields = {name: decode_value(inner) for name, inner in value[FIELDS].items()}
    try:
        record_type = Problem if value[RECORD] in PROBLEM_TAGS.values() else _find_record(value[RECORD])
        return record_type(**record_type._from_json(fields))
    except TypeError as error:
        raise UnreadableDecision(str(error)) from None


def _find_record(tag: Any) -> type[Record]:
    if str(tag) not in PLACES:
        raise UnreadableDecision(f"no such type in this version: {tag}")
    module, _, name = PLACES[tag].partition(":")
    record_type: type[Record] = getattr(importlib.import_module(f"kvmha.policy.{module}"), name)
    return record_type


def repeat_decision(entry: Decision) -> Replay:
    """Repeat a decision from its recorded inputs. Raises UnreadableDecision."""
    kind = find_kind(entry.kind)
    if kind is None:
        raise UnreadableDecision(f"no such decision in this version: {entry.kind}")
    inputs = {name: decode_value(value) for name, value in entry.inputs.items()}
    try:
        answer = encode_value(kind.decider()(**inputs))
    except (TypeError, AttributeError, LookupError, ValueError, ArithmeticError) as error:
        raise UnreadableDecision(f"{kind.name}: this version does not take these inputs: {error}") from None
    differences = tuple(_differences("answer", entry.answer, answer))
    return Replay(is_same=not differences, differences=differences, answer=answer)


def _differences(place: str, was: Any, is_now: Any) -> Iterator[str]:
    """Yield where two answers as written differ."""
    if isinstance(was, dict) and isinstance(is_now, dict):
        if set(was) == {RECORD, FIELDS} == set(is_now) and isinstance(was[FIELDS], dict):
            was = was[FIELDS]
            is_now = is_now[FIELDS]
        for key in sorted({*was, *is_now}):
            if key not in was or key not in is_now:
                yield f"{place}.{key}: {'is new' if key not in was else 'is gone'}"
            else:
                yield from _differences(f"{place}.{key}", was[key], is_now[key])
    elif isinstance(was, list) and isinstance(is_now, list):
        if len(was) != len(is_now):
            yield f"{place}: there were {len(was)}, and are {len(is_now)}"
        for number, (one, other) in enumerate(zip(was, is_now)):
            yield from _differences(f"{place}[{number}]", one, other)
    elif was != is_now and not _is_reworded(was, is_now):
        yield f"{place}: was {was!r}, is {is_now!r}"


def _is_reworded(was: Any, is_now: Any) -> bool:
    """Tell whether both are sentences with the same numbers; names and codes have no spaces."""
    if not (isinstance(was, str) and isinstance(is_now, str) and " " in was and " " in is_now):
        return False
    return sorted(NUMBER.findall(was)) == sorted(NUMBER.findall(is_now))


def parse_decision(values: Mapping[str, Any]) -> Decision:
    """Return a decision from its JSON. Raises UnreadableDecision if it cannot be parsed."""
    try:
        fields = {name: values[name] for name in Decision._fields if name in values}
        for name in ("guests", "rules", "alternatives"):
            fields[name] = tuple(fields[name])
        decision = Decision(**fields)
    except (KeyError, TypeError) as error:
        raise UnreadableDecision(f"not a decision: {error}") from None
    if not (isinstance(decision.inputs, dict) and isinstance(decision.kind, str) and _is_time(decision.at)):
        raise UnreadableDecision("not a decision: its kind, inputs or time is missing")
    return decision


def _is_time(at: Any) -> bool:
    """Tell whether a time in seconds since the epoch can be written as a date."""
    return isinstance(at, (int, float)) and 0 <= at < LATEST_TIME
