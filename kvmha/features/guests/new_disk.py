"""The disk of a new guest: found, checked before anything is touched, and filled from an image."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

from kvmha.actions.admission import conflicts
from kvmha.actions.images import catalog, formats
from kvmha.actions.images.formats import DiskFile
from kvmha.actions.pools import held_disks
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.guest_sizes import drbd_resource
from kvmha.errors import UserError, cannot_read, no_such
from kvmha.features.guests.new_guest import NewGuest
from kvmha.host import CommandError, Host
from kvmha.policy.values.units import GIB
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.storage import guest_user, layers
from kvmha.storage.copier import DiskImage, OnProgress, copy_disk
from kvmha.tools.drbd import commands
from kvmha.tools.qemu import qemu_img

HEAD_BYTES = 1 << 20
"""How much of a device is zero if nothing is on it: file systems, LVM and partition tables begin in there."""

INFO_TIMEOUT_S = 30.0

COPY_TIMEOUT_S = 6 * 3600.0


class NewDisk(Record):
    """The disk of a new guest."""

    path: str
    image_format: str
    size: int
    """Bytes."""
    is_file: bool
    is_there: bool
    launcher: tuple[str, ...] = ()
    """What stands before commands that write it, if its server refuses it to root."""
    source: DiskFile | None = None
    """The image that is copied to it."""
    resource: str = ""
    """Its DRBD resource, if it is one."""


def find_disk(host: Host, new: NewGuest, described: ClusterDescription, cib: str, *, is_overwritten: bool) -> NewDisk:
    """Return the disk that a new guest is given, held until the frame ends. Raises UserError if it cannot have it."""
    resources = [(each.minor, each.name) for each in described.drbd]
    path = new.disk
    if "/" not in path:
        minors = {name: minor for minor, name in resources}
        if path not in minors:
            raise no_such("DRBD resource", path, minors, option=f"{new.name}: disk")
        path = f"/dev/drbd{minors[path]}"
    if not path.startswith("/"):
        raise UserError(about(new.name, f"disk: not an absolute path: {path}"))
    replicated = drbd_resource(path, resources) or ""
    if replicated:
        owners = [guest.name for guest in described.guests if replicated in guest.disks and guest.name != new.name]
        if owners:
            problem = f"DRBD resource {replicated} is a disk of {owners[0]}"
            raise UserError(about(new.name, f"disk: {problem} (give the guest one of its own)"))
    for name in conflicts.find_users(host, cib, path):
        raise UserError(about(new.name, f"disk: {path} is a disk of {name} (give the guest one of its own)"))
    image = read_image(host, new)
    needed = image.size if image else 0
    closed_size = 0
    if replicated:
        held_disks.keep(host, [replicated])
        closed_size = held_disks.query_closed(host, [path]).get(path, 0)
    if closed_size:
        disk = _check_closed_device(host, new, path, replicated, is_overwritten).replace(size=closed_size)
        refuse_larger_image(new, needed, closed_size)
    else:
        disk = _check_disk(host, new, path, needed, is_overwritten)
    if not disk.is_file and (error := layers.find_zeroing_error(host, path)):
        raise UserError(about(new.name, f"disk: {path}: " + error))
    return disk.replace(source=image, resource=replicated)


def _check_closed_device(host: Host, new: NewGuest, path: str, resource: str, is_overwritten: bool) -> NewDisk:
    """Check a DRBD device that a dry run does not promote, by the disk below it if this node has one."""
    _refuse_size(new, path)
    below = host.run(*commands.lower_device_argv(resource, 0), timeout=INFO_TIMEOUT_S, ok=None).out.strip()
    if not is_overwritten and below.startswith("/") and host.read_bytes(below, HEAD_BYTES).strip(b"\0"):
        raise _not_empty_error(new, path)
    return NewDisk(path=path, image_format="raw", size=0, is_file=False, is_there=True)


def _not_empty_error(new: NewGuest, path: str) -> UserError:
    return UserError(about(new.name, f"disk: {path} is not empty (--overwrite deletes what is on it)"))


def _check_disk(host: Host, new: NewGuest, path: str, needed: int, is_overwritten: bool) -> NewDisk:
    if not host.exists(path):
        return _new_file(host, new, path, needed)
    if new.image and host.is_same_file(path, new.image):
        raise UserError(
            about(new.name, f"disk: {path} is the image itself"),
            "name another file, or use " + advise("kvmha guest add FILE", blanks=["FILE"]),
        )
    kind = host.kind(path)
    if kind not in ("file", "block device"):
        raise UserError(about(new.name, f"disk: {path} is a {kind} (expected a device or a file)"))
    is_file = kind == "file"
    if not is_file:
        _refuse_used_device(host, new, path)
    if not is_overwritten and (is_file or host.read_bytes(path, HEAD_BYTES).strip(b"\0")):
        raise _not_empty_error(new, path)
    launcher = guest_user.launcher_for(host, path, write=True)
    # What is on it is deleted, so it may be anything.
    argv = qemu_img.info_argv(path, _format(path) if is_file else "raw")
    size = qemu_img.parse_size(host.run(*launcher, *argv, timeout=INFO_TIMEOUT_S, ok=None if is_file else (0,)).out)
    size = (new.size or max(size, needed)) if is_file else size
    refuse_larger_image(new, needed, size)
    return NewDisk(
        path=path,
        image_format=_format(path) if is_file else "raw",
        size=size,
        is_file=is_file,
        is_there=True,
        launcher=launcher,
    )


def _refuse_size(new: NewGuest, path: str) -> None:
    if new.size is not None:
        raise UserError(about(new.name, f"size: {path} is a device, which has a fixed size (leave size out)"))


def _refuse_used_device(host: Host, new: NewGuest, path: str) -> None:
    _refuse_size(new, path)
    try:
        host.try_open(path, write=True, is_exclusive=True)
    except OSError as error:
        remedy = "expected a device that is not mounted, is not part of another one, and can be written here"
        raise UserError(about(new.name, f"disk: {path}: {error.strerror} ({remedy})")) from None


def _new_file(host: Host, new: NewGuest, path: str, needed: int) -> NewDisk:
    folder = os.path.dirname(path)
    if path.startswith("/dev/") or not host.exists(folder):
        raise UserError(about(new.name, f"disk: {path}: no such {'device' if path.startswith('/dev/') else 'folder'}"))
    size = new.size or needed
    if not size:
        raise UserError(about(new.name, f"size: missing, and {path} is a new file (expected size=, such as 80G)"))
    refuse_larger_image(new, needed, size)
    return NewDisk(
        path=path,
        image_format=_format(path),
        size=size,
        is_file=True,
        is_there=False,
        launcher=guest_user.launcher_for_new_file(host, folder, f"{new.name}: disk"),
    )


def _format(path: str) -> str:
    return "qcow2" if path.endswith(".qcow2") else "raw"


def refuse_larger_image(new: NewGuest, needed: int, size: int) -> None:
    """Raise UserError if the image does not fit on the disk."""
    if needed > size:
        sizes = f"has {needed / GIB:.1f} GiB, and the disk {size / GIB:.1f}"
        raise UserError(
            about(new.name, f"image: {new.image} {sizes} (expected a disk as large as the image, or larger)")
        )


def read_image(host: Host, new: NewGuest) -> DiskFile | None:
    """Return what the image is; None for an installer. Raises UserError if it cannot be used."""
    if new.image:
        head = _read_head(host, new, new.image)
        subject = f"{new.name}: image: {new.image}"
        if formats.is_iso(head) and head[510:512] != formats.BOOT_SIGNATURE:
            raise UserError(f"{subject} is not a disk image (give an installer as iso=)")
        return formats.read_disk_image(host, new.image, head, subject)
    user = guest_user.find_guest_user(host)
    for field, path in (("iso", new.iso), ("drivers", new.drivers)):
        if path and not formats.is_iso(_read_head(host, new, path)):
            raise UserError(about(new.name, f"{field}: {path} is not an ISO image (expected the ISO of an installer)"))
        # libvirt gives QEMU the file, and not the folders above it.
        if path and user.uid and not guest_user.passes_test(host, user, "-e", path):
            problem = f"QEMU runs as {user.name}, who may not enter {os.path.dirname(path)}"
            chmod = "run chmod o+x on that folder and those above it"
            remedy = (
                chmod
                if catalog.name_image(path)
                else "run " + advise(("kvmha", "image", "add", path)) + ", then give the image's name"
            )
            raise UserError(about(new.name, f"{field}: {problem}"), remedy)
    return None


def _read_head(host: Host, new: NewGuest, path: str) -> bytes:
    try:
        return host.read_bytes(path, formats.HEAD_BYTES)
    except OSError as error:
        raise cannot_read(f"{new.name}: {path}", error) from None


@contextlib.contextmanager
def reserve(host: Host, disk: NewDisk) -> Iterator[None]:
    """Make a new file while its guest is checked, so that other nodes can have it; remove it after an error."""
    if disk.is_there:
        yield
        return
    _create(host, disk)
    try:
        yield
    except BaseException:
        if disk.launcher:
            host.run(*disk.launcher, "rm", "-f", "--", disk.path, timeout=INFO_TIMEOUT_S, ok=None)
        else:
            host.remove(disk.path)
        raise


def fill(host: Host, disk: NewDisk, image: str, on_progress: OnProgress = lambda _done, _total: None) -> None:
    """Put an image on the disk, or nothing. Raises CommandError."""
    if disk.is_file and disk.is_there:
        _create(host, disk)
    if disk.source:
        size = disk.source.size
        source = DiskImage(path=image, image_format=disk.source.image_format)
        target = DiskImage(path=disk.path, image_format=disk.image_format, launcher=disk.launcher)
        copy_disk(host, source, target, size, on_progress=on_progress, is_empty=_is_empty(host, disk, size))
    elif not disk.is_file:
        _erase_ends(disk)


def _erase_ends(disk: NewDisk) -> None:
    """Erase a device's boot sector and both copies of its GPT: the firmware would boot them before an installer."""
    with open(disk.path, "r+b") as device:
        for offset in sorted({0, max(disk.size - HEAD_BYTES, 0)}):
            device.seek(offset)
            # Zeros that are written fill a thin volume.
            if (old := device.read(min(HEAD_BYTES, disk.size))).strip(b"\0"):
                device.seek(offset)
                device.write(bytes(len(old)))
        device.flush()
        os.fsync(device.fileno())


def measure_data(host: Host, image: str, image_format: str) -> int:
    """Return the bytes that a copy of an image takes. Raises UserError."""
    try:
        return qemu_img.parse_required(
            host.run(*qemu_img.measure_argv(image_format, image), timeout=COPY_TIMEOUT_S).out
        )
    except CommandError as error:
        raise UserError(about(image, error)) from None


def _create(host: Host, disk: NewDisk) -> None:
    host.run(*disk.launcher, *qemu_img.create_argv(disk.path, disk.image_format, disk.size), timeout=INFO_TIMEOUT_S)


def _is_empty(host: Host, disk: NewDisk, size: int) -> bool:
    """Tell whether the disk is zero wherever the image will be: zeros that are written fill a thin volume."""
    if disk.is_file:
        return True
    argv = ("cmp", "--silent", f"--bytes={size}", "/dev/zero", disk.path)
    return host.run(*argv, timeout=COPY_TIMEOUT_S, ok=(0, 1)).rc == 0
