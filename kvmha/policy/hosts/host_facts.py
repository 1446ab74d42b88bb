"""What a host reports of itself for `kvmha host check`: the storage below its guests' disks, and how long it waits.

Invariant: None is "not known", everywhere; what could not be looked at has its reason.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvmha.record import Record

MULTIPATH = "multipath"
ISCSI = "iscsi"
FC = "fc"
DRBD = "drbd"
NFS = "nfs"
OTHER = "other"
# The kinds of storage that can be away while the host runs on.
NVME = "nvme"
RBD = "rbd"


class StorageLayer(Record):
    """One layer below a disk that can lose its storage."""

    kind: str
    name: str
    """What administrators call it: the name of the multipath map, the target, the export."""
    identity: str = ""
    """The same on every node that has the same storage; empty if that is not known."""
    wait_s: float | None = None
    """How long I/O waits for lost storage before it fails; None if it is not known, or has no end."""
    is_endless: bool = False
    """I/O waits until the storage is back."""
    setting: str = ""
    """What makes it wait that long, in the words of its configuration."""
    is_soft: bool = False
    """NFS: the guest gets an I/O error instead of waiting."""
    polling_interval_s: int | None = None
    """Multipath: the time between two checks of a path."""
    live_paths: int | None = None
    """Multipath: the paths that work."""
    cards: tuple[str, ...] = ()
    """Multipath: the host's adapters that these paths go through."""
    lock_s: int = 0
    """File systems: how long the server keeps the locks of a node that has died."""
    has_endless_locks: bool = False
    """NFS 3: it keeps them until that node has booted."""
    missing_boolean: str = ""
    """File systems: the boolean without which SELinux keeps guests from it."""


class GuestDisk(Record):
    """A disk of a guest, by its definition."""

    definition: str
    """The path of the guest's definition."""
    target: str
    domain: str = ""
    """The guest's name in libvirt."""
    source: str = ""
    error_policy: str = ""
    """What QEMU does on a write error, in libvirt's words; empty for QEMU's default."""
    layers: tuple[StorageLayer, ...] = ()
    """Empty for a disk of the host itself."""
    why_unknown: str = ""
    """Why it is not known what the disk is on."""
    is_refused_to_root: bool = False
    """Its server has root_squash."""


class StorageWait(Record):
    """How long a disk's I/O waits for lost storage, and the calculation."""

    seconds: float
    is_endless: bool
    chain: str


class GuestMemory(Record):
    """What a running guest holds of the host's memory, in KiB."""

    guest: str
    resident_kib: int
    swapped_kib: int
    huge_kib: int | None = None
    """In huge pages of any kind; None where it was not looked at."""
    by_numa_node: tuple[int, ...] = ()
    """On each NUMA node; empty where there is only one, or it was not looked at."""


class HugePagePool(Record):
    """The reserved huge pages of one size."""

    size_kib: int
    total_kib: int
    free_kib: int
    wanted_kib: int
    """What all guests of the cluster take from the pool together, by their definitions."""


class PeerPath(Record):
    """The way to another node over one of its addresses."""

    node: str
    address: str
    device: str
    """The link of this host that leads there."""
    mtu: int | None = None
    carries_mtu: bool | None = None
    """Packets as large as the link takes arrive; None if small ones do not either."""
    round_trip_ms: float | None = None
    speed_mib_s: float | None = None
    """What the network card can carry; None for a virtual one."""


class GuestBridge(Record):
    """A bridge that guests are on."""

    network: str
    """What their definitions name: the bridge, that of one of its VLANs, or a network of libvirt."""
    name: str
    uplink: str = ""
    """A port that leads out of the host, whether it works or not."""
    stp_delay_s: int = 0
    """For how long spanning tree blocks a new port."""


class Bond(Record):
    """A bond of network cards."""

    name: str
    legs: tuple[str, ...]
    dead_legs: tuple[str, ...]


class Stall(Record):
    """The share of the last five minutes in which processes waited for a resource, in percent."""

    resource: str
    kind: str
    """full: all of them; some: at least one."""
    percent: float


