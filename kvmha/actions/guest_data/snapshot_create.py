"""Make a snapshot of a guest's disks, on every node that has a current replica of them."""

from __future__ import annotations

import contextlib
import functools
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence

from kvmha.actions.guest_data import snapshot_volumes, thin_replicas
from kvmha.actions.guest_data.freeze import FrozenGuest
from kvmha.actions.guest_data.thin_replicas import NotThinError, ReplicatedDisk
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.host.interruption import Undisturbed
from kvmha.policy.backups.disk_snapshots import CREATE_LIMIT_PERCENT, UNDO, DiskSnapshot
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools.block import lvm
from kvmha.tools.block.lvm import ThinVolume
from kvmha.tools.pacemaker import node_clocks


class NewSnapshot(Record):
    """A snapshot that was just made."""

    snapshot: DiskSnapshot
    nodes: tuple[str, ...]
    """Those with thin volumes of it."""
    is_identical: bool
    """The guest wrote nothing meanwhile, so that all nodes have the same data in it."""


def choose_date(host: Host, kind: str) -> int:
    """Return a new snapshot's date. One that is removed by its age is too old by no node's clock."""
    return int(node_clocks.read_latest(host) if kind == UNDO else host.wall_clock())


class SnapshotMaker:
    """Makes one snapshot. A node on which a step fails is left out, and the others continue."""

    def __init__(
        self,
        host: Host,
        nodes: Mapping[str, Host],
        disks: Sequence[ReplicatedDisk],
        limit_percent: int = CREATE_LIMIT_PERCENT,
    ) -> None:
        self._host = host
        self._limit_percent = limit_percent
        self.nodes = nodes
        self.disks = disks
        self._generations: dict[str, list[str]] = {}
        self.origins: dict[str, dict[str, ThinVolume]] = {}
        """By node that takes part, the volumes below the disks."""
        self.errors: dict[str, BaseException] = {}
        """By node that is left out, the reason."""
        for name in nodes:
            with self._step(name):
                self._prepare(name)

    @property
    def problems(self) -> list[str]:
        """Why nodes are left out, except those that have no thin volumes for it."""
        return [f"{name}: {error}" for name, error in self.errors.items() if not isinstance(error, NotThinError)]

    @contextlib.contextmanager
    def _step(self, name: str) -> Iterator[None]:
        try:
            yield
        except (CommandError, UserError) as error:
            self.errors[name] = error
            self.origins.pop(name, None)

    def _prepare(self, name: str) -> None:
        self.origins[name] = thin_replicas.find_volumes(self.nodes[name], self.disks)
        for pool in (volume.pool for volume in self.origins[name].values()):
            if pool.used_percent > self._limit_percent:
                raise UserError(
                    f"thin pool {pool.name} is {pool.used_percent:.0f} % full",
                    f"the limit is {self._limit_percent} %",
                    "extend it with lvextend, or run "
                    + advise("kvmha snapshot remove GUEST ID", blanks=["GUEST", "ID"]),
                )
        self._generations[name] = thin_replicas.read_generations(self.nodes[name], self.disks)

    def plan(self, guest: str, kind: str) -> NewSnapshot:
        """Return the snapshot that ``create`` would make, without an id. Raises as ``create``."""
        self._require_node(guest)
        sizes = {disk.target: disk.size for disk in self.disks}
        snapshot = DiskSnapshot(id="", guest=guest, at=choose_date(self._host, kind), kind=kind, disks=sizes)
        return NewSnapshot(snapshot=snapshot, nodes=tuple(self.origins), is_identical=False)

    def create(
        self,
        guest: str,
        kind: str,
        frozen: FrozenGuest | None,
        create_images: Callable[[DiskSnapshot], str] = lambda _snapshot: "",
    ) -> NewSnapshot:
        """Make it. Raises NotThinError if no node could ever have it, and CommandError if none has it now.

        ``create_images`` makes its part within images, and returns the first disk of that.
        """
        snapshot = self.plan(guest, kind).snapshot.replace(id=secrets.token_hex(4))
        incomplete = list(self.origins)
        try:
            with frozen or contextlib.nullcontext():
                is_identical = self._create_volumes(snapshot, create_images(snapshot))
            snapshot = snapshot.replace(is_frozen=frozen is not None and frozen.was_frozen, is_complete=True)
            for name in list(self.origins):
                with self._step(name):
                    if thin_replicas.read_generations(self.nodes[name], self.disks) != self._generations[name]:
                        raise UserError("DRBD lost its connection meanwhile (try again)")
                    snapshot_volumes.mark_complete(self.nodes[name], snapshot, self.origins[name])
                    incomplete.remove(name)
        finally:
            for name in incomplete:
                # The timer removes what stays.
                with Undisturbed(), contextlib.suppress(CommandError):
                    snapshot_volumes.remove_by_id(self.nodes[name], snapshot.id)
        self._require_node(guest)
        return NewSnapshot(snapshot=snapshot, nodes=tuple(self.origins), is_identical=is_identical)

    def _create_volumes(self, snapshot: DiskSnapshot, image: str) -> bool:
        """Make the volumes on all nodes at the same time; return whether the guest wrote nothing meanwhile."""
        calls = [
            functools.partial(snapshot_volumes.create_volumes, self.nodes[name], snapshot, origins, image)
            for name, origins in self.origins.items()
        ]
        writes = thin_replicas.count_writes(self._host, self.disks)
        results = self._host.call_in_parallel(calls, what="lvcreate", timeout=lvm.TIMEOUT_S * len(self.disks))
        for name, result in zip(list(self.origins), results):
            with self._step(name):
                if isinstance(result, BaseException):
                    raise result
        return writes is not None and writes == thin_replicas.count_writes(self._host, self.disks)

    def _require_node(self, guest: str) -> None:
        if self.origins:
            return
        if self.problems:
            raise CommandError((f"{guest}:",), f"no snapshot made: {'; '.join(self.problems)}")
        raise NotThinError(about(guest, f"{next(iter(self.errors.values()))}"))
