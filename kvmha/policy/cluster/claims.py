"""Which command may work on a guest while another one does."""

from __future__ import annotations

from typing import Final, Literal

from kvmha.policy.values.formats import format_duration
from kvmha.record import Record

ClaimKind = Literal["change", "read", "control", "migrate", "drain", "stop"]

CHANGE: Final = "change"
"""It writes, replaces or removes disks, or makes, renames or removes the guest. It shares the guest with nothing."""

READ: Final = "read"
"""It copies disks as they are at one moment, and gives up if the guest starts, stops or moves under it. So it keeps
only a change away."""

CONTROL: Final = "control"
"""It starts, restarts or pauses the guest, or stores new settings in one transaction."""

# As CONTROL. A drain also excludes all other migrations: its standby would restart a guest on its way to the node.
MIGRATE: Final = "migrate"
DRAIN: Final = "drain"

STOP: Final = "stop"
"""It is never refused: each command has to survive a stop, as the cluster may make one at any time."""


class Claim(Record):
    """A command's claim on guests, which need not exist."""

    guests: tuple[str, ...]
    kind: ClaimKind
    verb: str
    user: str
    node: str
    pid: int
    since: float
    task: str
    """The id of its task."""
    caller: str = ""
    """The task of which this one is a step."""
    gives_way: bool = False
    """It ends for another command on its guest, and for a drain: those wait, and are not refused."""


def is_rival(held: Claim, wanted: Claim) -> bool:
    """Tell whether a claim keeps another one from being taken."""
    if wanted.kind == STOP or (held.caller or held.task) == (wanted.caller or wanted.task):
        return False
    if {held.kind, wanted.kind} in ({DRAIN}, {DRAIN, MIGRATE}):
        return True
    return bool(set(held.guests) & set(wanted.guests)) and (held.kind != READ or wanted.kind == CHANGE)


def makes_way(held: Claim, wanted: Claim) -> bool:
    """Tell whether a claim ends for another one."""
    if not held.gives_way or wanted.gives_way or wanted.kind == STOP or held.task == (wanted.caller or wanted.task):
        return False
    return wanted.kind == DRAIN or bool(set(held.guests) & set(wanted.guests))


def describe(claim: Claim, now: float) -> str:
    """Return who holds a claim: ``disk move by root on n1, process 4711, for 3 min``."""
    return (
        f"{claim.verb} by {claim.user} on {claim.node}, process {claim.pid}, for {format_duration(now - claim.since)}"
    )