class WriteLatency(Record):
    """How long a write to a folder with guests' disks takes until it is on the disk, in 99 of 100 cases."""

    folder: str
    sync_ms: float


class ReplicaDisk(Record):
    """The disk below a DRBD resource; sizes are bytes."""

    resource: str
    sector_size: int
    thin_pool: str = ""
    chunk_size: int = 0
    """Of that thin pool, if it is in one."""
    has_foreign_snapshot: bool = False
    """Another program has reserved a snapshot of that pool's metadata."""


class HostFacts(Record):
    """One host, as it was when it was looked at."""

    disks: tuple[GuestDisk, ...] | None = None
    """The disks of the cluster's guests."""
    running: tuple[str, ...] | None = None
    """The names of the guests that run here."""
    guest_memory: tuple[GuestMemory, ...] | None = None
    huge_pages: tuple[HugePagePool, ...] | None = None
    transparent_huge_pages: str | None = None
    """always, madvise or never."""
    numa_nodes: tuple[int, ...] | None = None
    """The memory of each NUMA node in KiB."""
    paths: tuple[PeerPath, ...] | None = None
    """To the other nodes, over all their addresses."""
    bonds: tuple[Bond, ...] | None = None
    tcp_buffers: tuple[int, ...] | None = None
    """The largest of one connection, for sending and receiving, in KiB."""
    kernel: str | None = None
    processor: str | None = None
    microcode: str | None = None
    """Empty for a processor that does not tell."""
    clock_source: str | None = None
    steal_percent: float | None = None
    """Processor time that another machine below this one took since the boot."""
    stalls: tuple[Stall, ...] | None = None
    zoned_disks: tuple[str, ...] | None = None
    write_latency: tuple[WriteLatency, ...] | None = None
    drills: tuple[str, ...] | None = None
    """The drills that were run from here and passed."""
    unattended_upgrades: tuple[str, ...] | None = None
    """The programs that would install a new corosync or Pacemaker by themselves."""
    has_cockpit_machines: bool | None = None
    why_unknown: Mapping[str, str] = {}
    """By the name of a field, why it is not known."""
    replica_disks: tuple[ReplicaDisk, ...] | None = None
    bridges: tuple[GuestBridge, ...] | None = None
    mislabelled: tuple[str, ...] | None = None
    """The files whose labels make an enforcing SELinux hinder DRBD's handlers, each as ``PATH is TYPE``."""


def nfs_soft_wait_s(timeo: int, retrans: int) -> float:
    """Return how long a soft mount waits for its server; ``timeo`` is in tenths of a second (nfs(5)).

    Each retransmission over TCP adds ``timeo`` to the time that the client allows (xprt_calc_majortimeo).
    """
    return timeo * (retrans + 1) / 10.0


def storage_wait(layers: Iterable[StorageLayer]) -> StorageWait | None:
    """Return how long I/O waits for the storage of a disk; None if a layer's time is not known, or there is none.

    The times add up: a path of a multipath map counts as failed only when its own transport has given it up, and then
    the map begins to queue (multipath-tools: a blocked path is pending). Layers of one kind wait at the same time.
    """
    longest: dict[str, StorageLayer] = {}
    for layer in layers:
        if layer.wait_s is None and not layer.is_endless:
            return None
        known = longest.get(layer.kind)
        if known is None or (layer.is_endless, layer.wait_s or 0.0) > (known.is_endless, known.wait_s or 0.0):
            longest[layer.kind] = layer
    if not longest:
        return None
    # The transport waits first.
    parts = sorted(longest.values(), key=lambda layer: (layer.kind == MULTIPATH, layer.kind == DRBD))
    endless = next((layer for layer in parts if layer.is_endless), None)
    if endless is not None:
        return StorageWait(seconds=0.0, is_endless=True, chain=endless.setting)
    seconds = sum(layer.wait_s or 0.0 for layer in parts)
    chain = " + ".join(layer.setting for layer in parts if layer.wait_s) or parts[0].setting
    total = f" = {seconds:g} s" if " + " in chain or " x " in chain else ""
    return StorageWait(seconds=seconds, is_endless=False, chain=f"{chain}{total}")
