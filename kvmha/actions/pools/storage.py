"""What each kind of pool does with its disks."""

from __future__ import annotations

import abc
from collections.abc import Callable, Collection
from xml.etree import ElementTree

from kvmha.cluster.description.fields import ClusterDescription, Pool
from kvmha.nodes.access import NodeAccess
from kvmha.policy.disks.pools import PoolDisk, PoolUse
from kvmha.policy.values.units import MIB
from kvmha.storage.copier import DiskImage
from kvmha.tools.pacemaker.cib import Cib, Element
from kvmha.tools.pacemaker.crm_mon import ClusterStatus


class PoolStorage(abc.ABC):
    """One pool. Whatever changes a disk may be interrupted at any point, and continues when it is called again.

    Methods raise CommandError if a program fails, and UserError only before they have changed anything.
    """

    can_capture = False
    """Whether ``capture`` copies a disk in a moment."""

    def __init__(
        self,
        pool: Pool,
        described: ClusterDescription,
        status: ClusterStatus,
        access: NodeAccess,
        report: Callable[[str], None],
    ) -> None:
        self.pool = pool
        self.described = described
        self.status = status
        self.access = access
        self.report = report
        self.host = access.host

    @property
    def nodes(self) -> tuple[str, ...]:
        """The nodes on which a guest with a disk of this pool can run."""
        return tuple(node.name for node in self.described.nodes)

    @property
    def online(self) -> list[str]:
        """Those of ``nodes`` that are online."""
        return [node.name for node in self.status.nodes if node.is_online and node.name in self.nodes]

    def check_new_disk(self) -> None:  # noqa: B027
        """Refuse a pool in which a new disk would not work, and say what makes one slow."""

    def round_size(self, size: int) -> int:
        """Return the size that a disk gets if so many bytes are asked for."""
        return -(-size // MIB) * MIB

    def prepare_node(self, node: str) -> None:  # noqa: B027
        """Give a new or replaced host what it needs to open the disks of this pool, except for replicas."""

    @abc.abstractmethod
    def refuse_unready(self) -> None:
        """Raise UserError if disks cannot be made or changed now, as where a node that is needed is away."""

    @abc.abstractmethod
    def query_use(self) -> tuple[PoolUse, ...]:
        """Return how full the pool is: one answer, or one of each node that has its own."""

    @abc.abstractmethod
    def query_names(self) -> set[str]:
        """Return the names that a new disk must not have, because something in the pool has them."""

    @abc.abstractmethod
    def locate(self, disk: PoolDisk, others: Collection[PoolDisk], live: Cib) -> PoolDisk:
        """Return a new disk with its place and source. It is called within a transaction, and changes nothing."""

    @abc.abstractmethod
    def make(self, disk: PoolDisk, node: str) -> None:
        """Make a disk, for this node to write to under ``held_disks``. It reads as zeros, or as ``capture`` has found.

        A disk that is MADE keeps its data, and is only brought to that node.
        """

    def bring(self, disk: PoolDisk, node: str) -> None:  # noqa: B027
        """Let a node write to a disk that is MADE; quickly if it can already."""

    def refuse_out_of_step(self, disk: PoolDisk, *, is_captured: bool = False) -> None:  # noqa: B027
        """Raise UserError if the replicas of a disk do not let it grow now, or with ``is_captured`` be captured."""

    def prepare_capture(self, origin: PoolDisk, disk: PoolDisk) -> None:
        """Do all of a capture that need not keep the origin's guest waiting, and remove what an earlier one made."""
        raise NotImplementedError

    def capture(self, origin: PoolDisk, disk: PoolDisk) -> None:
        """Keep the data of a disk of this pool, to which nobody writes meanwhile, for a new disk that is MAKING."""
        raise NotImplementedError

    def query_generations(self, disk: PoolDisk) -> list[str]:
        """Return words that stay the same while all replicas of a disk get each write. Fails unless they are equal.

        A capture counts only if they are the same before and after it.
        """
        return []

    def settle(self, root: Element, disk: PoolDisk) -> None:  # noqa: B027
        """End, in the transaction that gives a disk to its guest, whatever holds it on the node of ``make``."""

    @abc.abstractmethod
    def grow(self, disk: PoolDisk, size: int, *, is_open: bool) -> None:
        """Give a disk that many bytes. ``is_open`` if QEMU has it, which is told afterwards and grows files itself."""

    @abc.abstractmethod
    def delete(self, disk: PoolDisk) -> None:
        """Delete a disk with its snapshots, or as much of it as is there; never one that something has open."""

    @abc.abstractmethod
    def make_element(self, disk: PoolDisk) -> ElementTree.Element:
        """Return the ``<disk>`` of a definition, without its ``<target>``."""

    @abc.abstractmethod
    def image(self, disk: PoolDisk) -> DiskImage:
        """Return how qemu-img opens a disk on the node for which it was made."""
