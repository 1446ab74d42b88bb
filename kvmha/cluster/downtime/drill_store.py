"""The records of drills on the node that runs them: one file each, written before every step that changes anything.

Invariant: a drill's file announces each step before the step changes a node. So an unfinished
record without a runner tells what to revert.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, Literal

from kvmha.cluster.downtime.drill_records import DrillSpec, Outcome
from kvmha.errors import UserError
from kvmha.host import Host, dates, read_or_empty, system_log
from kvmha.nodes import lock
from kvmha.record import plain
from kvmha.remedy import about, advise
from kvmha.store.decoding import WrongJson, from_plain
from kvmha.store.files import DRILL_RECORDS, DRILL_UNDER_WAY

ENVIRONMENT_MARK = "KVMHA_DRILL"
"""In the environment of the commands of ours that a drill starts: its id. They outlive their runner."""

# The steps: nothing done yet; it may be done; it is done; it is undone; all is written down.
DrillStep = Literal["planned", "striking", "struck", "undone", "over"]
PLANNED: Final = "planned"
STRIKING: Final = "striking"
STRUCK: Final = "struck"
UNDONE: Final = "undone"
OVER: Final = "over"

UNFINISHED: tuple[DrillStep, ...] = (STRIKING, STRUCK)

JOURNALS = "journals"
"""The journals of all nodes, beside a drill's own file: what is read by people alone would make that too big."""

REPORT_SUFFIXES = ("html", "xml", "log", JOURNALS)


def new_id(host: Host, drill: str) -> str:
    """Return a name that sorts by time."""
    return f"{dates.format_utc(host.wall_clock(), dates.STAMP)}-{drill}"


def file_path(drill_id: str, suffix: str = "json") -> str:
    """Return where a drill's file is, or its report."""
    return f"{DRILL_RECORDS.path}/{drill_id}.{suffix}"


def record_step(host: Host, drill_id: str, state: DrillStep, spec: DrillSpec, *, pid: int = 0) -> None:
    """Record a drill's progress durably. Raises OSError: a drill that cannot be recorded is not run."""
    values = {"id": drill_id, "state": state, "at": host.wall_clock(), "pid": pid, "order": plain(spec)}
    if state in UNFINISHED:
        DRILL_UNDER_WAY.write_text(host, f"{drill_id}\n")
    DRILL_RECORDS.entry(drill_id).write(host, values)
    if state not in UNFINISHED:
        DRILL_UNDER_WAY.remove(host)


def log_event(drill_id: str, spec: DrillSpec, text: str) -> None:
    """Log a drill's beginning or end, so that incident reports can tell its faults from real ones."""
    fields = {"EVENT": "drill", "DRILL": drill_id, "GUEST": spec.guest, "TARGET": spec.node}
    system_log.write("kvmha", f"drill {drill_id} of {spec.guest or spec.node} {text}", fields=fields)


def record_outcome(host: Host, outcome: Outcome) -> None:
    """Record a drill's outcome, and remove the oldest records. One that was not reverted stays unfinished."""
    known = next((record for record in find_unfinished(host) if record["id"] == outcome.id), {"state": OVER})
    values = {**known, "id": outcome.id, "order": plain(outcome.order), "outcome": outcome}
    DRILL_RECORDS.entry(outcome.id).write(host, values)
    DRILL_RECORDS.prune(host, *(f".{suffix}" for suffix in REPORT_SUFFIXES))


def record_reverted(host: Host, record: dict[str, Any]) -> None:
    """Record that a drill was reverted after its runner had left it; ``record`` is its file."""
    state = OVER if "outcome" in record else UNDONE
    DRILL_RECORDS.entry(record["id"]).write(host, {**record, "state": state})
    if not find_unfinished(host):
        DRILL_UNDER_WAY.remove(host)


def list_ids(host: Host) -> list[str]:
    """Return the ids of all drills, the oldest first."""
    return DRILL_RECORDS.list_entries(host)


def read_record(host: Host, drill_id: str) -> dict[str, Any]:
    """Return a drill's file. Raises UserError."""
    file = DRILL_RECORDS.entry(drill_id)
    try:
        record: dict[str, Any] = file.parse(host.read(file.path), dict)
    except FileNotFoundError:
        remedy = advise("kvmha drill history", "lists them")
        raise UserError(f"no such drill on this node: {drill_id}", remedy) from None
    if "order" not in record:
        raise UserError(about(file.path, "damaged: not the record of a drill"))
    return record


def find_runner(host: Host) -> tuple[int, str]:
    """Return the process that runs a drill here and the drill's id; 0 for none, no id before it has done anything.

    An update has the same lock, and lock.UPDATE for its id.
    """
    pid = lock.read_holder(host)
    if not pid:
        return 0, ""
    if lock.is_update(host, pid):
        return pid, lock.UPDATE
    for name, record in _read_records(host, list_ids(host)[-1:]):
        if record.get("pid") == pid and record.get("state") != OVER:
            return pid, name
    return pid, ""


def write_reports(host: Host, drill_id: str, texts: Mapping[str, str]) -> None:
    """Write what belongs to a drill, by suffix, for root alone: journald does not show its entries to everybody."""
    for suffix, text in texts.items():
        host.write(file_path(drill_id, suffix), text, mode=0o600)


def find_unfinished(host: Host) -> list[dict[str, Any]]:
    """Return the records of drills whose fault may not be reverted, the oldest first."""
    return [record for _name, record in _read_records(host, list_ids(host)) if record.get("state") in UNFINISHED]


def _read_records(host: Host, ids: Iterable[str]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the ids and the files of those drills that can be read."""
    for name in ids:
        with contextlib.suppress(UserError):
            yield name, read_record(host, name)


def read_outcome(host: Host, drill_id: str) -> Outcome:
    """Return a drill's outcome. Raises UserError for one that did not finish."""
    record = read_record(host, drill_id)
    if "outcome" not in record:
        raise UserError(about(drill_id, f"no report: the drill did not finish (state: {record.get('state')})"))
    return parse_outcome(record["outcome"])


def read_journals(host: Host, drill_id: str) -> str:
    """Return the nodes' journals of a drill; empty if they were not kept."""
    return read_or_empty(host, file_path(drill_id, JOURNALS))


def read_outcomes(host: Host) -> list[Outcome]:
    """Return the outcomes of all finished drills, the oldest first."""
    results = []
    for name in list_ids(host):
        with contextlib.suppress(UserError):
            results.append(read_outcome(host, name))
    return results


def parse_spec(values: object) -> DrillSpec:
    """Return a drill's spec from its record. Raises UserError if it is incomplete."""
    try:
        return from_plain(DrillSpec, values)
    except WrongJson as error:
        raise UserError(f"the record of a drill is incomplete: {error}") from None


def parse_outcome(values: object) -> Outcome:
    """Return an outcome from its record. Raises UserError if it is incomplete."""
    try:
        return from_plain(Outcome, values)
    except WrongJson as error:
        raise UserError(f"the record of a drill is incomplete: {error}") from None
