"""What the cluster knows of the copies of guests' UEFI variables and TPMs: generations, and never their content.

A generation is the time at which a state was read, in seconds since the epoch, and always above the one before it.
"""

from __future__ import annotations

import json

from kvmha.record import Record
from kvmha.store.decoding import from_plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

BLOCK = "kvmha-firmware"
"""The set of cluster properties with a record for each guest."""

VERSION = 1

MISSING = "copy of its UEFI variables and TPM"
"""What stands among the missing files of a node without any copy."""


class FirmwareRecord(Record):
    """The newest state of one guest, and the newest that each node was seen to have."""

    uuid: str
    generation: int
    copies: Mapping[str, int] = {}


def property_name(resource: str) -> str:
    """Return the name of a guest's record."""
    return f"{BLOCK}-{resource}"


def format_record(record: FirmwareRecord) -> str:
    """Return a record as the value of a property."""
    values = {"version": VERSION, "uuid": record.uuid, "generation": record.generation, "copies": dict(record.copies)}
    return json.dumps(values, separators=(",", ":"), sort_keys=True)


def parse_record(text: str) -> FirmwareRecord | None:
    """Return the record in a property, without the fields of later releases; None if it is not one."""
    try:
        return from_plain(FirmwareRecord, json.loads(text))
    except ValueError:
        return None


def next_generation(now: float, *known: int) -> int:
    """Return the generation of a state that is read now, whatever the clocks of other nodes showed."""
    return max(int(now), max(known, default=0) + 1)
