"""What a comparison of a disk's replicas has found, what that means, and when the next one is due.

A guest that changes a page while it is being written makes the replicas differ there, as each gets the page of another
instant. The guest writes it again, or never reads it, as in swap or in a deleted file (drbd.conf(5), "Notes on data
integrity"). No content tells such a page from a damaged one. So a few pages with data on all sides raise no alarm.
"""

from __future__ import annotations

from collections.abc import Collection

from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.values.formats import format_kib
from kvmha.policy.values.units import DAY_S, TIB
from kvmha.record import Record

INTERVAL_S = 30 * DAY_S
OVERDUE_S = 2 * INTERVAL_S
RETRY_S = DAY_S / 4

HARMLESS_KIB = 1024
"""The most that pages which were changed in flight are taken to amount to."""


class ReplicaComparison(Record):
    """The last comparison of a DRBD resource, as the cluster's configuration keeps it."""

    disk_id: str = ""
    """Of a disk in a pool, whose name another one may get."""
    at: float = 0.0
    """When it ended; 0 after a mend, or if none has."""
    differs_kib: int = 0
    lacking_kib: dict[str, int] = {}  # noqa: RUF012 (nobody changes it)
    """By node, how much of that is zeros there. DRBD's own verification does not tell."""
    failed_at: float = 0.0
    trouble: str = ""
    """When and why a later one did not end."""
    mend_source: str = ""
    """The node from which a mend copies, from before it detaches the other replica until that is attached again."""

    @property
    def is_harmful(self) -> bool:
        """Whether the replicas differ by more than a guest's changes in flight explain."""
        return bool(self.lacking_kib) or self.differs_kib > HARMLESS_KIB


def is_unproven(disk: PoolDisk | None, last: ReplicaComparison | None) -> bool:
    """Tell whether a replica may lack its last 256 KiB, as those did that kvmha 0.4.0 made for an existing disk."""
    return disk is not None and last is None and not disk.is_made_whole and len(disk.nodes) == 2


def is_suspect(disk: PoolDisk | None, last: ReplicaComparison | None) -> bool:
    """Tell whether it may also be empty beyond 1 TiB."""
    return disk is not None and is_unproven(disk, last) and disk.size > TIB


def is_due(last: ReplicaComparison | None, now: float) -> bool:
    """Tell whether it is time for the next comparison. A time in the future is that of a wrong clock."""
    if last is None:
        return True
    if last.failed_at:
        return not -DAY_S < now - last.failed_at < RETRY_S
    return not -DAY_S < now - last.at < INTERVAL_S


def describe_difference(last: ReplicaComparison) -> str:
    """Return how much differs, and on which node data are missing."""
    lacks = [
        f"{node} has zeros in place of {format_kib(kib)} of data" for node, kib in sorted(last.lacking_kib.items())
    ]
    return "; ".join((f"its replicas differ by {format_kib(last.differs_kib)}", *lacks))


def choose_source(last: ReplicaComparison, nodes: Collection[str], promoted: str) -> str:
    """Return the node with the right data; nothing if a person has to choose.

    Data count more than zeros. Between two contents, the right one is that which the guest has been reading.
    """
    whole = sorted(set(nodes) - last.lacking_kib.keys())
    if promoted in whole:
        return promoted
    return whole[0] if last.lacking_kib and len(whole) == 1 else ""


def is_mended_unasked(last: ReplicaComparison, promoted: str) -> bool:
    """Tell whether a copy from the guest's node would overwrite only zeros, and pages that were changed in flight."""
    if not promoted or not last.lacking_kib or promoted in last.lacking_kib:
        return False
    return last.differs_kib - max(last.lacking_kib.values()) <= HARMLESS_KIB
