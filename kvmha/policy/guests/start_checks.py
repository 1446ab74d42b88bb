"""Checks before the start of a guest.

Invariant: a guest that may run on a peer is not started here. What is not known about a peer counts as "may be", unless
the cluster knows that the peer is down, or had no copy of the guest. Everything else that is checked only spares a
start that would fail, or that would harm the guests which run here already, and says so in numbers.

Each function returns the reason in one sentence, or None.
"""

from __future__ import annotations

from kvmha.policy.values.units import KIB_PER_MIB
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    from kvmha.policy.drbd.replica import DrbdRole

    LibvirtAnswer = Literal["active", "absent", "unknown"]

ACTIVE: Final = "active"
ABSENT: Final = "absent"
UNKNOWN: Final = "unknown"
ANSWERS: tuple[LibvirtAnswer, ...] = (ACTIVE, ABSENT, UNKNOWN)

QEMU_BASE_KIB = 96 * 1024
PAGE_TABLES = 512
"""What QEMU needs beside the guest's memory: its own code, heap and devices, and page tables, of which eight bytes map
four KiB, once for the process (an estimate on the low side: a refusal shall not be wrong)."""

NFS_LEASE_S = 90
"""The default lease of Linux's NFS 4 server."""


class PeerNode(Record):
    """What is known of another node."""

    name: str
    is_online: bool = True
    is_unclean: bool = False
    """The cluster has lost it, and has not fenced it yet; or it is to be fenced."""
    is_confirmed_by_hand: bool = False
    """Fencing is off: only people can tell the cluster that a lost node is down."""
    has_guest: bool = False
    """The cluster has the guest active there, failed and blocked included."""
    answer: LibvirtAnswer = UNKNOWN
    """One of ANSWERS: what its libvirt said of the guest."""
    silence: str = ""
    """Why its libvirt gave no answer."""
    is_in_doubt: bool = False
    """The resource's probe there could not tell whether the guest runs; the cluster takes that for "not here"."""


class DiskCheck(Record):
    """What was found where a guest expects a disk."""

    path: str
    wanted: str
    """``file``, ``block device`` or ``folder``."""
    found: str = ""
    """The same, or ``special file``; empty for nothing."""
    error: str = ""
    """Why it cannot be looked at, or opened as the guest will."""
    minor: int = -1
    """The minor number of a device of DRBD, -1 for any other."""
    resource: str = ""
    """The DRBD resource that it is a device of, if that is neither promoted here nor will be when it is opened."""
    role: DrbdRole | Literal["in no known role"] = ""
    overlay: str = ""
    """A newer image beside it that has it as its backing file: what the guest wrote last is there."""


class MemoryNeed(Record):
    """One kind of memory; all in KiB."""

    need_kib: int
    free_kib: int = 0
    promised_kib: int = 0
    """What guests that have just begun have not touched yet, and will."""
    page_kib: int = 0
    """The size of the huge pages, 0 for ordinary memory."""
    numa_nodes: tuple[int, ...] = ()


def peer_error(guest: str, peer: PeerNode) -> str | None:
    """Return why a peer forbids the start, or None."""
    if peer.answer == ACTIVE:
        return f"{guest} already runs on {peer.name}, according to its libvirt"
    if peer.answer == ABSENT:
        return None
    silence = f", and its libvirt {peer.silence}" if peer.silence else ""
    if peer.has_guest and (peer.is_online or peer.is_unclean):
        return f"{guest} may run on {peer.name}: the cluster has it there{silence}"
    if peer.is_in_doubt and peer.is_online:
        return f"{guest} may run on {peer.name}: the probe there could not tell{silence}"
    if peer.is_unclean and peer.is_confirmed_by_hand:
        return (
            f"{guest} may run on {peer.name}, which is offline, and fencing is off (if {peer.name} is dead: kvmha "
            f"cluster start --without {peer.name})"
        )
    if peer.is_unclean:
        return f"{guest} may run on {peer.name}, which the cluster has lost and not fenced yet"
    return None


def disk_error(disk: DiskCheck) -> str | None:
    """Return why a disk forbids the start, or None."""
    if disk.resource:
        return f"disk {disk.path}: DRBD resource {disk.resource} is {disk.role} here, not promoted"
    if disk.error:
        return f"disk {disk.path}: {disk.error}"
    # A path to a character device serves as a disk as well, and sockets are others' business.
    if disk.found not in (disk.wanted, "special file"):
        return f"disk {disk.path}: it is a {disk.found} (the definition says {disk.wanted})"
    if disk.overlay:
        newer = disk.overlay.rpartition("/")[2]
        return (
            f"disk {disk.path}: the newer {newer} is based on it (start from the newer image, or set "
            "overlay_check=false)"
        )
    return None


def memory_error(memory: MemoryNeed, guest: str, node: str) -> str | None:
    """Return why the memory does not suffice for the start, or None."""
    if memory.need_kib <= memory.free_kib - memory.promised_kib:
        return None
    need = _kib_to_mib(memory.need_kib)
    free = max(memory.free_kib - memory.promised_kib, 0) // KIB_PER_MIB
    if memory.page_kib:
        place = f"NUMA node {','.join(map(str, memory.numa_nodes))} of {node}" if memory.numa_nodes else node
        size = f"{memory.page_kib // KIB_PER_MIB} MiB" if memory.page_kib >= KIB_PER_MIB else f"{memory.page_kib} KiB"
        return f"{guest} needs {need} MiB in huge pages of {size}, and {place} has {free} MiB of them free"
    promised = ""
    if memory.promised_kib:
        promised = f", {memory.promised_kib // KIB_PER_MIB} MiB less for guests that have just started"
    return f"{guest} needs {need} MiB and {node} has {free} MiB free{promised}"


def start_errors(
    guest: str, node: str, peers: tuple[PeerNode, ...], disks: tuple[DiskCheck, ...], memory: tuple[MemoryNeed, ...]
) -> tuple[str, ...]:
    """Return every reason against a start of a guest on this node, the weightiest first; empty if there is none."""
    errors = [
        *(peer_error(guest, peer) for peer in peers),
        *(disk_error(disk) for disk in disks),
        *(memory_error(kind, guest, node) for kind in memory),
    ]
    return tuple(reason for reason in errors if reason)


def qemu_overhead_kib(memory_kib: int) -> int:
    """Return what a guest's QEMU will take beside that memory."""
    return memory_kib // PAGE_TABLES + QEMU_BASE_KIB


def untouched_kib(memory_kib: int, resident_kib: int) -> int:
    """Return what a QEMU process may still take."""
    return max(memory_kib - resident_kib, 0)


def _kib_to_mib(kib: int) -> int:
    return -(-kib // KIB_PER_MIB)
