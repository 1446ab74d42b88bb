"""Make room in this node's thin pools that are nearly full: remove snapshots, and extend a pool that has a person's.

Invariant: a person's snapshot goes last, only from a pool that cannot grow, and only if its guests would stand still.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from contextlib import AbstractContextManager

from kvmha import alert
from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.guest_data import removed_snapshots, snapshot_volumes
from kvmha.actions.guest_data.snapshot_volumes import StoredSnapshot
from kvmha.host import CommandError, CommandMissing, Host, system_log
from kvmha.nodes import own_name
from kvmha.policy.backups import disk_snapshots
from kvmha.policy.backups.disk_snapshots import DiskSnapshot
from kvmha.policy.cluster.claims import READ
from kvmha.policy.disks import thin_room
from kvmha.policy.disks.thin_room import KEEP_LIMIT_PERCENT
from kvmha.policy.values.formats import format_bytes
from kvmha.problem import Problem
from kvmha.tools import drbd
from kvmha.tools.block import lvm, thin_pools
from kvmha.tools.block.lvm import ThinPool

METADATA_BLOCK = 4096


class PoolRoom:
    """What one run has done to the pools; in a dry run, what it would do."""

    def __init__(self, host: Host, *, is_dry_run: bool = False) -> None:
        self._host = host
        self._is_dry_run = is_dry_run
        self._alerts: list[tuple[str, str]] = []
        self.removed: list[DiskSnapshot] = []
        self.extended: list[str] = []

    def make_room(self, is_urgent: Callable[[ThinPool], bool]) -> None:
        """Make room; ``is_urgent`` tells whether a pool is about to stop its guests. Raises CommandError.

        LVM does not tell how much room a removal frees: a dry run names only the first step for each pool.
        """
        by_id = find_volumes(self._host)
        planned: set[str] = set()
        tried: set[str] = set()
        for snapshot in disk_snapshots.order_for_removal(stored.snapshot for stored in by_id.values()):
            pools = _list_full_pools(by_id.get(snapshot.id), planned)
            if snapshot.is_by_person:
                for pool in (pool for pool in pools if pool.name not in tried):
                    tried.add(pool.name)
                    if self._extend(pool):
                        planned.update([pool.name] if self._is_dry_run else [])
                        by_id = find_volumes(self._host)
                pools = list(filter(is_urgent, _list_full_pools(by_id.get(snapshot.id), planned)))
            if pools:
                # One that is being read cannot be removed.
                with contextlib.suppress(CommandError):
                    self._remove(by_id[snapshot.id], pools[0])
                planned.update([pools[0].name] if self._is_dry_run else [])
                by_id = find_volumes(self._host)

    def send_alerts(self) -> None:
        """Send an alert for each removed snapshot. That may take long, so it comes last."""
        for guest, sentence in self._alerts:
            alert.tell(self._host, Problem(code="snapshot-removed", subject=guest, said=sentence))

    def _remove(self, stored: StoredSnapshot, pool: ThinPool) -> None:
        snapshot = stored.snapshot
        remove_volumes(self._host, stored, is_dry_run=self._is_dry_run)
        self.removed.append(snapshot)
        if not self._is_dry_run:
            reason = f"thin pool {pool.name} is {pool.used_percent:.0f} % full (extend it with lvextend)"
            self._alerts.append((snapshot.guest, f"snapshot {snapshot.id} removed on {own_name(self._host)}: {reason}"))

    def _extend(self, pool: ThinPool) -> bool:
        """Give the parts of a pool that are too full some of the volume group's free space; tell whether one grew."""
        host = self._host
        count = len(self.extended)
        # Nothing here keeps the snapshots from making room instead.
        with contextlib.suppress(CommandError, KeyError):
            if pool.metadata_percent > KEEP_LIMIT_PERCENT:
                blocks = thin_pools.query_spaces(host, [pool.name])[pool.name].metadata.total
                self._extend_part(pool, blocks * METADATA_BLOCK, is_metadata=True)
            if pool.data_percent > KEEP_LIMIT_PERCENT:
                self._extend_part(pool, pool.size, is_metadata=False)
        return len(self.extended) > count

    def _extend_part(self, pool: ThinPool, size: int, *, is_metadata: bool) -> None:
        free = thin_pools.query_groups(self._host)[pool.name.partition("/")[0]].free
        for more in thin_room.list_extensions(size, free):
            with contextlib.suppress(CommandError):
                text = f"{'the metadata of ' if is_metadata else ''}thin pool {pool.name} by {format_bytes(more)}"
                if not self._is_dry_run:
                    lvm.extend_pool(self._host, pool.name, more, is_metadata=is_metadata)
                    system_log.write("kvmha", f"extended {text}, to keep its snapshots", priority=system_log.WARNING)
                self.extended.append(text)
                return


def _list_full_pools(stored: StoredSnapshot | None, without: set[str]) -> list[ThinPool]:
    pools = (volume.pool for volume in stored.volumes.values()) if stored is not None else ()
    return [pool for pool in pools if pool.used_percent > KEEP_LIMIT_PERCENT and pool.name not in without]


def find_volumes(host: Host) -> dict[str, StoredSnapshot]:
    """Return this node's snapshots on thin volumes. LVM, which reads all devices, is asked only where DRBD is."""
    with contextlib.suppress(CommandMissing):
        if host.exists(drbd.LOADED):
            return snapshot_volumes.find_snapshots(host)
    return {}


def removing(host: Host, snapshot: DiskSnapshot, *claimed: str, is_dry_run: bool) -> AbstractContextManager[Operation]:
    """Return the frame in which a timer removes a snapshot."""
    return operate(
        host,
        "snapshot remove",
        *claimed,
        kind=READ,
        details=snapshot.id,
        remedy="the timer tries again",
        is_dry_run=is_dry_run,
        is_background=True,
    )


def remove_volumes(host: Host, stored: StoredSnapshot, *, is_dry_run: bool) -> None:
    """Remove a snapshot from this node. No claim keeps a pool full: LVM refuses a volume that is being read."""
    with removing(host, stored.snapshot, is_dry_run=is_dry_run) as operation:
        operation.name_guests(stored.snapshot.guest)
        if operation.proceed():
            snapshot_volumes.remove_snapshots(host, [stored])
            with contextlib.suppress(OSError):
                removed_snapshots.remove_record(host, stored.snapshot.id)
