"""Who uses the disks of pools, and what ``kvmha pool prune`` does with each.

Invariant: a disk is unused only if every node has looked, and all that could name it was read on some node. A node that
is off keeps its own replica until it has looked, and cannot use a DRBD disk of which it has no part.
"""

from __future__ import annotations

import re

from kvmha.policy.disks.pools import DELETING, KEPT_S, is_expired
from kvmha.policy.values.units import DAY_S
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Final, Literal

    from kvmha.policy.disks.pools import PoolDisk

    DiskVerdict = Literal["used", "used again", "not known", "unused", "kept", "delete", "left over"]

# What is found of a disk. Its seven days end if it is used again, begin if it is unused, and run while it is kept.
USED: Final = "used"
USED_AGAIN: Final = "used again"
NOT_KNOWN: Final = "not known"
UNUSED: Final = "unused"
KEPT: Final = "kept"
DELETE: Final = "delete"

LEFT_OVER: Final = "left over"
"""A deleted disk whose last replica waits for its node."""


class NodeUsers(Record):
    """What one node has found."""

    at: float
    """Its clock."""
    users: Mapping[str, tuple[str, ...]]
    """By the name of each disk that it has looked for, what names it."""
    read: tuple[str, ...] = ()
    """The definitions and headers of images that it has read."""
    absent: Mapping[str, str] = {}
    """By those that it cannot read and another node may, what to say if none can."""
    errors: tuple[str, ...] = ()
    doubted_s: float = 0.0
    """By so much its clock may be ahead, or have been behind: it has jumped within the seven days."""
    member_s: float = 0.0
    """For how long it has been in the cluster."""


class DiskUsers(Record):
    """What all nodes have found."""

    users: Mapping[str, tuple[str, ...]]
    unknown: tuple[str, ...]
    """Why a disk without a user may have one."""
    earliest: float
    latest: float
    """Of the nodes' clocks: one that is wrong shortens no disk's seven days."""
    off: Mapping[str, str] = {}
    """The nodes that are certainly off and have not answered, each with what to say of that."""
    member_s: float = 0.0
    """The longest of the nodes that have answered."""

    @property
    def has_unseen_clock(self) -> bool:
        """A node that is off may have dated a disk while it ran alone, and only it knows if its clock was behind."""
        return bool(self.off) and self.member_s < KEPT_S


def list_names(disk: PoolDisk) -> tuple[str, ...]:
    """Return the names by which a definition can mean a disk, also while its device is not there."""
    if disk.kind != "drbd":
        return (disk.source, *disk.earlier)
    group = disk.place.partition("/")[0]
    mapped = "-".join(part.replace("-", "--") for part in (group, disk.name))
    links = (f"drbd{disk.minor}", f"drbd/by-res/{disk.name}", f"drbd/by-disk/{group}/{disk.name}")
    return (disk.source, *(f"/dev/{name}" for name in (*links, f"{group}/{disk.name}", f"mapper/{mapped}")))


def is_named(disk: PoolDisk, text: str) -> bool:
    """Tell whether a disk's name is anywhere in a text: as a disk, a copy's target, or an argument of QEMU."""
    names = "|".join(re.escape(name) for name in list_names(disk) if name and name in text)
    return bool(names) and re.search(rf"(?<![\w.-])(?:{names})(?![\w.-])", text) is not None


def combine(answers: Mapping[str, NodeUsers], silent: Sequence[str], *, now: float) -> DiskUsers:
    """Return what the nodes have found together; ``silent`` says of each other node why it has not answered.

    A disk that one of them has not looked for is left out.
    """
    read = {path for answer in answers.values() for path in answer.read}
    unknown = [
        *silent,
        *(f"{node}: {error}" for node, answer in answers.items() for error in answer.errors),
        *(said for answer in answers.values() for path, said in answer.absent.items() if path not in read),
    ]
    users = {
        name: tuple(sorted({user for answer in answers.values() for user in answer.users[name]}))
        for name in {name for answer in answers.values() for name in answer.users}
        if all(name in answer.users for answer in answers.values())
    }
    latest = max([now, *(answer.at for answer in answers.values())])
    earliest = min([now, *(answer.at - answer.doubted_s for answer in answers.values())])
    member_s = max((answer.member_s for answer in answers.values()), default=0.0)
    return DiskUsers(
        users=users, unknown=tuple(dict.fromkeys(unknown)), earliest=earliest, latest=latest, member_s=member_s
    )


def judge_disk(disk: PoolDisk, found: DiskUsers) -> DiskVerdict:
    """Return what is found of a disk."""
    if found.users.get(disk.name):
        return USED_AGAIN if disk.unused_since and disk.state != DELETING else USED
    unasked = found.off.keys() & disk.diskless if disk.kind == "drbd" else found.off
    if found.unknown or disk.name not in found.users or unasked:
        return NOT_KNOWN
    if disk.is_left_over and disk.nodes[0] in found.off:
        return LEFT_OVER
    if disk.state == DELETING:
        return DELETE
    # A date before the disk was made, or in the future, is that of a clock which was wrong.
    if not disk.unused_since or not disk.made_at <= disk.unused_since <= max(found.latest, disk.made_at) + DAY_S:
        return UNUSED
    if found.has_unseen_clock:
        return KEPT
    return DELETE if is_expired(disk, found.earliest) else KEPT
