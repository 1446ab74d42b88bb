"""Snapshots of a guest within its qcow2 and RBD images. Their names say all about them, as tags do of thin volumes.

Invariant: only the guest's own QEMU changes an image while the guest may run.
"""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Iterator, Mapping

from kvmha.actions.command_frame import guest_watch
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_data import live_cluster, overwritten_disks
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.lock import HeldError
from kvmha.policy.backups import disk_snapshots
from kvmha.policy.backups.disk_snapshots import CREATE_LIMIT_PERCENT, UNDO, ImageSnapshot
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import layers
from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.libvirt.running_snapshots import RunningSnapshots
from kvmha.tools.pacemaker.cib import Document
from kvmha.tools.qemu import internal_snapshots, qemu_img
from kvmha.tools.qemu.internal_snapshots import INFO_TIMEOUT_S, ImageInfo, SnapshotImage

URI = "qemu:///system"
LIBVIRT_TIMEOUT_S = 30.0


def choose_images(definition: str) -> dict[str, Disk]:
    """Return by target the disks that the guest writes to, and whose images can have snapshots."""
    disks = parse_hard_disks(definition).items()
    return {target: disk for target, disk in disks if disk.is_written and internal_snapshots.can_hold(disk)}


def list_not_replicated(definition: str) -> tuple[str, ...]:
    """Return the disks that need no thin volume: the images, and what is neither written nor a raw device."""
    unwritten = (
        target
        for target, disk in parse_hard_disks(definition).items()
        if not disk.is_written and not (disk.image.is_plain and disk.path.startswith("/dev/drbd"))
    )
    return (*choose_images(definition), *unwritten)


