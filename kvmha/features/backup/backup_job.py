"""libvirt's backup job: QEMU serves a point-in-time view of a guest's disks, while the guest goes on writing.

The guest comes first. Its file systems are held still for at most 5 s, also if this process dies. What it overwrites
meanwhile is kept in scratch files, and the view is given up before they fill their file system: a guest whose write
cannot be kept would stand still. A job of libvirt that is not ours is never ended.
"""

from __future__ import annotations

import contextlib
import glob
import os
import threading
from collections.abc import Callable, Iterator

from kvmha.actions.guest_data.freeze import FrozenGuest, has_agent
from kvmha.actions.guest_data.guest_files import read_guest_files
from kvmha.actions.guest_data.guest_view import DiskView, GuestView, ViewError, ViewInterruptedError
from kvmha.features.backup.change_tracking import ChangeTracker
from kvmha.host import Host
from kvmha.host.interruption import Undisturbed
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.values.units import MIB
from kvmha.record import Record
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt import BACKUP, LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.backup import GuestBackup, JobRequest, RunningDisk, scratch_path, socket_path
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu import qemu_process, scratch_images

URI = "qemu:///system"

LONGEST = 3600.0
"""Seconds for a call that has no limit of its own."""

END_LIMIT = 30.0
"""Seconds for an aborted job to end."""

RESERVE = 1024 * MIB
"""Bytes that have to stay free beside the scratch files, unless they cannot grow by as much."""

RESERVE_S = 10
"""The seconds for which what was written fastest has to have room."""

WATCH_INTERVAL = 0.25


class Base(Record):
    """The backup before, from which on written blocks are looked for."""

    id: str
    """The id of its restic snapshot."""
    checkpoint: str


@contextlib.contextmanager
def open_running_view(
    host: Host,
    guest: GuestIdentity,
    *,
    uri: str = URI,
    base: Base | None = None,
    without: tuple[str, ...] = (),
    freeze: bool = True,
    is_awaited: bool = False,
    reserve: int = RESERVE,
    on_planned: Callable[[], None] = lambda: None,
) -> Iterator[tuple[GuestView, Callable[..., None]]]:
    """Give a view of a guest that runs on this node, and end it in any case.

    With it comes a function that raises the reason once the view is gone: call it while the view is read,
    and with ``is_last`` afterwards.

    ``without`` are disks that are left out, by their targets. The caller makes sure that this node makes only one
    view at a time: what another process left is ended. A body that ends without an error says that the
    view was stored; the next one may then count from it. ``on_planned`` is called before the first change.

    Raises ViewError, ViewInterruptedError, LibvirtError.
    """
    libvirt, folder, disks, has_old_job = check_running_view(host, guest, uri=uri, without=without, reserve=reserve)
    on_planned()
    if has_old_job:
        _abort(host, libvirt, guest)
    _remove_scratch(host, folder)
    watch = _Watch(host, uri, guest, folder, disks, reserve)
    watch.check_room()
    tracker = ChangeTracker(host, uri, lambda: LONGEST, guest, base.checkpoint if base is not None else "")
    is_stored = False
    try:
        tracker.start([disk.target for disk in disks], is_awaited=is_awaited)
        disks = tuple(disk.replace(since=tracker.find_since(disk.target)) for disk in disks)
        with _with_scratch_key(host, libvirt, guest, JobRequest(disks=disks, folder=folder)) as request:
            at = host.wall_clock()
            request, is_frozen = _start_job(host, libvirt, guest, uri, request, freeze=freeze)
        watch.start()
        with watch.naming_reason():
            view = _describe_guest(host, libvirt, guest, request, tracker, base)
            yield view.replace(frozen=is_frozen, at=at), watch.check
        is_stored = True
    finally:
        # Nobody watches the scratch files of a job that stays: once they fill the disk, the guest stands still.
        with Undisturbed():
            watch.stop()
            _clean_up(host, libvirt, guest, folder, tracker, is_stored=is_stored)


def check_running_view(
    host: Host, guest: GuestIdentity, *, uri: str = URI, without: tuple[str, ...] = (), reserve: int = RESERVE
) -> tuple[GuestBackup, str, tuple[RunningDisk, ...], bool]:
    """Check and plan a view; return libvirt, the guest's folder, its disks, and whether an old job is to be ended."""
    libvirt = GuestBackup(host, uri, lambda: LONGEST)
    # libvirt gives each running guest a folder; it takes the job's socket and scratch files.
    folder = os.path.dirname(qemu_process.monitor_path(host, guest))
    if not folder:
        raise ViewInterruptedError(guest.name, "does not run on this node")
    has_old_job = _has_old_job(libvirt, guest, folder)
    disks = tuple(disk for disk in libvirt.running_disks(guest) if disk.target not in without)
    if not disks:
        raise ViewError(guest.name, "has no disk to back up")
    # The scratch files of an old job take room that the backup would get back.
    if not has_old_job and not _list_old_scratch(folder):
        _Watch(host, uri, guest, folder, disks, reserve).check_room()
    definition_files(host, libvirt, guest)
    return libvirt, folder, disks, has_old_job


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
            _remove_scratch(host, folder)


