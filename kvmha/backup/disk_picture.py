"""A picture of a running guest's disks: QEMU serves them as they were at one moment, while the guest goes on writing.

The guest comes first. Its file systems are held still for at most 5 s, also if this process dies. What it overwrites
meanwhile is kept in scratch files, and the picture is given up before they fill their file system: a guest whose write
cannot be kept would stand still. A job of libvirt that is not ours is never ended.
"""

from __future__ import annotations

import contextlib
import glob
import os
import threading

from kvmha.backup.change_tracking import ChangeTracker
from kvmha.backup.guest_files import read_guest_files
from kvmha.backup.picture import DiskPicture, GuestPicture
from kvmha.host import CommandError
from kvmha.interruption import Undisturbed
from kvmha.record import Record
from kvmha.tools import nbd_export, qemu_process
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.libvirt import BACKUP, LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.backup import (
    BackupOrder,
    GuestBackup,
    scratch_path,
    socket_path,
    thaw_later_argv,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from kvmha.host import Host
    from kvmha.policy.guest import GuestIdentity
    from kvmha.tools.libvirt.backup import RunningDisk

URI = "qemu:///system"

MIB = 1024 * 1024

FREEZE_LIMIT = 4
"""Seconds after which a guest's file systems are let go whatever happens; that takes up to one more."""

FREEZE_LOCKS = "/run/kvmha/freeze"

LONGEST = 3600.0
"""Seconds for a call that has no limit of its own."""

END_LIMIT = 30.0
"""Seconds for an aborted job to end."""

RESERVE = 1024 * MIB
"""Bytes that have to stay free beside the scratch files, unless they cannot grow by as much."""

RESERVE_S = 10
"""The seconds for which what was written fastest has to have room."""

WATCH_INTERVAL = 0.25


class PictureError(CommandError):
    """There is no picture, or no longer; the message begins with the guest's name."""

    def __init__(self, guest: str, message: str) -> None:
        super().__init__((f"{guest}:",), message)


class PictureInterruptedError(PictureError):
    """The cluster, or somebody else, needed the guest: no fault, and the backup is to be begun again later."""


class Base(Record):
    """The backup before, from which on written blocks are looked for."""

    id: str
    """The id of its restic snapshot."""
    checkpoint: str


@contextlib.contextmanager
def frozen_picture(
    host: Host,
    guest: GuestIdentity,
    *,
    uri: str = URI,
    base: Base | None = None,
    without: tuple[str, ...] = (),
    freeze: bool = True,
    reserve: int = RESERVE,
) -> Iterator[tuple[GuestPicture, Callable[..., None]]]:
    """Give a picture of a guest that runs on this node, and end it in any case.

    With it comes a function that raises the reason once the picture is gone: call it while the picture is read,
    and with ``is_last`` afterwards.

    ``without`` are disks that are left out, by their targets. The caller makes sure that this node makes only one
    picture at a time: what another process left is ended. A body that ends without an error says that the
    picture was stored; the next one may then count from it.

    Raises PictureError, PictureInterruptedError, LibvirtError.
    """
    libvirt = GuestBackup(host, uri, lambda: LONGEST)
    folder = os.path.dirname(qemu_process.monitor_path(host, guest))
    if not folder:
        raise PictureInterruptedError(guest.name, "does not run on this node")
    _end_old_job(host, libvirt, guest, folder)
    _remove_old_scratch(host, folder)
    disks = tuple(disk for disk in libvirt.running_disks(guest) if disk.target not in without)
    if not disks:
        raise PictureError(guest.name, "has no disk to back up")
    watch = _Watch(host, uri, guest, folder, disks, reserve)
    watch.check_room()
    tracker = ChangeTracker(host, uri, lambda: LONGEST, guest, base.checkpoint if base is not None else "")
    is_stored = False
    try:
        tracker.start([disk.target for disk in disks])
        disks = tuple(disk.replace(since=tracker.find_since(disk.target)) for disk in disks)
        order, is_frozen = _start_job(host, libvirt, guest, uri, BackupOrder(disks=disks, folder=folder), freeze=freeze)
        watch.start()
        try:
            pictures = tuple(_disk_picture(disk, tracker, socket_path(folder)) for disk in order.disks)
            picture = GuestPicture(
                guest=guest.name,
                uuid=guest.uuid,
                disks=pictures,
                files=definition_files(host, libvirt, guest),
                frozen=is_frozen,
                base=base.id if base is not None and any(disk.changed is not None for disk in pictures) else None,
                checkpoint=tracker.checkpoint,
            )
            yield picture, watch.check
            is_stored = True
        except PictureError:
            raise
        except Exception as error:
            # What reads the disks hears of it first.
            reason = watch.reason or _end_reason(libvirt, guest, folder)
            if reason is None:
                raise
            raise reason from error
    finally:
        # Nobody watches the scratch files of a job that stays: once they fill the disk, the guest stands still.
        with Undisturbed():
            watch.stop()
            _clean_up(host, libvirt, guest, folder, tracker, is_stored=is_stored)


def end_dead_jobs(host: Host) -> None:
    """End our jobs on this node; the caller makes sure that no living process has one. Raises LibvirtError.

    Nobody watches the scratch files of a job whose process was killed: once they fill the disk, the guest stands still.
    """
    libvirt = GuestBackup(host, URI, lambda: END_LIMIT)
    for pid in host.pids():
        guest = qemu_process.guest_of_process(host, pid)
        folder = os.path.dirname(qemu_process.monitor_path(host, guest)) if guest is not None else ""
        if guest is not None and folder and libvirt.backup_socket(guest) == socket_path(folder):
            _abort(host, libvirt, guest)


def _end_old_job(host: Host, libvirt: GuestBackup, guest: GuestIdentity, folder: str) -> None:
    """End a job that a dead process of ours left. Raises PictureError for one of somebody else."""
    job = libvirt.job(guest)
    if job and job != BACKUP:
        raise PictureInterruptedError(guest.name, f"cannot be backed up during another job of libvirt ({job})")
    socket = libvirt.backup_socket(guest)
    if socket is None:
        return
    if socket != socket_path(folder):
        raise PictureError(guest.name, "another program makes a backup of it (see virsh backup-dumpxml)")
    _abort(host, libvirt, guest)


def _remove_old_scratch(host: Host, folder: str) -> None:
    """Remove the scratch files that a power cut has left, also in the folders of other guests.

    After a boot libvirt may give a guest the same folder again, and begins no job whose scratch file exists.
    """
    for path in glob.glob(scratch_path(f"{glob.escape(os.path.dirname(folder))}/*", "*")):
        host.remove(path)


def _abort(host: Host, libvirt: GuestBackup, guest: GuestIdentity) -> None:
    """End our job, and have the guest go on if it stands still for want of room. Raises LibvirtError."""
    deadline = host.now() + END_LIMIT
    with contextlib.suppress(LibvirtError):
        # It may have ended by itself.
        libvirt.abort_job(guest)
    while libvirt.job(guest) == BACKUP:
        if host.now() >= deadline:
            raise LibvirtError(f"has not ended the backup of {guest.label} within {END_LIMIT:.0f} s")
        host.sleep(0.1)
    libvirt.resume_after_io_error(guest)


def _start_job(
    host: Host, libvirt: GuestBackup, guest: GuestIdentity, uri: str, order: BackupOrder, *, freeze: bool
) -> tuple[BackupOrder, bool]:
    """Begin the job; return what was ordered in the end, and whether the file systems were frozen at that moment."""
    orders = [order]
    if any(disk.since for disk in order.disks):
        # An image may have been replaced while the guest ran.
        orders.append(order.replace(disks=tuple(disk.replace(since="") for disk in order.disks)))
    while True:
        attempt = orders.pop(0)
        frozen = FrozenGuest(host, libvirt, guest, uri) if freeze and has_agent(libvirt, guest) else None
        try:
            with frozen or contextlib.nullcontext():
                libvirt.start_backup(guest, attempt)
            return attempt, frozen is not None and frozen.was_frozen
        except LibvirtUnreachable:
            raise
        except LibvirtError as error:
            if libvirt.job(guest) or libvirt.number(guest) is None:
                raise PictureInterruptedError(guest.name, f"cannot be backed up now: {error}") from error
            if not orders:
                raise PictureError(guest.name, f"cannot be backed up: {error}") from error


def has_agent(libvirt: GuestBackup, guest: GuestIdentity) -> bool:
    """Tell whether the guest agent is connected."""
    return has_connected_agent(libvirt.live_definition(guest) or "")


class FrozenGuest:
    """A context in which the guest's file systems are held still, for at most 5 s whatever happens to us."""

    was_frozen = False

    def __init__(self, host: Host, libvirt: GuestBackup, guest: GuestIdentity, uri: str) -> None:
        self._host, self._libvirt, self._guest, self._uri = host, libvirt, guest, uri
        self._count: int | None = None

    def __enter__(self) -> None:
        # A backup and a snapshot may be due at the same time, and one would thaw what the other has frozen.
        self._lock = self._host.lock(f"{FREEZE_LOCKS}/{self._guest.uuid}", timeout=END_LIMIT)
        argv = thaw_later_argv(self._uri, self._guest.uuid, FREEZE_LIMIT)
        self._timer = self._host.start(*argv, log="/dev/null")
        with contextlib.suppress(LibvirtError):
            self._count = self._libvirt.freeze(self._guest)

    def __exit__(self, *_error: object) -> None:
        try:
            thawed = self._libvirt.thaw(self._guest)
        except LibvirtError:
            # The timer goes on until the agent answers.
            return
        finally:
            self._host.unlock(self._lock)
        self._host.end(self._timer)
        # The timer may have been faster, and the picture is then from after it. The agent freezes none of a file system
        # that cannot be frozen, such as ZFS, and that is no error.
        self.was_frozen = bool(self._count) and thawed > 0


def _disk_picture(disk: RunningDisk, tracker: ChangeTracker, socket: str) -> DiskPicture:
    return DiskPicture(
        target=disk.target, size=disk.size, source=nbd_export.export_uri(disk.target, socket),
        changed=tracker.read_changes(disk, socket), identity=tracker.identities.get(disk.target, ""),
    )  # fmt: skip


def definition_files(host: Host, libvirt: GuestBackup, guest: GuestIdentity) -> dict[str, bytes]:
    """Return the definition, and what the firmware and the TPM remember."""
    definition = libvirt.restart_definition(guest)
    if definition is None:
        raise PictureInterruptedError(guest.name, "does not run on this node any more")
    try:
        return read_guest_files(host, definition)
    except OSError as error:
        raise PictureError(guest.name, f"cannot read {error.filename}: {error.strerror}") from None


def _end_reason(libvirt: GuestBackup, guest: GuestIdentity, folder: str) -> PictureError | None:
    """Return why our job is gone; None if it is there, or nobody can tell."""
    try:
        if libvirt.backup_socket(guest) == socket_path(folder):
            return None
        is_here = libvirt.number(guest) is not None and libvirt.job(guest) == ""
    except LibvirtError:
        return None
    who = "another program or the cluster has ended it" if is_here else "the guest moves or stops"
    return PictureInterruptedError(guest.name, f"backup interrupted: {who} (it can be made again)")


def _clean_up(
    host: Host, libvirt: GuestBackup, guest: GuestIdentity, folder: str, tracker: ChangeTracker, *, is_stored: bool
) -> None:
    """End the job if it is still there, and remove the bitmaps that are of no more use."""
    deadline = host.now() + END_LIMIT
    while True:
        try:
            if libvirt.backup_socket(guest) == socket_path(folder):
                _abort(host, libvirt, guest)
            tracker.end(is_stored=is_stored)
            return
        except LibvirtUnreachable:
            # The daemon may be restarting; the job goes on in QEMU.
            if host.now() >= deadline:
                return
            host.sleep(1.0)
        except LibvirtError:
            return


class _Watch:
    """Looks after the job in a thread of its own, and ends it before the scratch files fill their file system."""

    def __init__(
        self, host: Host, uri: str, guest: GuestIdentity, folder: str, disks: tuple[RunningDisk, ...], reserve: int
    ) -> None:
        self._host, self._guest, self._folder, self._reserve = host, guest, folder, reserve
        self._libvirt = GuestBackup(host, uri, lambda: LONGEST)
        self._paths = [scratch_path(folder, disk.target) for disk in disks]
        # With the tables of a qcow2 file.
        self._most = sum(disk.size + disk.size // 1000 + MIB for disk in disks)
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.reason: PictureError | None = None

    def check_room(self) -> None:
        """Raise PictureError if there is no room to begin."""
        free, wanted = self._free(), min(self._most, 2 * self._reserve)
        if free < wanted:
            raise PictureError(
                self._guest.name,
                f"{free // MIB} MiB are free in {self._folder} ({wanted // MIB} MiB for what the guest overwrites "
                "during the backup)",
            )

    def check(self, *, is_last: bool = False) -> None:
        """Raise the reason if the job is over. QEMU's server outlasts it by a moment, and gives newer data then."""
        if self.reason is not None:
            raise self.reason
        if is_last and self._libvirt.backup_socket(self._guest) != socket_path(self._folder):
            raise PictureInterruptedError(self._guest.name, "backup interrupted at its end (it can be made again)")

    def start(self) -> None:
        """Begin to look."""
        self._thread.start()

    def stop(self) -> None:
        """Look no more."""
        self._is_over.set()
        if self._thread.ident is not None:
            self._thread.join(END_LIMIT)

    def _run(self) -> None:
        before, fastest = self._free(), 0.0
        while not self._is_over.wait(WATCH_INTERVAL) and self.reason is None:
            free = self._free()
            fastest, before = max(fastest, (before - free) / WATCH_INTERVAL), free
            reserve = min(self._most - self._used(), max(self._reserve, RESERVE_S * fastest))
            state, operation = qemu_process.read_operation(self._host, self._guest) or (None, "")
            if operation != BACKUP:
                self.reason = _end_reason(self._libvirt, self._guest, self._folder)
            elif free < reserve or (state is not None and (state.state, state.reason) == ("paused", "ioerror")):
                why = f"{free // MIB} MiB are left in {self._folder} for what the guest overwrites"
                if free >= reserve:
                    why = "an I/O error has paused the guest, which was resumed without its backup"
                self.reason = PictureError(self._guest.name, f"backup ended: {why}")
                with contextlib.suppress(LibvirtError):
                    _abort(self._host, self._libvirt, self._guest)

    def _free(self) -> int:
        try:
            status = os.statvfs(self._folder)
        except OSError:
            # The folder goes with the guest.
            return self._most
        return status.f_bavail * status.f_frsize

    def _used(self) -> int:
        used = 0
        for path in self._paths:
            with contextlib.suppress(OSError):
                used += os.stat(path).st_blocks * 512
        return used
