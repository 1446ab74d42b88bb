"""What a running guest has written since its last backup, by a bitmap of QEMU's for each disk.

A bitmap has the name of the backup and the disk's target, so an image that comes to another target has none. The next
one begins before the view is taken, and the last one is read after that: together they miss nothing.

The next bitmap also proves where a disk on DRBD has zeros. Its thin pool is asked after that bitmap has begun, and
before the view is taken. The bitmap is read after that. What had no block and is not marked is zeros in the view.
"""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping

from kvmha.actions.guest_data.disk_identity import identify_running
from kvmha.host import CommandError, Host
from kvmha.policy.backups.byte_ranges import Ranges
from kvmha.policy.guests.guest import IMAGE_PREFIX, GuestIdentity
from kvmha.storage import layers, thin_blocks
from kvmha.storage.thin_blocks import ThinBlocks
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable, hook, memory_bitmaps
from kvmha.tools.libvirt.backup import BITMAP_CONTEXT, GuestBackup, RunningDisk
from kvmha.tools.libvirt.memory_bitmaps import MemoryBitmaps
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu import qemu_img

PREFIX = hook.BITMAP_PREFIX

# How the names of the copies end, through which bitmaps in memory are read.
LAST_COPY = "copy"
NEW_COPY = "begun"

INFO_LIMIT = 10.0

KINDS = ("file", "block", "volume", "network")
"""The disks that QEMU itself writes to."""


