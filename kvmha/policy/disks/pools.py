"""Disks that kvmha has made in pools: their records, what a new one is given, and when an old one may go."""

from __future__ import annotations

import itertools
import re

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection
    from typing import Final, Literal

    PoolDiskState = Literal["making", "made", "ready", "deleting"]

# The states of a disk: its name is taken; it is there, and a command still works on it; that has ended; it goes.
MAKING: Final = "making"
MADE: Final = "made"
READY: Final = "ready"
DELETING: Final = "deleting"

REPLICA_WORK = "site"
"""The work of a disk that is part of a replica at a second site."""

KEPT_S = 7 * 86_400
"""How long a disk that no definition names is kept."""

FULL_PERCENT = 80.0
"""A pool that is fuller gives no more room: the disks that it has already go on growing."""

FIRST_MINOR = 100
"""Lower numbers of DRBD's devices are left to resources that are set up by hand."""

LONGEST_NAME = 40
"""Of the guest's part in a disk's name: LVM allows 127 signs for volume group, volume and the suffix of a snapshot."""


class PoolDisk(Record):
    """A disk that kvmha has made, as the cluster's configuration keeps it."""

    name: str
    """Of its volume, file or image, and of its DRBD resource. It stays when its guest is renamed."""
    id: str
    """Chosen at random: what tells this disk from an earlier one of the same name."""
    pool: str
    kind: str
    size: int
    """Bytes that the guest sees."""
    guest: str
    target: str
    """For whom it was made. Who uses it now is told by the definitions alone."""
    place: str = ""
    """The thin pool, the folder, or Ceph's pool."""
    source: str = ""
    """As a definition names it: the path of a device or file, or POOL/IMAGE of Ceph."""
    state: PoolDiskState = MAKING
    work: str = ""
    """The command that is at work on it, or was interrupted: create, clone, import, add, grow, move, remove or site."""
    work_size: int = 0
    """The size that it is growing to."""
    needed: int = 0
    """The bytes that its command will write to it, which no other command may count on."""
    origin: str = ""
    """The source of the disk that it is a copy of."""
    made_at: float = 0.0
    unused_since: float = 0.0
    """When it was first seen that no definition names it; 0 while one does."""
    minor: int = 0
    port: int = 0
    nodes: tuple[str, ...] = ()
    diskless: tuple[str, ...] = ()
    """These four are those of a DRBD resource."""
    guest_uuid: str = ""
    """Of the guest whose definition got it last, and whose data it has: a name may be another guest's by now."""
    order: str = ""
    """Digests of the request that made the disk with its guest: of the arguments, and of the source's state."""
    is_made_whole: bool = False
    """On DRBD, it is younger than kvmha 0.4.0, whose later replicas of a disk lacked data."""
    earlier: tuple[str, ...] = ()
    """The sources that it had before its folder got a new path."""

    @property
    def is_left_over(self) -> bool:
        """Whether it is deleted but on one node, which was off. Its name, device and port stay taken until then."""
        return self.state == DELETING and len(self.nodes) == 1


class PoolUse(Record):
    """How full a pool is."""

    size: int
    used: int
    """Bytes."""
    metadata_percent: float = 0.0
    node: str = ""
    """Whose pool it is, where each node has its own."""

    @property
    def percent(self) -> float:
        """How full it is: its data or its metadata, whichever is fuller."""
        return max(100 * self.used / self.size if self.size else 100.0, self.metadata_percent)


def choose_name(guest: str, target: str, taken: Collection[str]) -> str:
    """Return the name of a new disk, such as web1-vda, in signs that LVM, DRBD, Ceph and Pacemaker all allow."""
    # lvm(8) refuses names with _tmeta, _cdata and others in them, or with snapshot or pvmove at their start.
    stem = re.sub(r"[^A-Za-z0-9]+", "-", guest)[:LONGEST_NAME].strip("-")
    if not stem[:1].isalpha() or stem.startswith(("snapshot", "pvmove")):
        stem = f"guest-{stem}".rstrip("-")
    names = (f"{stem}-{target}{f'-{number}' if number > 1 else ''}" for number in itertools.count(1))
    return next(name for name in names if name not in taken)


def choose_minor(taken: Collection[int], highest_deleted: int) -> int:
    """Return the number of a new DRBD device. None is given twice: old definitions name the devices of their time."""
    return next(minor for minor in itertools.count(max(FIRST_MINOR, highest_deleted + 1)) if minor not in taken)


def belongs_to(disk: PoolDisk, guest: str, uuid: str) -> bool:
    """Tell whether the data on a disk are those of this guest."""
    return disk.guest_uuid == uuid if disk.guest_uuid and uuid else disk.guest == guest


def list_ports(ports: str) -> range:
    """Return the ports of a range such as 7800-7899."""
    first, _, last = ports.partition("-")
    return range(int(first), int(last) + 1)


def is_expired(disk: PoolDisk, now: float) -> bool:
    """Tell whether a disk has been without a guest for long enough to be deleted."""
    return bool(disk.unused_since) and now - disk.unused_since >= KEPT_S
