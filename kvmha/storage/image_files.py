"""The files that a disk's images name in their headers: backing files, data files and extents."""

from __future__ import annotations

import os

from kvmha.record import Record
from kvmha.storage.disks import MAX_IMAGES
from kvmha.tools.domain.disks import Image
from kvmha.tools.qemu import qemu_img
from kvmha.tools.vmware import vmdk_header

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.tools.domain.disks import Disk

HEADERS = {"qcow2": qemu_img.HEADER, "qcow": qemu_img.HEADER, "qed": qemu_img.HEADER, "vmdk": 1 << 20}
"""By the formats that can name files, the bytes in which they do."""


class NamedFiles(Record):
    """The files of a disk that its definition does not name."""

    parts: tuple[Image, ...] = ()
    """What the guest's writes go to: the data file or the extents of its image."""
    below: tuple[Image, ...] = ()
    """The images that it stands on, with their parts."""

    @property
    def paths(self) -> tuple[str, ...]:
        """Those of all."""
        return tuple(image.path for image in (*self.parts, *self.below))


def read_named_files(host: Host, disk: Disk) -> NamedFiles:
    """Return them as far as the headers can be read. A raw image is never read: its first bytes are the guest's."""
    parts, backing = _read_header(host, disk.image)
    below: list[Image] = []
    for image in disk.chain:
        own, backing = _read_header(host, image)
        below += own
    for _ in range(0 if disk.is_chain_whole else MAX_IMAGES):
        if backing is None:
            break
        below.append(backing)
        own, backing = _read_header(host, backing)
        below += own
    return NamedFiles(parts=parts, below=tuple(below))


def read_parts(host: Host, image: Image) -> tuple[Image, ...]:
    """Return the data file or the extents of an image, as far as its header can be read."""
    return _read_header(host, image)[0]


def _read_header(host: Host, image: Image) -> tuple[tuple[Image, ...], Image | None]:
    """Return the parts of an image, and the image below it."""
    try:
        if image.image_format not in HEADERS or image.slice or host.kind(image.path) != "file":
            return (), None
        head = host.read_bytes(image.path, limit=HEADERS[image.image_format])
    except (OSError, ValueError):
        return (), None
    if image.image_format == "vmdk":
        (names, backing) = vmdk_header.list_files(head)
        backing_format = "vmdk"
    else:
        names = [qemu_img.parse_extension(head, qemu_img.DATA_FILE)] if image.image_format == "qcow2" else []
        backing = qemu_img.parse_header(head) or qemu_img.parse_qed_header(head)
        backing_format = qemu_img.parse_extension(head, qemu_img.BACKING_FORMAT)

    def locate(name: str, image_format: str = "raw") -> Image | None:
        # A name with a protocol, such as nbd://, json: or fat:, is not a path (QEMU's path_has_protocol).
        is_path = name and ":" not in name.partition("/")[0]
        path = os.path.join(os.path.dirname(image.path), name)
        return Image(path=path, image_format=image_format) if is_path else None

    return tuple(filter(None, map(locate, dict.fromkeys(names)))), locate(backing, backing_format)
