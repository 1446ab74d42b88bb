"""Read the journal of decisions on this node, also those that earlier releases wrote."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvmha.errors import UserError, cannot_read
from kvmha.host import Host
from kvmha.policy.journal.decision_migration import migrate_object
from kvmha.policy.journal.decisions import Decision, parse_decision
from kvmha.remedy import advise
from kvmha.store.decision_journal import entry_ids
from kvmha.store.files import DECISIONS


def read_entry(host: Host, name: str) -> Decision:
    """Return a decision by its id, or by as much of its beginning as tells it from others. Raises UserError."""
    matching_ids = [entry_id for entry_id in entry_ids(host) if entry_id.startswith(name)] if name else []
    if len(matching_ids) != 1 and name not in matching_ids:
        problem = f"{len(matching_ids)} decisions begin with {name}" if matching_ids else f"no such decision: {name}"
        raise UserError(problem, advise("kvmha decisions", "lists the IDs on this node"))
    return _read_file(host, name if name in matching_ids else matching_ids[0])


def _read_file(host: Host, entry_id: str) -> Decision:
    file = DECISIONS.entry(entry_id)
    try:
        return file.parse(host.read_bytes(file.path, file.most_bytes), lambda values: parse_decision(_migrate(values)))
    except OSError as error:
        raise cannot_read(file.path, error) from None


def _migrate(value: Any) -> Any:
    if isinstance(value, dict):
        return migrate_object({key: _migrate(inner) for key, inner in value.items()})
    return [_migrate(inner) for inner in value] if isinstance(value, list) else value


def read_entries(host: Host) -> Iterator[Decision]:
    """Yield all decisions that can be read, the newest first."""
    for name in reversed(entry_ids(host)):
        try:
            yield _read_file(host, name)
        except UserError:
            continue