class ChangeTracker:
    """The bitmaps of one guest during one backup. Methods raise LibvirtUnreachable."""

    def __init__(self, host: Host, uri: str, left: Callable[[], float], guest: GuestIdentity, last: str) -> None:
        """``last`` is the checkpoint of the backup before; empty for none."""
        self._host = host
        self._guest = guest
        self._last = last
        self._images = GuestBackup(host, uri, left)
        self._memory = MemoryBitmaps(host, uri, left)
        self._new = f"{PREFIX}{secrets.token_hex(8)}"
        self._nodes: dict[str, str] = {}
        """By target, the node of each disk whose bitmaps are in memory."""
        self._has_last: set[str] = set()
        self._has_new: set[str] = set()
        self._blocks: dict[str, ThinBlocks] = {}
        self.identities: dict[str, str] = {}

    @property
    def checkpoint(self) -> str:
        """What the next backup counts from; empty if it has to read all."""
        return self._new if self._has_new else ""

    def start(self, targets: Collection[str], *, is_awaited: bool = False) -> None:
        """Begin the next bitmaps, and remove ours of backups that were not stored, or are no longer the last.

        If the guest waits for the backup, no thin pool is asked about a disk whose changes are known.
        """
        disks = {}
        for target, disk in parse_hard_disks(self._images.live_definition(self._guest) or "<domain/>").items():
            # Others write to a shared disk, and SCSI commands to a LUN pass QEMU's bitmaps.
            if disk.is_written and not disk.is_shareable and disk.device == "disk" and disk.image.kind in KINDS:
                with _if_possible():
                    disks[target] = layers.locate(self._host, disk)
        self.identities = {target: identify_running(disks[target]) for target in disks if target in targets}
        self._start_in_images({target: disk for target, disk in disks.items() if disk.image.image_format == "qcow2"})
        for target, disk in disks.items():
            if disk.image.image_format in ("raw", "qcow2") and target not in self._has_new:
                with _if_possible():
                    self._start_in_memory(target, disk)
        for target in sorted(self._has_new - (self._has_last if is_awaited else set())):
            if blocks := thin_blocks.query_disk(self._host, disks[target]):
                self._blocks[target] = blocks

    def _start_in_images(self, disks: Mapping[str, Disk]) -> None:
        known = self._images.checkpoints(self._guest)
        found: dict[str, tuple[str, ...]] = dict.fromkeys(known, tuple(disks))
        has_snapshots = False
        for target, disk in disks.items():
            with contextlib.suppress(CommandError):
                info = self._host.run(*qemu_img.info_argv(disk.path, "qcow2"), timeout=INFO_LIMIT).out
                has_snapshots |= qemu_img.has_snapshots(info, except_prefix=IMAGE_PREFIX)
                for name in set(qemu_img.parse_bitmaps(info)) - set(known):
                    found[name] = (*found.get(name, ()), target)
        # QEMU does not go back to a snapshot of an image that has a bitmap: the guest would end instead.
        # So a bitmap lasts only where it can be removed in time; the others are in memory, and end with their QEMU.
        lasting = (target for target, disk in disks.items() if hook.can_open(disk) and not has_snapshots)
        tracked = [target for target in lasting if self.identities.get(target)]
        for target in tracked:
            name = f"{self._last}-{target}"
            with _if_possible():
                is_there = target in found.get(name, ())
                if is_there and (name in known or self._images.restore_checkpoint(self._guest, name, (target,))):
                    self._has_last.add(target)
                    del found[name]
        for name, targets in found.items():
            if name.startswith(PREFIX):
                with _if_possible():
                    self._images.remove_checkpoint(self._guest, name, targets)
        for target in tracked:
            # An image of qcow2's second version has no room for one.
            with _if_possible():
                self._images.add_checkpoint(self._guest, f"{self._new}-{target}", target)
                self._has_new.add(target)

    def _start_in_memory(self, target: str, disk: Disk) -> None:
        if not self.identities.get(target):
            return
        self._nodes[target], names = self._memory.find_node(self._guest, disk.image.index)
        for name in names:
            if name == f"{self._last}-{target}":
                self._has_last.add(target)
            elif name.startswith(PREFIX):
                self._memory.remove_bitmap(self._guest, self._nodes[target], name)
        self._memory.add_bitmap(self._guest, self._nodes[target], f"{self._new}-{target}")
        self._has_new.add(target)

    def find_since(self, target: str) -> str:
        """Return the checkpoint from which on libvirt's job is to tell a disk's written blocks; empty for none."""
        return f"{self._last}-{target}" if target in self._has_last and target not in self._nodes else ""

    def read_changes(self, disk: RunningDisk, socket: str) -> Ranges | None:
        """Return what was written, from the server of the job; None where that is not known."""
        with contextlib.suppress(CommandError):
            if disk.since:
                uri = nbd_export.export_uri(disk.target, socket)
                return nbd_export.read_marked_parts(uri, f"{BITMAP_CONTEXT}{disk.target}")
            if disk.target in self._has_last and disk.target in self._nodes:
                return self._read_bitmap(disk.target, self._last, LAST_COPY, socket)
        return None

    def read_zeros(self, disk: RunningDisk, socket: str) -> Ranges:
        """Return the parts of the job's view that are zeros by the disk's thin pool."""
        with contextlib.suppress(CommandError):
            if disk.target in self._blocks:
                return self._blocks[disk.target].find_zeros(self._read_bitmap(disk.target, self._new, NEW_COPY, socket))
        return ()

    def _read_bitmap(self, target: str, checkpoint: str, suffix: str, socket: str) -> Ranges:
        copy = f"{self._new}-{target}-{suffix}"
        with self._memory.exported(self._guest, self._nodes[target], f"{checkpoint}-{target}", copy):
            return nbd_export.read_marked_parts(nbd_export.export_uri(copy, socket), f"{memory_bitmaps.CONTEXT}{copy}")

    def end(self, *, is_stored: bool) -> None:
        """Keep one bitmap of each disk, after the job's end: that of the last backup that was stored."""
        outdated, targets = (self._last, self._has_last) if is_stored else (self._new, self._has_new)
        for target in targets - self._nodes.keys():
            with _if_possible():
                self._images.remove_checkpoint(self._guest, f"{outdated}-{target}")
        for target, node in self._nodes.items():
            suffixes = (LAST_COPY, NEW_COPY) if target in self._blocks else (LAST_COPY,)
            for name in (f"{outdated}-{target}", *(f"{self._new}-{target}-{suffix}" for suffix in suffixes)):
                with _if_possible():
                    self._memory.remove_bitmap(self._guest, node, name)


@contextlib.contextmanager
def _if_possible() -> Iterator[None]:
    """Pass over what libvirt refuses: a disk without a bitmap is read whole."""
    try:
        yield
    except LibvirtUnreachable:
        raise
    except LibvirtError:
        pass
