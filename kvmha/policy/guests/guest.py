"""A guest's identity and state, as values."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Literal

    # The words of libvirt's status files (see tools/libvirt/states.py). A parser keeps any other word too.
    DomainState = Literal["nostate", "running", "blocked", "paused", "shutdown", "shutoff", "crashed", "pmsuspended"]
    StateReason = Literal[
        "",
        "unknown",
        "booted",
        "migrated",
        "restored",
        "from snapshot",
        "unpaused",
        "migration canceled",
        "save canceled",
        "wakeup",
        "crashed",
        "post-copy",
        "post-copy failed",
        "user",
        "migration",
        "save",
        "dump",
        "ioerror",
        "watchdog",
        "shutdown",
        "snapshot",
        "panicked",
        "starting up",
        "api error",
        "destroyed",
        "saved",
        "failed",
        "daemon",
    ]

NO_ROOM_MARK = "kvmha-pool:paused"
"""In the metadata of a guest that is paused for a thin ``pool``, with the ``free`` blocks of its tight ``part``."""

SHUTDOWN_MARK = "kvmha-stop:shutdown"
"""In the metadata of a guest that a command shuts down, with the ``step`` that this has reached."""

GUEST_MARK = "kvmha-guest:resource"
"""The element of a domain's metadata that names the resource whose guest it is, from its first move on."""


PROOF_UUID = "70726f6f-66"
"""What the UUID of a guest begins with that was started from a backup to see whether it does: "proof" in ASCII. Who
sees only its process knows it by that."""

IMAGE_PREFIX = "kvmha-1-"
"""What the names of our snapshots within images begin with, with the version of the rest."""


class GuestIdentity(Record):
    """Identifies a guest: by libvirt's name on one host, by the UUID everywhere. One of them may be empty."""

    name: str = ""
    """Empty where the resource names a persistent domain by its UUID and nobody has been asked yet."""
    uuid: str = ""
    """Lower case with dashes; empty where the definition carries none and libvirt has not been asked yet."""

    @property
    def label(self) -> str:
        """The guest's name for messages."""
        return self.name or self.uuid

    @property
    def is_proof(self) -> bool:
        """Whether it was started from a backup: it has the guest's MAC addresses, but no network and no disk of it."""
        return self.uuid.startswith(PROOF_UUID)


class GuestState(Record):
    """A domain's state and the reason for it, in libvirt's own words (``virsh domstate --reason``)."""

    state: DomainState
    reason: StateReason = ""
    pid: int = 0
    """The QEMU process, 0 if there is none or it is not known."""