def _has_old_job(libvirt: GuestBackup, guest: GuestIdentity, folder: str) -> bool:
    """Tell whether a dead process of ours has left a job. Raises ViewError for a job of another program."""
    job = libvirt.job(guest)
    if job and job != BACKUP:
        raise ViewInterruptedError(guest.name, f"cannot be backed up during another job of libvirt ({job})")
    socket = libvirt.backup_socket(guest)
    if socket not in (None, socket_path(folder)):
        raise ViewError(guest.name, "another program makes a backup of it (see virsh backup-dumpxml)")
    return socket is not None


def _list_old_scratch(folder: str) -> list[str]:
    """Return the scratch files that a power cut has left, also in the folders of other guests.

    After a boot libvirt may give a guest the same folder again, and begins no job whose scratch file exists.
    """
    return glob.glob(scratch_path(f"{glob.escape(os.path.dirname(folder))}/*", "*"))


def _remove_scratch(host: Host, folder: str) -> None:
    """Remove the scratch files of ended jobs: libvirt removes only those that it has made."""
    for path in _list_old_scratch(folder):
        host.remove(path)


@contextlib.contextmanager
def _with_scratch_key(
    host: Host, libvirt: GuestBackup, guest: GuestIdentity, request: JobRequest
) -> Iterator[JobRequest]:
    """Yield the request with encrypted scratch files if a disk is encrypted. Only QEMU has their key."""
    disks = parse_hard_disks(libvirt.live_definition(guest) or "<domain/>")
    if not any(image.encryption for disk in disks.values() for image in disk.images):
        yield request
        return
    with scratch_images.new_key() as key:
        for disk in request.disks:
            key.create_image(host, scratch_path(request.folder, disk.target), disk.size)
        secret = libvirt.add_secret(key.value)
    try:
        yield request.replace(secret=secret)
    finally:
        # It ends with libvirt's daemon too.
        with contextlib.suppress(LibvirtError):
            libvirt.remove_secret(secret)


def _abort(host: Host, libvirt: GuestBackup, guest: GuestIdentity) -> None:
    """End our job, and have the guest go on if it stands still for want of room. Raises LibvirtError."""
    with contextlib.suppress(LibvirtError):
        # It may have ended by itself.
        libvirt.abort_job(guest)
    if all(libvirt.job(guest) == BACKUP for _ in host.poll(END_LIMIT, 0.1)):
        raise LibvirtError(f"has not ended the backup of {guest.label} within {END_LIMIT:.0f} s")
    libvirt.resume_after_io_error(guest)


def _start_job(
    host: Host, libvirt: GuestBackup, guest: GuestIdentity, uri: str, request: JobRequest, *, freeze: bool
) -> tuple[JobRequest, bool]:
    """Begin the job; return the request that libvirt took, and whether the file systems were frozen at that moment."""
    requests = [request]
    if any(disk.since for disk in request.disks):
        # An image may have been replaced while the guest ran.
        requests.append(request.replace(disks=tuple(disk.replace(since="") for disk in request.disks)))
    while True:
        attempt = requests.pop(0)
        frozen = FrozenGuest(host, libvirt, guest, uri) if freeze and has_agent(libvirt, guest) else None
        try:
            with frozen or contextlib.nullcontext():
                libvirt.start_backup(guest, attempt)
            return attempt, frozen is not None and frozen.was_frozen
        except LibvirtUnreachable:
            raise
        except LibvirtError as error:
            if libvirt.job(guest) or libvirt.number(guest) is None:
                raise ViewInterruptedError(guest.name, f"cannot be backed up now: {error}") from error
            if not requests:
                raise ViewError(guest.name, f"cannot be backed up: {error}") from error


def _describe_guest(
    host: Host,
    libvirt: GuestBackup,
    guest: GuestIdentity,
    request: JobRequest,
    tracker: ChangeTracker,
    base: Base | None,
) -> GuestView:
    """Return the view that a started job serves."""
    disks = tuple(_disk_view(disk, tracker, socket_path(request.folder)) for disk in request.disks)
    return GuestView(
        guest=guest.name,
        uuid=guest.uuid,
        disks=disks,
        files=definition_files(host, libvirt, guest),
        base=base.id if base is not None and any(disk.changed is not None for disk in disks) else None,
        checkpoint=tracker.checkpoint,
    )


