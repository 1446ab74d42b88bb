"""The records of a standby as they are stored: a name and a line of JSON each."""

from __future__ import annotations

import json

from kvmha.policy.site import Pull, Replica, SiteState
from kvmha.record import Record, plain
from kvmha.store.decoding import from_plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import TypeVar

    R = TypeVar("R", bound=Record)

REPLICA = "kvmha-replica-"
MOVED = "kvmha-moved-"
PULL = "kvmha-pull"

FORMAT = 1


def parse_state(values: Mapping[str, str]) -> SiteState:
    """Return what these records say. Raises ValueError with the name of one that cannot be read."""
    replicas = [parse_record(Replica, name, text) for name, text in values.items() if name.startswith(REPLICA)]
    pull = parse_record(Pull, PULL, values[PULL]) if PULL in values else Pull()
    moved = [parse_record(Replica, name, text) for name, text in values.items() if name.startswith(MOVED)]
    return SiteState(
        replicas={each.guest: each for each in replicas}, pull=pull, moved={each.guest: each for each in moved}
    )


def format_state(state: SiteState) -> dict[str, str]:
    """Return the records by their names."""
    replicas = {REPLICA + guest: format_record(replica) for guest, replica in sorted(state.replicas.items())}
    moved = {MOVED + guest: format_record(record) for guest, record in sorted(state.moved.items())}
    return {**replicas, **moved, PULL: format_record(state.pull)}


def parse_record(kind: type[R], name: str, text: str) -> R:
    """Return one record. Raises ValueError."""
    try:
        values = json.loads(text)
        if values["format"] <= FORMAT:
            return from_plain(kind, values)
    except (ValueError, KeyError, TypeError) as error:
        raise ValueError(f"{name}: damaged: {error}") from None
    raise ValueError(f"{name}: written by a newer kvmha (upgrade kvmha on this node)")


def format_record(record: Record) -> str:
    """Return one record. Empty fields are left out: all nodes send each other the whole configuration."""
    values = {name: value for name, value in plain(record).items() if value or name in record._required}
    return json.dumps({"format": FORMAT, **values}, separators=(",", ":"))
