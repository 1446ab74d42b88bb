"""Holds, the location constraints that kvmha's commands and handlers set for a time, in plain words."""

from __future__ import annotations

from kvmha.policy.values.formats import format_duration
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy

MOVE = "move"
RESTART = "restart"
DISK_COPY = "disk copy"
SHUTDOWN = "shutdown"
EXCLUSION = "exclusion"
NEW_DISK = "new disk"
STAY = "failed migration"
TARGET = "migration"
CUT_NETWORK = "cut network"
DEFERRED_START = "deferred start"

MOVES = (MOVE, RESTART, DISK_COPY)
STAYS = (STAY, TARGET)

MISSING = "missing"
TOO_SMALL = "too-small"
POOL_FULL = "pool-full"
REPLICA_BANS = (TOO_SMALL, POOL_FULL, MISSING)
"""Why a node may not run a replica until its repair: that is too small, would fill the pool, or is not there."""

EFFECTS = {
    STAY: "stays on {node} after a failed migration, although another node is preferred",
    TARGET: "keeps {node} as the target of a migration that the cluster began",
    MOVE: "kvmha migrate or drain sends it to {node}",
    RESTART: "kvmha guest restart ties it to {node}",
    DISK_COPY: "a migration with its disks ties it to {node}",
    SHUTDOWN: "held by a shutdown of the cluster",
    EXCLUSION: "banned from {node}, whose replica may be out of date",
    NEW_DISK: "tied to {node} while its disk is being made",
}
"""Of the kinds that a snapshot has. The status has other words for the rest."""

_IF_DEAD = "if that command has died,"

REMEDIES = {
    STAY: advise("kvmha log --guest {resource}", "shows why")
    + "; "
    + advise("kvmha migrate {resource}", "tries again at once", condition="when that is mended,"),
    TARGET: "it ends by itself after that migration",
    MOVE: "it ends by itself, also if that command has died",
    RESTART: advise("kvmha guest start {resource}", "ends its work", condition=_IF_DEAD),
    DISK_COPY: advise("kvmha migrate {resource}", "reverts it", node="{node}", condition=_IF_DEAD),
    SHUTDOWN: advise("kvmha cluster start", "ends the hold", condition="when the shutdown is over,"),
    EXCLUSION: with_remedy("the ban ends when that replica is up to date", advise("kvmha drbd status")),
    NEW_DISK: with_remedy("if the command that makes it has died, run it again", advise("kvmha disk list")),
}


class Hold(Record):
    """What one command or handler has set for one resource. Times are seconds since the epoch."""

    kind: str
    resource: str
    node: str = ""
    until: float | None = None
    """When it ends by itself; None if it lasts until it is removed."""
    stopped_until: float = 0.0
    """Until when it lets the resource run on no node."""

    def is_over(self, now: float | None) -> bool:
        """Tell whether it has no effect any more; without a time that is not known."""
        return self.until is not None and now is not None and self.until <= now

    def is_stopping(self, now: float | None) -> bool:
        """Tell whether it keeps the resource from running."""
        return now is not None and now < self.stopped_until

    def describe(self, now: float | None) -> str:
        """Return what it does to the resource, and for how long."""
        effect = EFFECTS[self.kind].format(node=self.node)
        if self.is_over(now):
            return f"the constraint of a {self.kind} is left over, and has no effect"
        if now is not None and self.is_stopping(now):
            return f"{effect}, and stays stopped for {format_duration(self.stopped_until - now)} at most"
        if now is None or self.until is None:
            return effect
        return f"{effect}, for {format_duration(self.until - now)} at most"

    @property
    def remedy(self) -> str:
        """What ends it."""
        return REMEDIES[self.kind].format(resource=self.resource, node=self.node)