class GuestImages:
    """The images of a guest that runs on this node, or of its definition. Methods raise CommandError."""

    def __init__(self, host: Host, document: Document, guest: str, *, as_defined: bool = False, xml: str = "") -> None:
        """``as_defined`` takes the disks of the guest's next start, by ``xml`` if that is given. Raises UserError."""
        self._host = host
        self.guest = guest
        self.identity = None if as_defined else live_cluster.find_running_guest(host, document, guest)
        self.uri = live_cluster.find_params(document, guest).get("hypervisor") or URI
        self.libvirt = GuestBackup(host, self.uri, lambda: LIBVIRT_TIMEOUT_S)
        self._monitor = RunningSnapshots(host, self.uri, lambda: RunningSnapshots.limit_s)
        live = self.libvirt.live_definition(self.identity) if self.identity is not None else None
        self.definition = live or xml or live_cluster.read_definition(host, document, guest)
        self.disks = choose_images(self.definition)
        self._nodes: dict[str, str] = {}

    @contextlib.contextmanager
    def _open(self, target: str, *, write: bool) -> Iterator[SnapshotImage]:
        try:
            with layers.reach(self._host, self.disks[target], write=write) as access:
                yield SnapshotImage(self._host, access)
        except CommandError as error:
            raise CommandError((f"{self.guest}:",), f"{target} ({self.disks[target].image.label}): {error}") from None

    def query(self, target: str, node: Host | None = None) -> ImageInfo:
        """Return what an image has; ``node`` is asked first for a file, which this node may not share."""
        path = self.disks[target].path
        if node is not None and path:
            with contextlib.suppress(CommandError):
                answer = node.run(*qemu_img.info_argv(path, "qcow2"), timeout=INFO_TIMEOUT_S)
                return internal_snapshots.parse_info(answer.out)
        with self._open(target, write=False) as image:
            return image.query()

    def find_snapshots(self, node: Host | None = None) -> dict[str, ImageSnapshot]:
        """Return our snapshots in the images, by id."""
        names = {target: self.query(target, node).snapshots for target in self.disks}
        return disk_snapshots.parse_image_names(self.guest, names)

    def refuse_busy(self, operation: Operation, cluster: ClusterSnapshot) -> None:
        """Refuse unless snapshots may be made and removed now. Raises HeldError for what will end, and UserError."""
        host = self._host
        guest = self.guest
        # QEMU itself keeps other nodes from the images of a guest that runs here.
        online = [node.name for node in cluster.members if node.is_online]
        operation.hold_disks_lock(guest, online if self.identity is None else ())
        if self.identity is None:
            overwritten_disks.refuse_running(host, guest_watch.gather_snapshot(host, guest), guest)
        elif self.libvirt.backup_socket(self.identity) is not None:
            raise HeldError(about(guest, "a backup is under way"), "wait for its end")
        elif parse_tree(self.definition).find("devices/disk/mirror") is not None:
            raise HeldError(about(guest, "a disk is being copied"), "wait for its end")

    def prepare(self, kind: str) -> dict[str, int]:
        """Return the bytes of each image, and do what would keep a frozen guest waiting. Raises UserError."""
        sizes = {}
        for target, disk in self.disks.items():
            if disk.is_shareable:
                raise UserError(
                    about(self.guest, f"no snapshot made: {target} is <shareable/>, so other guests may write to it")
                )
            # Also shows that the storage answers: QEMU would wait for it with the guest standing still.
            sizes[target] = self.query(target).size
            percent = _query_space(self._host, layers.locate(self._host, disk).path).percent
            # A restore has counted the room that it needs.
            if percent > CREATE_LIMIT_PERCENT and kind != UNDO:
                raise CommandError(
                    (f"{self.guest}:",),
                    with_remedy(
                        f"no snapshot made: the file system of {target} is {percent:.0f} % full",
                        f"the limit is {CREATE_LIMIT_PERCENT} %",
                        "extend it, or run " + advise(f"kvmha snapshot remove {self.guest} ID", blanks=["ID"]),
                    ),
                )
            if self.identity is not None:
                self._nodes[target] = self._monitor.find_top_node(self.identity, disk)
        return sizes

    def check_room(self, written: Mapping[str, int]) -> None:
        """Raise UserError if so many new bytes of these images would take over half of what is free."""
        needed = sum(written.values())
        for target in sorted(written):
            free = _query_space(self._host, layers.locate(self._host, self.disks[target]).path).free
            if needed > free / 2:
                sizes = f"{format_bytes(int(free))} free, and the restore writes up to {format_bytes(needed)}"
                raise UserError(about(self.guest, f"the file system of {target} has {sizes} (extend it)"))

    def create(self, names: Mapping[str, str]) -> None:
        """Make a snapshot with these names by target, after ``prepare``."""
        if self.identity is not None:
            self._monitor.create_snapshots(self.identity, {self._nodes[target]: names[target] for target in names})
            return
        for target, name in names.items():
            with self._open(target, write=True) as image:
                image.create(name)

    def remove(self, stored: ImageSnapshot) -> None:
        """Remove a snapshot from the images that have it."""
        for target, name in stored.names.items():
            if self.identity is not None:
                node = self._monitor.find_top_node(self.identity, self.disks[target])
                self._monitor.remove_snapshot(self.identity, node, name)
                continue
            with self._open(target, write=True) as image:
                image.remove(name)

    def restore(self, target: str, stored: ImageSnapshot, size: int) -> None:
        """Bring an image of a guest that is kept stopped back to a snapshot; it has at least that size afterwards."""
        with self._open(target, write=True) as image:
            image.apply(stored.names[target], size)


class _Space(Record):
    """That of a file system, as df tells it."""

    percent: float = 0.0
    free: float = math.inf
    """Bytes."""


def _query_space(host: Host, path: str) -> _Space:
    """Return how full the file system of a file is; anything else counts as empty."""

    def query() -> _Space:
        with contextlib.suppress(OSError):
            if path and host.kind(path) == "file":
                status = os.statvfs(path)
                used = status.f_blocks - status.f_bfree
                percent = 100 * used / max(used + status.f_bavail, 1)
                return _Space(percent=percent, free=status.f_bavail * status.f_frsize)
        return _Space()

    return host.call_with_timeout(query, what=f"{path}:", timeout=INFO_TIMEOUT_S)
