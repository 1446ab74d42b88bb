"""Copy a guest's disks, as they are at one moment, to new disks of pools. What is zeros is not written.

A running guest is read from a backup job of libvirt in pull mode. In push mode QEMU would write the zeros of a device
too, could not write to Ceph, and would refuse a disk whose size the pool has rounded up.
"""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
from collections.abc import Iterator, Mapping

from kvmha.actions.admission.libvirt_access import LIBVIRT_URI
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_data.freeze import FrozenGuest
from kvmha.actions.pools import held_disks
from kvmha.errors import UserError, advise_again
from kvmha.features.guests import new_disk
from kvmha.features.guests.clone_origin import Origin
from kvmha.host import CommandError
from kvmha.host.interruption import Undisturbed
from kvmha.policy.values.formats import format_bytes
from kvmha.policy.values.units import GIB
from kvmha.remedy import about, advise
from kvmha.storage import copier, layers
from kvmha.storage.copier import DiskImage
from kvmha.tools.libvirt import safeguards
from kvmha.tools.libvirt.backup import BEGIN_LIMIT, GuestBackup, JobRequest, scratch_path, socket_path
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu import qemu_nbd, qemu_process

PREFIX = "kvmha-clone"
"""Of the job's socket and scratch files: kvmha backup takes a job with its own names for a dead one, and ends it."""

RESERVE = GIB
"""Bytes that stay free beside the scratch files: a guest whose write cannot be kept there would stand still."""

WATCH_INTERVAL_S = 0.25


def measure_disks(origin: Origin) -> dict[str, tuple[int, int]]:
    """Return the size of each disk and the bytes that its copy takes, by target. Raises UserError."""
    if origin.node not in ("", origin.access.here):
        remedy = advise_again(f"run the command there: ssh {origin.node}", node=origin.node)
        raise UserError(about(origin.name, f"runs on {origin.node}, where its disks have to be copied"), remedy)
    sizes = {}
    for target, disk in origin.disks.items():
        try:
            sizes[target] = _measure(origin, target)
        except CommandError as error:
            is_drbd = disk.path.startswith("/dev/drbd")
            remedy = "run the command where it is Primary: " + advise("kvmha drbd status") if is_drbd else ""
            raise UserError(about(origin.name, f"{target}: cannot be read on this node: {error}"), remedy) from None
    if origin.node:
        try:
            _BackupJob(origin).check()
        except CommandError as error:
            raise UserError(str(error)) from None
    return sizes


def _measure(origin: Origin, target: str) -> tuple[int, int]:
    host = origin.host
    disk = origin.disks[target]
    if size := held_disks.query_closed_size(host, disk):
        # A device does not tell where it has zeros.
        return size, size
    with held_disks.hold_disks(host, [] if origin.node else [disk]), _serve(origin, target) as (uri, size):
        return size, new_disk.measure_data(host, uri, "raw")


def copy_disks(origin: Origin, images: Mapping[str, DiskImage]) -> None:
    """Copy each disk to an image that is all zeros, by target. Raises CommandError."""
    if origin.node:
        _BackupJob(origin).copy(images)
        return
    with origin.stopped() as has_stayed, held_disks.hold_disks(origin.host, origin.disks.values()):

        def check() -> None:
            if not has_stayed():
                raise origin.error("was started while its disks were copied")

        for target, image in images.items():
            with _serve(origin, target) as (uri, size):
                origin.host.call_watched(
                    functools.partial(_copy, origin, target, uri, size, image),
                    check,
                    interval=held_disks.WATCH_INTERVAL_S,
                    what="qemu-img",
                    timeout=copier.TIMEOUT_S,
                )
            check()


def _copy(origin: Origin, target: str, uri: str, size: int, image: DiskImage) -> None:
    progress = Progress(origin.host, origin.report, f"{origin.name}: copying {target}")
    copier.copy_disk(origin.host, DiskImage(path=uri, image_format="raw"), image, size, on_progress=progress.update)


@contextlib.contextmanager
def _serve(origin: Origin, target: str) -> Iterator[tuple[str, int]]:
    with layers.reach(origin.host, origin.disks[target], write=False) as access:  # noqa: SIM117
        with qemu_nbd.serve_image(origin.host, access) as served:
            yield served


class _BackupJob:
    """The job of a guest that runs on this node. Methods raise CommandError."""

    def __init__(self, origin: Origin) -> None:
        self._origin = origin
        self._host = origin.host
        self._guest = origin.identity
        self._libvirt = GuestBackup(self._host, LIBVIRT_URI, lambda: BEGIN_LIMIT)
        self._folder = os.path.dirname(qemu_process.monitor_path(self._host, self._guest))
        if not self._folder:
            raise origin.error("no longer runs on this node")
        self._socket = socket_path(self._folder, PREFIX)
        self._disks = tuple(disk for disk in self._libvirt.running_disks(self._guest) if disk.target in origin.disks)

    def _is_running(self) -> bool:
        return self._libvirt.backup_socket(self._guest) == self._socket

    def check(self) -> None:
        """Raise CommandError if the job cannot begin."""
        job = self._libvirt.job(self._guest)
        if job and not self._is_running():
            raise self._origin.error(f"a {job} is under way: wait for its end")
        self._check_room()

    def _check_room(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            free = shutil.disk_usage(self._folder).free
            if free < min(RESERVE, sum(disk.size for disk in self._disks)):
                problem = f"only {format_bytes(free)} free in {self._folder}, too little to copy it while it runs"
                raise self._origin.error(f"{problem} (free some space there, or stop the guest first)")

    def copy(self, images: Mapping[str, DiskImage]) -> None:
        """Begin the job, copy what it serves, and end it in any case."""
        self._end()
        for disk in self._disks:
            # A power cut leaves it, and libvirt begins no job whose scratch file exists.
            self._host.remove(scratch_path(self._folder, disk.target, PREFIX))
        guard = self._host.start(*safeguards.abort_after_us_argv(self._guest.uuid, self._socket), log="/dev/null")
        try:
            self._start_job()
            sizes = {disk.target: disk.size for disk in self._disks}
            for target, image in images.items():
                uri = nbd_export.export_uri(target, self._socket)
                self._host.call_watched(
                    functools.partial(_copy, self._origin, target, uri, sizes[target], image),
                    self._check_room,
                    interval=WATCH_INTERVAL_S,
                    what="qemu-img",
                    timeout=copier.TIMEOUT_S,
                )
            if not self._libvirt.has_lasted(self._guest, self._socket, self._disks):
                raise self._origin.error("has moved or stopped while its disks were copied")
        finally:
            with Undisturbed():
                self._end()
                self._host.end(guard)

    def _start_job(self) -> None:
        frozen = FrozenGuest(self._host, self._libvirt, self._guest, LIBVIRT_URI)
        with frozen if self._origin.can_freeze() else contextlib.nullcontext():
            self._libvirt.start_backup(self._guest, JobRequest(disks=self._disks, folder=self._folder, prefix=PREFIX))
        self._origin.was_frozen = frozen.was_frozen

    def _end(self) -> None:
        if self._is_running():
            self._libvirt.abort_job(self._guest)
            if all(self._is_running() for _ in self._host.poll(BEGIN_LIMIT, WATCH_INTERVAL_S)):
                raise self._origin.error("its backup job does not end (see virsh domjobinfo)")
