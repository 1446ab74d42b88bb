"""qemu-img on a guest's disk, on the node that can open it."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.pools import held_disks, used_parts
from kvmha.errors import UserError
from kvmha.features.guests.disks.changed_guest import GuestDisks
from kvmha.host import CommandError
from kvmha.policy.backups.byte_ranges import Ranges
from kvmha.remedy import about
from kvmha.storage import layers
from kvmha.storage.copier import TIMEOUT_S, DiskImage, copy_disk, copy_parts
from kvmha.tools import drbd
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_block_commands, qemu_img
from kvmha.tools.qemu.qemu_block import BlockAccess

INFO_TIMEOUT_S = 60.0
WORK_TIMEOUT_S = 1800.0


class GuestImage:
    """One disk, with all its layers. Methods raise CommandError."""

    def __init__(self, guest: GuestDisks, disk: Disk) -> None:
        self._guest = guest
        self._disk = disk
        self.node = guest.node or guest.choose_node()

    @functools.cached_property
    def closed_size(self) -> int:
        """The bytes of a DRBD device that a check does not open, as it need not or may not promote it; else 0."""
        guest = self._guest
        resource = self._guest.find_drbd(name_source(self._disk))
        if self._disk.target in guest.running or not held_disks.refuse_unavailable(guest.host, [resource], self.node):
            return 0
        if not (self._disk.image.is_plain or guest.options.is_dry_run):
            return 0
        return self._query_drbd_size(resource)

    def query_info(self) -> str:
        """Return what ``qemu-img info`` says."""
        return self._run(qemu_block_commands.info_argv, INFO_TIMEOUT_S)

    def query_size(self) -> int:
        """Return the bytes that the guest sees."""
        guest = self._guest
        target = self._disk.target
        if target in guest.running:
            return guest.libvirt.query_size(guest.identity, target)
        size = self.closed_size or qemu_img.parse_size(self.query_info())
        if not size:
            raise CommandError((qemu_img.PROGRAM,), f"did not print the size of {self._disk.image.label}")
        return size

    def query_required(self) -> int:
        """Return the bytes that a copy takes at most."""
        return qemu_img.parse_required(
            self._run(lambda access: qemu_img.measure_argv("", *access.arguments()), WORK_TIMEOUT_S)
        )

    def grow(self, size: int) -> None:
        """Grow a disk that no QEMU has open."""
        self._run(lambda access: qemu_block_commands.resize_argv(access, size), WORK_TIMEOUT_S, write=True)

    def remove_bitmap(self, name: str) -> None:
        """Remove a bitmap of the image, by the guest's QEMU if that has it open."""
        guest = self._guest
        running = self._guest.running.get(self._disk.target)
        if running is None:
            self._run(lambda access: qemu_block_commands.remove_bitmap_argv(access, name), WORK_TIMEOUT_S, write=True)
        else:
            node, _names = guest.libvirt.find_node(guest.identity, running.image.index)
            guest.libvirt.remove_bitmap(guest.identity, node, name)

    def copy_to(self, image: DiskImage, size: int, bandwidth_mib_s: int, check: Callable[[], None]) -> None:
        """Copy the data of a disk that nobody writes to into an empty one.

        While a disk is held, ``check`` is called again and again, and ends the copy by its error.
        """
        guest = self._guest
        nodes = self._guest.pools.access
        progress = Progress(guest.host, guest.options.report, f"{guest.name}: copying {self._disk.target}")
        remote = None if self.node == nodes.here else functools.partial(nodes.argv, self.node)
        held = guest.hold(self.node, name_source(self._disk), image.path)
        with held as renew, layers.reach(guest.host, self._disk, write=False) as source:

            def copy() -> None:
                used = self._query_used() if image.path.startswith("/") else None
                how: dict[str, Any] = {
                    "on_progress": progress.update,
                    "bandwidth_mib_s": bandwidth_mib_s,
                    "remote": remote,
                }
                if used is None:
                    copy_disk(guest.host, source, image, size, is_shared=True, **how)
                else:
                    copy_parts(guest.host, source, image, used, **how)

            if renew is None:
                copy()
                return

            def watch() -> None:
                check()
                renew()

            guest.host.call_watched(
                copy, watch, interval=held_disks.WATCH_INTERVAL_S, what=qemu_img.PROGRAM, timeout=TIMEOUT_S
            )

    def _query_used(self) -> Ranges | None:
        """Return where a disk on DRBD may have data; None if only reading tells."""
        access = self._guest.pools.access
        resource = self._guest.find_drbd(name_source(self._disk))
        if not resource or not self._disk.image.is_plain:
            return None
        return used_parts.query(access, self.node, self._disk.path, self._query_drbd_size(resource))

    def _query_drbd_size(self, resource: str) -> int:
        node = self._guest.pools.access.host_of(self.node)
        replica = drbd.replica(node, resource, timeout=INFO_TIMEOUT_S, statistics=True)
        return (replica.volumes[0].size_kib or 0) * 1024 if replica is not None and replica.volumes else 0

    @contextlib.contextmanager
    def refusing(self) -> Iterator[None]:
        """Turn the errors of a look at the disk into UserError."""
        try:
            yield
        except CommandError as error:
            subject = f"{self._guest.name}: {self._disk.target} on {self.node}"
            raise UserError(about(subject, error)) from None

    def _run(self, argv: Callable[[BlockAccess], tuple[str, ...]], timeout: float, *, write: bool = False) -> str:
        guest = self._guest
        sources = () if self._disk.target in self._guest.running else (name_source(self._disk),)
        with guest.hold(self.node, *sources), layers.reach(guest.host, self._disk, write=write) as access:
            return guest.pools.access.run(self.node, *access.launcher, *argv(access), timeout=timeout).out
