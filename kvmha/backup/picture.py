"""What a backup is made of: a guest's disks as they were at one moment, and what a node needs to define the guest."""

from __future__ import annotations

from kvmha.record import Record


class DiskPicture(Record):
    """One disk as it was at one moment."""

    target: str
    """The disk's name in the guest's definition, such as ``vda``."""
    size: int
    """Bytes."""
    source: str
    """What the disk is read from: the path of a file or block device, or ``nbd+unix:///EXPORT?socket=PATH``."""
    changed: tuple[tuple[int, int], ...] | None = None
    """Start and length of what was written since the backup ``base``, in bytes. None: unknown, so all is read."""
    zeros: tuple[tuple[int, int], ...] = ()
    """Start and length of parts that are zeros, where the source itself does not tell."""
    identity: str = ""
    """``changed`` counts only if the backup ``base`` has the same word for this target."""


class GuestPicture(Record):
    """One guest as it was at one moment."""

    guest: str
    uuid: str
    disks: tuple[DiskPicture, ...]
    files: dict[str, bytes]
    """What is kept beside the disks, by name: ``domain.xml``, ``nvram``, ``resource.xml``, ``facts.json``, and the
    state of a TPM."""
    frozen: bool = False
    """The guest agent held the guest's file systems still, so that they are whole and not as after a power cut."""
    base: str | None = None
    """The id of the restic snapshot that ``changed`` counts from."""
    checkpoint: str = ""
    """What the guest's images call this moment: a later picture of the guest can tell what was written since."""
