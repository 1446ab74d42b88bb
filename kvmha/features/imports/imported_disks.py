"""The disks of an imported guest in their pool.

Invariant: the origin in a disk's record says of which state of the source it is a copy, and how far. A disk whose
origin says anything else is deleted, and made again.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import tempfile
from collections.abc import Callable, Mapping, Sequence

from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.actions.guest_config.pool_guest import DiskRequest, PoolGuest
from kvmha.actions.images import examination
from kvmha.features.imports import source_disks
from kvmha.features.imports.source_disks import SourceDisk
from kvmha.host import CommandError, Host, ending_with_us
from kvmha.policy.disks.pools import FULL_PERCENT, MADE, MAKING, PoolDisk
from kvmha.policy.imports.foreign_machine import printable
from kvmha.policy.imports.vmware_devices import AS_IS, EMULATED, VIRTIO
from kvmha.policy.values.formats import format_bytes
from kvmha.storage import copier, layers
from kvmha.tools.domain.disks import read_disk
from kvmha.tools.guest_images import virt_v2v
from kvmha.tools.qemu.qemu_block import BlockAccess

WORK = "import"
CONVERTING = "converting"

# When the cluster is told how far a copy is, and the pool is asked how full it is.
FIRST_RECORD_S = 5.0
RECORD_INTERVAL_S = 30.0


class ImportedGuest(PoolGuest):
    """One run of an import."""

    keeps_identity = True

    def __init__(self, operation: Operation, store: GuestStore, name: str, fields: Sequence[str]) -> None:
        super().__init__(operation, store, name, WORK, (), fields)
        self._sources: Mapping[str, SourceDisk] = {}
        self._prefix = ""

    def plan_copies(self, sources: Mapping[str, SourceDisk], stamp: str, pool: str, *, converts: bool) -> None:
        """Choose a disk for each source, by target; ``stamp`` is the state of these. Raises UserError, CommandError."""
        self._sources = sources
        self._prefix = f"{WORK}:{hashlib.sha256(stamp.encode() or os.urandom(16)).hexdigest()[:16]}:"
        kept = {}
        if sources:
            for disk in self.pools.find_unfinished(self.name, WORK):
                storage = self.pools.storage(pool)
                step = self._read_step(disk)
                is_usable = step.isdecimal() or (converts and step in (VIRTIO, EMULATED, AS_IS))
                if (
                    is_usable
                    and disk.state in (MAKING, MADE)
                    and disk.pool == storage.pool.name
                    and disk.target in sources
                ):
                    storage.refuse_unready()
                    if disk.size == storage.round_size(sources[disk.target].size):
                        kept[disk.target] = disk.origin
        if kept.keys() != sources.keys():
            # The disks of a guest are converted together.
            kept = {target: origin for target, origin in kept.items() if origin.rpartition(":")[2].isdecimal()}
        # What is allocated in a source may be zeros, so the copy may fit all the same.
        unmeasured = sources.keys() if self.options.is_overridden else kept.keys()
        self.plan(
            [
                DiskRequest(
                    target=target,
                    size=source.size,
                    pool=pool,
                    origin=kept.get(target, f"{self._prefix}0"),
                    needed=0 if target in unmeasured else source_disks.measure_data(self.host, source),
                )
                for target, source in sources.items()
            ]
        )

    def _read_step(self, disk: PoolDisk) -> str:
        """Return the bytes that are copied, or what the conversion has come to; nothing for a copy of another state."""
        return disk.origin.removeprefix(self._prefix) if disk.origin.startswith(self._prefix) else ""

    @property
    def conversion(self) -> str:
        """The devices that an ended conversion has made the guest ready for; nothing before that."""
        return next((step for step in map(self._read_step, self.disks) if not step.isdecimal()), "")

    def reserve(self) -> None:
        """Delete the copies of earlier runs that are of no use, and reserve the disks."""
        planned = {disk.id for disk in self.disks}
        if useless := [disk for disk in self.pools.find_unfinished(self.name, WORK) if disk.id not in planned]:
            for disk in useless:
                self.options.report(f"{self.name}: {disk.name} is deleted: {self._describe_useless(disk)}")
                self.pools.delete(disk)
            self.read_cluster()
        self.reserve_planned()

    def _describe_useless(self, disk: PoolDisk) -> str:
        if self._read_step(disk) == CONVERTING:
            return "its conversion has not ended"
        return (
            "it is left from an earlier attempt"
            if self._read_step(disk)
            else "the source may have changed since its copy"
        )

    def reach(self, disk: PoolDisk, *, write: bool) -> contextlib.AbstractContextManager[BlockAccess]:
        """Give what QEMU's programs open a disk with."""
        return layers.reach(self.host, read_disk(self.pools.storage(disk.pool).make_element(disk)), write=write)

    def copy(self) -> None:
        """Copy what is not copied yet. Raises CommandError, also once the pool is too full."""
        for disk in self.disks:
            source = self._sources[disk.target]
            step = self._read_step(disk)
            if not step.isdecimal() or int(step) >= source.size:
                continue
            begun = int(step)
            what = f"{self.name}: copying {disk.target}"
            self.options.report(f"{what}{f': continues after {format_bytes(begun)}' if begun else ''}")
            progress = Progress(self.host, self.options.report, what, source.size)
            progress.skip(begun)
            record_at = self.host.now() + FIRST_RECORD_S
            with self.reach(disk, write=True) as target:
                for done in copier.copy_slices(self.host, source.pieces, target, begun, on_progress=progress.update):
                    if self.host.now() >= record_at:
                        self._record(str(done), disk)
                        self._refuse_full(disk.pool)
                        record_at = self.host.now() + RECORD_INTERVAL_S
            self._record(str(source.size), disk)

    def _refuse_full(self, pool: str) -> None:
        self.read_cluster()
        percent = max((use.percent for use in self.pools.storage(pool).query_use()), default=0.0)
        if percent > FULL_PERCENT:
            problem = "so the copy has stopped, as its guests need the rest (free some space in the pool)"
            raise CommandError((f"pool {pool}:",), f"{percent:.0f} % full, {problem}")

    def _record(self, step: str, *disks: PoolDisk) -> None:
        self._write_origin(self._prefix + step, disks)
        self.disks = tuple(self.pools.disks[disk.name] for disk in self.disks)

    def convert(self) -> None:
        """Have virt-v2v change the copies, unless an earlier run has. Raises CommandError."""
        if self.conversion:
            return
        self._record(CONVERTING, *self.disks)
        images = [self.pools.storage(disk.pool).image(disk) for disk in self.disks]
        devices = run_virt_v2v(
            self.host,
            [(image.path, image.image_format) for image in images],
            images[0].launcher,
            lambda line: self.options.report(f"{self.name}: virt-v2v: {line}"),
        )
        self._record(devices, *self.disks)

    def add_stopped(self, xml: str) -> Addition:
        """Add the guest, and give it its disks."""
        self._requests = [request.replace(origin="") for request in self._requests]
        return self.add(xml, is_stopped=True)


def run_virt_v2v(
    host: Host, disks: Sequence[tuple[str, str]], launcher: Sequence[str], say: Callable[[str], None]
) -> str:
    """Convert disks, each a path with its format, and return the kind of devices for them. Raises CommandError."""
    lines = []
    with tempfile.NamedTemporaryFile("w", prefix="kvmha-", suffix=".xml") as file:
        file.write(virt_v2v.format_input(disks))
        file.flush()
        argv = virt_v2v.convert_argv(virt_v2v.find_program(host), file.name)
        env = virt_v2v.make_environment(os.environ)
        pid, fd = host.start_streaming(*launcher, *ending_with_us(), *argv, env=env)
        code = None
        try:
            with open(fd, encoding="utf-8", errors="replace") as output:
                for line in filter(None, map(str.strip, output)):
                    lines.append(line)
                    say(printable(line))
            code = host.wait(pid, timeout=examination.TIMEOUT_S)
        finally:
            if code is None:
                host.end(pid)
    if code != 0 and virt_v2v.has_refused_system(lines):
        return AS_IS
    if code != 0:
        raise CommandError(argv, "has failed; give --as-is to import the guest without conversion")
    return VIRTIO if virt_v2v.has_virtio(lines) else EMULATED
