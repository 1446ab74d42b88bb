"""Snapshots within an image, by qemu-img: qcow2's internal ones, and RBD's own. Seen with QEMU 7.2."""

from __future__ import annotations

import json

from kvmha.host import CommandError, CommandFailed, CommandTimeout, Host, ending_with_us
from kvmha.record import Record
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu import qemu_block, qemu_img
from kvmha.tools.qemu.qemu_block import BlockAccess

INFO_TIMEOUT_S = 30.0
CHANGE_TIMEOUT_S = 900.0

APPLY_TIMEOUT_S = 6 * 3600.0
"""Ceph rolls back each object of an image."""


class ImageInfo(Record):
    """What an image has."""

    size: int
    """Bytes."""
    snapshots: tuple[str, ...]
    bitmaps: tuple[str, ...]
    allocated: int = 0
    """Bytes that it takes, with its snapshots; 0 if its storage does not tell."""


def can_hold(disk: Disk) -> bool:
    """Tell whether a disk's image can have snapshots of the disk, and of nothing else."""
    image = disk.image
    is_kind = image.image_format == "qcow2" or (image.image_format, image.protocol) == ("raw", "rbd")
    return is_kind and not (image.slice or qemu_block.layers_error(disk))


def parse_info(out: str) -> ImageInfo:
    """Read the answer of qemu-img info. Raises CommandError."""
    try:
        info = json.loads(out)
        names = tuple(str(snapshot["name"]) for snapshot in info.get("snapshots", ()))
        return ImageInfo(
            size=int(info["virtual-size"]),
            snapshots=names,
            bitmaps=qemu_img.parse_bitmaps(out),
            allocated=int(info.get("actual-size", 0)),
        )
    except (ValueError, KeyError, TypeError, AttributeError):
        raise CommandError((qemu_img.PROGRAM,), "printed no size of the image") from None


class SnapshotImage:
    """The layer of a disk that has its snapshots. Methods raise CommandError; only ``query`` is for a disk in use."""

    def __init__(self, host: Host, access: BlockAccess) -> None:
        is_qcow2 = access.options["driver"] == "qcow2"
        self._host = host
        self._access = access if is_qcow2 else access.replace(options=access.options["file"])

    def query(self) -> ImageInfo:
        """Return what the image has."""
        # info opens no image below, and refuses options for one.
        alone = self._access.replace(
            options={key: own for key, own in self._access.options.items() if key != "backing"}
        )
        return parse_info(self._run("info", "-U", "--output=json", *alone.arguments(), timeout=INFO_TIMEOUT_S))

    def create(self, name: str) -> None:
        """Make a snapshot."""
        self._run("snapshot", "-c", name, *self._access.arguments(), timeout=CHANGE_TIMEOUT_S)

    def remove(self, name: str) -> None:
        """Remove a snapshot."""
        self._run("snapshot", "-d", name, *self._access.arguments(), timeout=CHANGE_TIMEOUT_S)

    def apply(self, name: str, size: int) -> None:
        """Give the image a snapshot's data, and zeros after them up to that size. All its bitmaps are removed."""
        arguments = self._access.arguments()
        # They would miss this change, and QEMU refuses an image that has any.
        for bitmap in self.query().bitmaps:
            self._run("bitmap", "--remove", *arguments, "--", bitmap, timeout=CHANGE_TIMEOUT_S)
        self._run("snapshot", "-a", name, *arguments, timeout=APPLY_TIMEOUT_S)
        # The image has the snapshot's size now.
        if self.query().size < size:
            self._run("resize", "-q", *arguments, str(size), timeout=CHANGE_TIMEOUT_S)

    def _run(self, *words: str, timeout: float) -> str:
        argv = (qemu_img.PROGRAM, *words)
        try:
            # It must not write on when we are gone, and the guest may be started.
            done = self._host.run(*self._access.launcher, *ending_with_us(), *argv, timeout=timeout, ok=None)
        except CommandTimeout:
            raise CommandTimeout(argv, f"did not end within {timeout:g} s (check the storage)") from None
        if done.rc:
            reason = done.err.replace(next(word for word in words if word.startswith("json:")), "the image")
            raise CommandFailed(done.replace(argv=argv, err=reason.replace(f"{qemu_img.PROGRAM}: ", "")))
        return done.out
