"""Compare the replicas of a pool's disk by the checksums of their pages, wherever a thin volume has blocks.

DRBD's own verification reads the whole size, and does not tell which side has the data. It also marks what differs, and
the next connection then copies that from the promoted replica, even if this is the wrong one.

A page that is being written differs for a moment. So one counts only if all sides still have the same sums later.
"""

from __future__ import annotations

import functools
import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator

from kvmha.actions.pools import used_parts
from kvmha.actions.pools.drbd_storage import is_in_step
from kvmha.cluster.description.pool_resources import drbd_resource
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, refuse_old_nodes
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.backups import byte_ranges
from kvmha.policy.backups.byte_ranges import Ranges
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.policy.values.units import KIB, MIB
from kvmha.record import Record
from kvmha.storage import page_sums
from kvmha.storage.page_sums import DIGITS, PAGE
from kvmha.tools import drbd

Pages = dict[int, tuple[str, ...]]
"""By its offset, the sum of a page on each node."""

BATCH = 256 * MIB
BATCH_PARTS = 2000
"""The most that one call reads: its sums are one answer."""

TIMEOUT_S = 1800.0

REWRITE_S = 40.0
"""Seconds in which a guest writes a page again that it has changed in flight; Linux takes 35 by default."""

MOST_UNCONFIRMED = BATCH // PAGE


class DeviceParts(Record):
    """The start and the length of some parts of a device."""

    path: str
    parts: tuple[tuple[int, int], ...]


class PageSums(Record):
    """The sums of their pages, one after the other."""

    text: str


READ_SUMS = Call("drbd-sums", DeviceParts, PageSums)


@READ_SUMS.answered_by
def _answer(host: Host, request: DeviceParts) -> PageSums:
    return PageSums(text=page_sums.read(host, request.path, request.parts))


def compare(host: Host, disk: PoolDisk, size: int, on_progress: Callable[[int, int], None]) -> ReplicaComparison:
    """Return what differs. ``on_progress`` gets the bytes that remain, and all.

    Raises CommandError, and UserError for a node of the last release.
    """
    refuse_old_nodes(NodeAccess(host), disk.nodes)
    replicas = _Replicas(host, disk)
    parts = replicas.query_used(size)
    total = remaining = byte_ranges.count_bytes(parts)
    found = ReplicaComparison()
    unconfirmed: Pages = {}
    for batch in _cut_batches(parts):
        unconfirmed |= replicas.find_differing(batch)
        remaining -= byte_ranges.count_bytes(batch)
        if unconfirmed and (len(unconfirmed) >= MOST_UNCONFIRMED or not remaining):
            # Once the verdict stands, a wait would only make the amount more exact.
            host.sleep(0.0 if found.is_harmful else REWRITE_S)
            found = _add_pages(found, disk, replicas.confirm(unconfirmed))
            unconfirmed = {}
        on_progress(remaining, total)
    return found


def _add_pages(found: ReplicaComparison, disk: PoolDisk, pages: list[tuple[str, ...]]) -> ReplicaComparison:
    lacking = Counter(found.lacking_kib)
    for sums in pages:
        lacking.update({node: PAGE // KIB for node, own in zip(disk.nodes, sums) if own == page_sums.ZEROS})
    return found.replace(differs_kib=found.differs_kib + len(pages) * PAGE // KIB, lacking_kib=dict(lacking))


def _cut_batches(parts: Iterable[tuple[int, int]]) -> Iterator[Ranges]:
    batch: list[tuple[int, int]] = []
    room = BATCH
    for start, length in parts:
        for offset in range(start, start + length, BATCH):
            size = min(BATCH, start + length - offset)
            if size > room or len(batch) == BATCH_PARTS:
                yield tuple(batch)
                batch = []
                room = BATCH
            batch.append((offset, size))
            room -= size
    if batch:
        yield tuple(batch)


class _Replicas:
    """The thin volumes below a disk, on all its nodes. Methods raise CommandError."""

    def __init__(self, host: Host, disk: PoolDisk) -> None:
        self._access = NodeAccess(host)
        self._disk = disk
        self._path = drbd_resource(disk).disk

    def query_used(self, size: int) -> Ranges:
        """Return the parts for which any node has blocks; all of the disk if one does not tell."""
        answers = [used_parts.query(self._access, node, self._path, size) for node in self._disk.nodes]
        parts = (((0, size),) if answer is None else answer for answer in answers)
        return byte_ranges.widen(itertools.chain(*parts), PAGE)

    def find_differing(self, batch: Ranges) -> Pages:
        """Return the pages that are not the same on all nodes now."""
        answers = run_parallel(*(functools.partial(self._read_sums, node, batch) for node in self._disk.nodes))
        replica = drbd.replica(self._access.host, self._disk.name, timeout=TIMEOUT_S)
        if replica is None or not is_in_step(replica):
            raise CommandError(("its replicas",), "are no longer connected and up to date")
        if len(set(answers)) == 1:
            return {}
        offsets = (offset for start, length in batch for offset in range(start, start + length, PAGE))
        pages = zip(offsets, zip(*([text[at : at + DIGITS] for at in range(0, len(text), DIGITS)] for text in answers)))
        return {offset: sums for offset, sums in pages if len(set(sums)) > 1}

    def confirm(self, pages: Pages) -> list[tuple[str, ...]]:
        """Return the sums of those pages that have not changed on any node."""
        again: Pages = {}
        for batch in _cut_batches(byte_ranges.merge((offset, PAGE) for offset in pages)):
            again |= self.find_differing(batch)
        return [sums for offset, sums in pages.items() if again.get(offset) == sums]

    def _read_sums(self, node: str, batch: Ranges) -> str:
        request = DeviceParts(path=self._path, parts=batch)
        try:
            sums = READ_SUMS.call(self._access, node, request, timeout=TIMEOUT_S).text
        except CommandError as error:
            raise CommandError((node,), f"cannot read {self._path}: {error}") from None
        if len(sums) != byte_ranges.count_bytes(batch) // PAGE * DIGITS:
            raise CommandError((node,), f"has not answered for each page of {self._path}")
        return sums
