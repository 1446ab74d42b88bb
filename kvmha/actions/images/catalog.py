"""The images that the cluster knows, in its configuration.

Invariant: the name of an image's file has its digest, and a file gets that name only when it is whole. So a node that
has the path has the image, also if it was away while another image took the name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from kvmha.errors import UserError, no_such
from kvmha.host import Host
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.store.blocks import IMAGES, REMOVED_IMAGES
from kvmha.store.decoding import from_plain
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties

ISO = "iso"
DISK = "disk"

NOUNS = {ISO: "an ISO image", DISK: "a disk image"}

NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]{0,159}")

FILE = re.compile(rf"[0-9a-f]{{16}}-({NAME.pattern})")


class Image(Record):
    """An image of the cluster."""

    name: str
    kind: str
    """ISO or DISK."""
    size: int
    """Bytes of its file."""
    sha256: str
    added_at: float = 0.0
    added_by: str = ""
    made_for: str = ""
    """The guest for whose installation guest create has copied a file; it may remove such an image, and no other."""

    @property
    def file(self) -> str:
        """The name of its file."""
        return f"{self.sha256[:16]}-{self.name}"

    @property
    def path(self) -> str:
        """Where each node has it."""
        return f"{IMAGE_FILES.path}/{self.file}"


def name_image(path: str) -> str:
    """Return the name of the image that has this path; empty for any other file."""
    match = FILE.fullmatch(os.path.basename(path))
    return match[1] if match and os.path.dirname(path) == IMAGE_FILES.path else ""


def read(live: Cib) -> dict[str, Image]:
    """Return the images by name, sorted. Raises UserError if a record cannot be read."""
    images = IMAGES.find_all(own_properties.read(live, IMAGES), _decode)
    return {image.name: image for _, image in sorted(images.items())}


def find(live: Cib, name: str, *, option: str = "") -> Image:
    """Return the image of a name. Raises UserError, which begins with ``option``."""
    images = read(live)
    if name not in images:
        raise UserError(
            f"{no_such('image', name, images, option=option)}; "
            + advise("kvmha image add FILE|URL", "adds one", blanks=["FILE|URL"])
        )
    return images[name]


def write(root: Element, image: Image) -> None:
    """Record an image. Raises UserError if another one has its name."""
    live = cib.read_records(root)
    known = read(live).get(image.name)
    refuse_other(known, image.sha256)
    if known is None:
        own_properties.put(root, IMAGES, image.name, IMAGES.render(image))


def refuse_other(known: Image | None, sha256: str) -> None:
    """Raise UserError if the cluster has an image of a name, and with other content."""
    if known is not None and known.sha256 != sha256:
        remedy = "choose another name with --name, or run " + advise(f"kvmha image remove {known.name}") + " first"
        raise UserError(about(known.name, "the cluster has another image of that name"), remedy)


def remove(root: Element, image: Image, nodes: Iterable[str]) -> None:
    """Forget an image, and have these nodes delete their copies. They delete no other: a configuration may be old."""
    own_properties.put(root, IMAGES, image.name, "")
    for node in nodes:
        own_properties.change_notes(root, REMOVED_IMAGES, node, added=[image.file])


def is_meant(host: Host, live: Cib, word: str) -> bool:
    """Tell whether a user's word is the name of an image, known or not, rather than a file of the current folder."""
    return "/" not in word and (word in read(live) or not host.exists(word))


def require(path: str, root: Element) -> None:
    """Raise UserError if the image of a path has been removed; for the transaction that puts it into a drive."""
    name = name_image(path)
    if name and path not in (image.path for image in read(cib.read_records(root)).values()):
        raise UserError(
            about(name, "the image was removed in the meantime"),
            advise("kvmha image add FILE", "adds it again", blanks=["FILE"]),
        )


def _decode(values: object) -> Image:
    image = from_plain(Image, values)
    if not FILE.fullmatch(image.file):
        raise ValueError("no valid name and digest")
    return image
