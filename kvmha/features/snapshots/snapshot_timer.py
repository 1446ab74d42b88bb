"""What kvmha-snapshot.timer does on a node: make room in the pools, make due snapshots, remove expired ones.

It also sees to what restores leave.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.guest_data import live_cluster, pool_room
from kvmha.actions.guest_data.snapshot_create import NewSnapshot
from kvmha.actions.guest_data.snapshot_volumes import StoredSnapshot
from kvmha.actions.guest_data.thin_replicas import NotThinError
from kvmha.cluster.state import cluster_source, steady_clock
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.snapshots import interrupted_restores, new_snapshot
from kvmha.features.snapshots.snapshot_images import GuestImages
from kvmha.features.snapshots.snapshot_records import SnapshotRecords
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.lock import HeldError
from kvmha.ocf import state_file
from kvmha.policy.backups import backup_plan, disk_snapshots
from kvmha.policy.backups.disk_snapshots import TIMER, UNDO, UNDO_KEPT_S, DiskSnapshot, ImageSnapshot
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.disks.thin_room import TIGHT_PERCENT
from kvmha.policy.values.units import parse_duration
from kvmha.tools.block.lvm import ThinPool
from kvmha.tools.block.thin_pools import NO_SPACE_TIMEOUT
from kvmha.tools.pacemaker import pacemaker_errors
from kvmha.tools.pacemaker.cib import Document, kept_stopped, undo_snapshots
from kvmha.tools.systemd import timer_rest

STATE_FILE = "pools-with-snapshots"
"""Of a nearly full pool with a snapshot of a person: the percent ``used`` at the last run."""


class SnapshotTimer:
    """One run of the timer, and what it has done; in a dry run, what it would do."""

    def __init__(self, host: Host, *, is_dry_run: bool) -> None:
        self._host = host
        self._is_dry_run = is_dry_run
        self.created: list[NewSnapshot] = []
        self.removed: list[DiskSnapshot] = []
        self.extended: list[str] = []
        self._has_grown: dict[str, bool] = {}
        self.problems: list[str] = []
        self._rest = timer_rest.TimerRest(host, timer_rest.SNAPSHOT)
        # Something may be due that this run has left to the next one.
        self._is_put_off = False

    def run(self) -> None:
        """Do what is due. Raises UserError, CommandError."""
        # First, and also without a cluster: DRBD goes on filling the pool.
        self._make_room()
        try:
            description = cluster_records.read_description(self._host)
        except CommandError as error:
            if pacemaker_errors.is_no_answer(error):
                return
            raise
        settings = description.snapshots if description is not None else None
        due_at = math.inf
        if settings is not None:
            every_s = parse_duration(settings.every)
            due_at = (self._rest.began_at // every_s + 1) * every_s
            self._serve_guests(every_s, settings.keep, with_images=settings.images)
        self._follow_restores()
        self._remove_expired(settings.keep if settings is not None else None)
        if self._rest.is_possible and not (self._is_dry_run or self._is_put_off or self.problems):
            self._rest.last_until(due_at)

    def _make_room(self) -> None:
        """Make room in this node's pools that are nearly full."""
        room = pool_room.PoolRoom(self._host, is_dry_run=self._is_dry_run)
        try:
            room.make_room(self._is_urgent)
        finally:
            room.send_alerts()
        self.removed += room.removed
        self.extended += room.extended

    def _is_urgent(self, pool: ThinPool) -> bool:
        """Tell whether a pool is full; or tight and growing, where a write to a full one would fail.

        Elsewhere such a write waits, and kvmha cluster watch makes room just before it would pause the guests.
        """
        host = self._host
        if pool.name not in self._has_grown:
            before = state_file.read(host, STATE_FILE, pool.name).get("used", "inf")
            self._has_grown[pool.name] = pool.used_percent > float(before)
        if not self._is_dry_run:
            with contextlib.suppress(OSError):
                state_file.write(host, STATE_FILE, pool.name, {"used": str(pool.used_percent)})
        do_writes_wait = host.exists(NO_SPACE_TIMEOUT) and host.read(NO_SPACE_TIMEOUT).strip() == "0"
        is_filling = pool.used_percent >= TIGHT_PERCENT and self._has_grown[pool.name]
        return pool.used_percent >= 100 or (is_filling and not do_writes_wait)

    def _serve_guests(self, every_s: int, keep: int, *, with_images: bool) -> None:
        """Make the due snapshots of the guests on this node, and remove the expired ones from their images."""
        host = self._host
        cluster = cluster_source.gather_live_snapshot(self._host)
        if live_cluster.are_guests_moved(cluster):
            self._is_put_off = True
            return
        here = own_name(host)
        document = LiveCluster(host).document
        on_volumes = [stored.snapshot for stored in pool_room.find_volumes(host).values()]
        served = [guest.name for guest in cluster.guests if backup_plan.choose_node(cluster, guest)[0] == here]
        others = (guest for guest in cluster.guests if self._rest.is_possible and guest.name not in served)
        self._is_put_off = any(live_cluster.may_run_here(host, document, guest) for guest in others)
        for guest in served:
            with self._noting_problems():
                images = GuestImages(host, document, guest)
                if images.disks and not with_images:
                    continue
                in_images = images.find_snapshots()
                present = [stored.snapshot for stored in in_images.values()]
                # Of a guest with both kinds, only a snapshot with both parts counts.
                whole = [stored.snapshot for stored in in_images.values() if stored.expected <= stored.names.keys()]
                if disk_snapshots.is_due([*on_volumes, *whole], guest, every_s, now=host.wall_clock()):
                    with self._noting_problems():
                        present.append(self._create(cluster, guest))
                expired = disk_snapshots.choose_expired(present, keep, now=host.wall_clock())
                for snapshot in (snapshot for snapshot in expired if snapshot.id in in_images):
                    self._remove_in_images(cluster, document, images, in_images[snapshot.id])

    def _follow_restores(self) -> None:
        """Have interrupted restores taken back, and remove the states before restores that have had their time."""
        host = self._host
        document = LiveCluster(host).document
        needed = set()
        for guest in kept_stopped.read_stop_notes(document.root):
            if (undo := kept_stopped.read_undo(document.root, guest)) is not None:
                needed.add(undo.snapshot)
                self._is_put_off = True
                if not self._is_dry_run:
                    with self._noting_problems():
                        interrupted_restores.start_abort(host, guest, undo)
        by_id = pool_room.find_volumes(host)
        present = (stored.snapshot for stored in by_id.values() if stored.snapshot not in self.removed)
        now = steady_clock.read_earliest(host, UNDO_KEPT_S)
        for snapshot in disk_snapshots.choose_expired_undos(present, needed, now=now):
            with self._noting_problems():
                self._remove_volumes(by_id[snapshot.id])
        notes = undo_snapshots.read(document.records)
        cluster = cluster_source.gather_live_snapshot(host) if notes else None
        for guest, note in notes.items():
            if cluster is not None and interrupted_restores.find_image_node(cluster, guest, note) == own_name(host):
                with self._noting_problems():
                    self._remove_undos_in_images(cluster, document, guest, needed)

    def _remove_undos_in_images(
        self, cluster: ClusterSnapshot, document: Document, guest: str, needed: set[str]
    ) -> None:
        now = steady_clock.read_earliest(self._host, UNDO_KEPT_S)
        kept = []
        if cluster.resource(guest) is not None:
            images = GuestImages(self._host, document, guest)
            in_images = images.find_snapshots()
            undos = [stored.snapshot for stored in in_images.values() if stored.snapshot.kind == UNDO]
            expired = disk_snapshots.choose_expired_undos(undos, needed, now=now)
            for snapshot in expired:
                self._remove_in_images(cluster, document, images, in_images[snapshot.id])
            kept = [snapshot for snapshot in undos if snapshot not in expired]
        note = undo_snapshots.read(document.records)[guest]
        # A new note may be that of a snapshot which is being made.
        if not kept and now - note.at > UNDO_KEPT_S and not self._is_dry_run:
            live = LiveCluster(self._host)
            self._is_put_off |= not live.edit_when_quiet(lambda root: undo_snapshots.remove(root, guest, note))

    def _remove_in_images(
        self, cluster: ClusterSnapshot, document: Document, images: GuestImages, stored: ImageSnapshot
    ) -> None:
        with pool_room.removing(self._host, stored.snapshot, images.guest, is_dry_run=self._is_dry_run) as operation:
            images.refuse_busy(operation, cluster)
            if operation.proceed():
                images.remove(stored)
                SnapshotRecords(self._host, cluster, document, images.guest).remove(stored.snapshot.id)
        self.removed.append(stored.snapshot)

    def _remove_volumes(self, stored: StoredSnapshot) -> None:
        pool_room.remove_volumes(self._host, stored, is_dry_run=self._is_dry_run)
        self.removed.append(stored.snapshot)

    @contextlib.contextmanager
    def _noting_problems(self) -> Iterator[None]:
        """Note an error, and go on. A guest that can have no snapshot, or none just now, is no problem."""
        try:
            yield
        except NotThinError:
            pass
        except HeldError:
            self._is_put_off = True
        except (CommandError, UserError) as error:
            self.problems.append(str(error))

    def _create(self, cluster: ClusterSnapshot, guest: str) -> DiskSnapshot:
        new, problems = new_snapshot.snapshot_guest(self._host, cluster, guest, TIMER, is_dry_run=self._is_dry_run)
        self.created.append(new)
        self.problems += problems
        return new.snapshot.replace(is_complete=True)

    def _remove_expired(self, keep: int | None) -> None:
        by_id = pool_room.find_volumes(self._host)
        present = [stored.snapshot for stored in by_id.values() if stored.snapshot not in self.removed]
        self._is_put_off |= not all(snapshot.is_complete for snapshot in present)
        planned = [new.snapshot.replace(is_complete=True) for new in self.created if self._is_dry_run and new.nodes]
        expired = disk_snapshots.choose_expired([*present, *planned], keep, now=self._host.wall_clock())
        for snapshot in (snapshot for snapshot in expired if snapshot.id in by_id):
            with self._noting_problems():
                self._remove_volumes(by_id[snapshot.id])
