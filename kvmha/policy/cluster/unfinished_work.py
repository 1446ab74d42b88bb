"""What an interrupted command has left of its work on a guest, and which commands that refuses."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.remedy import Remedy, about, remedies_of, with_remedy

# The kinds of work on one disk, as its record names them.
ADD = "add"
GROW = "grow"
MOVE = "move"
REMOVE = "remove"

# The other kinds: the guest is being made, renamed, removed, overwritten, given a login, or taken to another site.
NEW = "new"
LOGIN = "login"
RENAME = "rename"
REMOVAL = "removal"
RESTORE = "restore"
SWITCH = "switch"

AWAY = "away"
"""The guest has left for another site. No command was interrupted, but its disks are the base of its way back."""

DISK_VERBS = ("disk add", "disk grow", "disk move", "disk remove")

READS_DISKS = ("guest clone", "snapshot create")

REFUSED = {
    RESTORE: (*DISK_VERBS, *READS_DISKS, "guest rename", "backup run", "site switch", "guest start", "guest restart"),
    REMOVAL: (*DISK_VERBS, *READS_DISKS, "guest rename", "backup run", "site switch"),
    LOGIN: (*DISK_VERBS, *READS_DISKS, "guest rename", "site switch"),
    AWAY: (*READS_DISKS, "disk move", "disk remove", "guest rename", "backup restore", "snapshot restore",
           "guest restart", "guest pause", "guest resume"),
    ADD: ("guest rename", "guest clone"),
    GROW: ("guest rename", "guest clone", "snapshot restore"),
    MOVE: ("guest rename", "guest clone", "snapshot restore"),
    REMOVE: ("guest rename", "snapshot create"),
    NEW: ("guest rename", "guest clone"),
    RENAME: ("guest rename",),
}  # fmt: skip
"""By kind, the verbs that would use what is half done, or take from it what its command needs to continue.

All others pass: they leave it as it is, continue it or give it up. The sites have their own rule for the steps of a
switch, and ``guest start`` for a guest that is away.
"""

REFUSED_ON_ITS_DISK = {
    ADD: ("disk grow", "disk move"),
    GROW: ("disk move", "disk remove"),
    MOVE: ("disk grow", "disk remove"),
    NEW: ("disk grow", "disk move", "disk remove"),
}
"""The same for the verbs on one disk, which pass on any other."""


class UnfinishedWork(Record):
    """Work on a guest that has begun and not ended."""

    guest: str
    kind: str
    verb: str
    said: str
    """The state that the guest is in."""
    remedy: str
    """The commands that continue it, or give it up."""
    disks: tuple[str, ...] = ()
    """The targets that it is about."""
    order: str = ""
    """What tells it from another request of that verb: a size, a pool, a disk's name, the old name, a digest."""
    since: float | None = None

    _json_properties = ("remedies",)

    @property
    def remedies(self) -> tuple[Remedy, ...]:
        """The commands of ``remedy``."""
        return remedies_of(self.remedy)


def is_refused(verb: str, work: UnfinishedWork, *, disk: str = "", order: str = "") -> bool:
    """Tell whether work refuses a command on its guest; ``disk`` is the command's target. The same request passes."""
    if order and (verb, order) == (work.verb, work.order):
        return False
    return verb in REFUSED.get(work.kind, ()) or (disk in work.disks and verb in REFUSED_ON_ITS_DISK.get(work.kind, ()))


def describe(work: UnfinishedWork) -> str:
    """Return the line for people: ``db1: vda has an unfinished move (kvmha disk move db1 vda fast continues it)``."""
    return with_remedy(about(work.guest, work.said), work.remedy)
