"""What the cluster knows of the copies of guests' UEFI variables and TPMs: generations, and never their content.

A generation is the time at which a state was read, in seconds since the epoch, and always above the one before it.
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping


MISSING = "copy of its UEFI variables and TPM"
"""What stands among the missing files of a node without any copy."""


class FirmwareRecord(Record):
    """The newest state of one guest, and the newest that each node was seen to have."""

    uuid: str
    generation: int
    copies: Mapping[str, int] = {}


def next_generation(now: float, *known: int) -> int:
    """Return the generation of a state that is read now, whatever the clocks of other nodes showed."""
    return max(int(now), max(known, default=0) + 1)