def _disk_view(disk: RunningDisk, tracker: ChangeTracker, socket: str) -> DiskView:
    return DiskView(
        target=disk.target,
        size=disk.size,
        source=nbd_export.export_uri(disk.target, socket),
        changed=tracker.read_changes(disk, socket),
        zeros=tracker.read_zeros(disk, socket),
        identity=tracker.identities.get(disk.target, ""),
    )


def definition_files(host: Host, libvirt: GuestBackup, guest: GuestIdentity) -> dict[str, bytes]:
    """Return the definition, and what the firmware and the TPM remember."""
    definition = libvirt.restart_definition(guest)
    if definition is None:
        raise ViewInterruptedError(guest.name, "does not run on this node any more")
    try:
        return read_guest_files(host, definition)
    except OSError as error:
        raise ViewError(guest.name, f"cannot read {error.filename}: {error.strerror}") from None


def _end_reason(libvirt: GuestBackup, guest: GuestIdentity, folder: str) -> ViewError | None:
    """Return why our job is gone; None if it is there, or nobody can tell."""
    try:
        if libvirt.backup_socket(guest) == socket_path(folder):
            return None
        is_here = libvirt.number(guest) is not None and libvirt.job(guest) == ""
    except LibvirtError:
        return None
    who = "another program or the cluster has ended it" if is_here else "the guest moves or stops"
    return ViewInterruptedError(guest.name, f"backup interrupted: {who} (run the backup again)")


def _clean_up(
    host: Host, libvirt: GuestBackup, guest: GuestIdentity, folder: str, tracker: ChangeTracker, *, is_stored: bool
) -> None:
    """End the job if it is still there, and remove the bitmaps that are of no more use."""
    for _ in host.poll(END_LIMIT, 1.0):
        try:
            if libvirt.backup_socket(guest) == socket_path(folder):
                _abort(host, libvirt, guest)
            _remove_scratch(host, folder)
            tracker.end(is_stored=is_stored)
            return
        except LibvirtUnreachable:
            # The daemon may be restarting; the job goes on in QEMU.
            continue
        except LibvirtError:
            return


class _Watch:
    """Looks after the job in a thread of its own, and ends it before the scratch files fill their file system."""

    def __init__(
        self, host: Host, uri: str, guest: GuestIdentity, folder: str, disks: tuple[RunningDisk, ...], reserve: int
    ) -> None:
        self._host = host
        self._guest = guest
        self._folder = folder
        self._reserve = reserve
        self._libvirt = GuestBackup(host, uri, lambda: LONGEST)
        self._disks = disks
        self._paths = [scratch_path(folder, disk.target) for disk in disks]
        # With the tables of a qcow2 file.
        self._most = sum(disk.size + disk.size // 1000 + MIB for disk in disks)
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.reason: ViewError | None = None

    def check_room(self) -> None:
        """Raise ViewError if the scratch files lack room."""
        free = self._free()
        wanted = min(self._most, 2 * self._reserve)
        if free < wanted:
            raise ViewError(
                self._guest.name,
                f"{free // MIB} MiB are free in {self._folder} ({wanted // MIB} MiB are needed for what the guest "
                "overwrites during the backup)",
            )

    def check(self, *, is_last: bool = False) -> None:
        """Raise the reason if the job is over. QEMU's server outlasts it by a moment, and gives newer data then."""
        if self.reason is not None:
            raise self.reason
        if is_last and not self._libvirt.has_lasted(self._guest, socket_path(self._folder), self._disks):
            raise ViewInterruptedError(self._guest.name, "backup interrupted at its end (run the backup again)")

    @contextlib.contextmanager
    def naming_reason(self) -> Iterator[None]:
        """Replace an error of the body with the reason why the job has ended: the reader of the disks fails first."""
        try:
            yield
        except ViewError:
            raise
        except Exception as error:
            reason = self.reason or _end_reason(self._libvirt, self._guest, self._folder)
            if reason is None:
                raise
            raise reason from error

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def stop(self) -> None:
        """Stop the thread."""
        self._is_over.set()
        if self._thread.ident is not None:
            self._thread.join(END_LIMIT)

    def _run(self) -> None:
        before = self._free()
        fastest = 0.0
        while not self._is_over.wait(WATCH_INTERVAL) and self.reason is None:
            free = self._free()
            fastest = max(fastest, (before - free) / WATCH_INTERVAL)
            before = free
            reserve = min(self._most - self._used(), max(self._reserve, RESERVE_S * fastest))
            state, operation = qemu_process.read_operation(self._host, self._guest) or (None, "")
            if operation != BACKUP:
                self.reason = _end_reason(self._libvirt, self._guest, self._folder)
            elif free < reserve or (state is not None and (state.state, state.reason) == ("paused", "ioerror")):
                why = f"only {free // MIB} MiB are left in {self._folder} for what the guest overwrites"
                if free >= reserve:
                    why = "an I/O error paused the guest; the guest was resumed"
                self.reason = ViewError(self._guest.name, f"backup aborted: {why}")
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
