"""Copies of guests, which run beside the guests themselves: for a proof, to try something on, or as a rehearsal.

Their disks are at sockets of NBD, whose servers throw the writes away, and they share a network without an uplink.
Invariant: however this process ends, nothing of the copies stays.
"""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import uuid as uuids
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TypeVar

from kvmha.actions.guest_data.guest_files import write_tpm_state
from kvmha.actions.sandbox.copy_boot import BootResult, BootWatch
from kvmha.actions.sandbox.copy_network import proof_network
from kvmha.errors import UserError
from kvmha.firmware.paths import NVRAM, TPM_FOLDER
from kvmha.host import CommandError, Host
from kvmha.nodes import lock
from kvmha.policy.backups.backup_records import ProofRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.guests import start_checks
from kvmha.policy.guests.guest import PROOF_UUID, GuestIdentity
from kvmha.policy.guests.start_checks import MemoryNeed
from kvmha.policy.values.units import MIB
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.store.files import CLUSTER_LOCKS, COPY_SOCKETS
from kvmha.tools.domain import foreign_definition, proof_definition
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.domain.moved_definition import ANY_NETWORK
from kvmha.tools.libvirt import Libvirt, LibvirtError
from kvmha.tools.libvirt.statistics import StatisticsReader
from kvmha.tools.linux import capacity, security_modules
from kvmha.tools.nbd import nbdkit
from kvmha.tools.qemu import qemu_memory, qemu_process

T = TypeVar("T")

# What a copy is for; its name ends with the word.
PROOF = "proof"
TRY = "try"
REHEARSAL = "rehearsal"

LONGEST_NAME = 56
"""The path of a socket has 107 bytes at most."""

QEMU_FOLDER = "/var/lib/libvirt/qemu"
"""It belongs to the user as whom guests run."""

URI = "qemu:///system"

CALL_LIMIT = 120.0
"""Seconds for libvirt to start or to end a guest."""

BOOT_LIMIT = 300.0
"""Seconds for a copy to start: it may read from the repository, and repair its file systems."""

LOCK_LIMIT = 1.0
"""Seconds in which what a killed command has left is removed."""

SMALLEST_SCRATCH = 1 << 30

STATISTICS = ("STATE", "BLOCK")
"""libvirt logs an error whenever it is asked about links in another network namespace."""

LOOK_INTERVAL = 0.5


class GuestCopy(Record):
    """A copy that can be started."""

    guest: str
    backup: str
    """The id of the backup that its disks hold."""
    identity: GuestIdentity
    xml: str
    folder: str
    sockets: Mapping[str, str]
    """By target, where its disks are to be served."""
    files: Mapping[str, bytes]
    """The state of its firmware and its TPM."""
    probe: str
    has_agent: bool
    """Its guest agent is expected to answer."""
    is_interactive: bool

    @property
    def memory_kib(self) -> int:
        """The memory that it may take."""
        return parse_memory(self.xml).ordinary_kib


def name_copy(guest: str, use: str) -> GuestIdentity:
    """Return name and UUID of a guest's copy."""
    # The same each time: libvirt leaves a profile of AppArmor behind for every UUID.
    uuid = PROOF_UUID + str(uuids.uuid5(uuids.NAMESPACE_URL, f"kvmha:{use}:{guest}"))[len(PROOF_UUID) :]
    name = f"{guest}-{use}"
    return GuestIdentity(name=name if len(name) <= LONGEST_NAME else f"{guest[:32]}-{uuid[-8:]}-{use}", uuid=uuid)


def plan_copy(
    guest: str, use: str, backup: Backup, definition: str, files: Mapping[str, bytes], probe: str, *, has_agent: bool
) -> GuestCopy:
    """Return the copy of a guest that has the disks of a backup. Raises ValueError for its definition."""
    if backup.pulled_at:
        # A copy keeps the emulator, the kernel and the firmware that its definition names.
        definition = foreign_definition.keep_allowed(definition, mapped=(ANY_NETWORK,))[0]
    identity = name_copy(guest, use)
    folder = COPY_SOCKETS.path + identity.uuid[-6:]
    sockets = {target: f"{folder}/{target}.tunnelmigrate.dest.{identity.name}" for target in backup.disks}
    xml = proof_definition.make_definition(
        definition,
        name=identity.name,
        uuid=identity.uuid,
        disks=sockets,
        nvram=f"{folder}/{NVRAM}",
        tap=f"proof{identity.uuid[-6:]}-",
        is_interactive=use == TRY,
    )
    return GuestCopy(
        guest=guest,
        backup=backup.id,
        identity=identity,
        xml=xml,
        folder=folder,
        sockets=sockets,
        files=files,
        probe=probe,
        has_agent=has_agent,
        is_interactive=use == TRY,
    )


def room_error(host: Host, subject: str, sizes_kib: Sequence[int]) -> str:
    """Return why this node has no room for copies with so much memory, or for what they write; else nothing."""
    need = MemoryNeed(
        need_kib=sum(size + start_checks.qemu_overhead_kib(size) for size in sizes_kib),
        free_kib=capacity.available_kib(),
        promised_kib=qemu_memory.untouched_kib(host, qemu_process.find_all_processes(host)),
    )
    reason = start_checks.memory_error(need, subject, host.name())
    free = shutil.disk_usage(nbdkit.SCRATCH).free
    if not reason and free < 2 * SMALLEST_SCRATCH:
        return f"{free // MIB} MiB are free in {nbdkit.SCRATCH} ({2 * SMALLEST_SCRATCH // MIB} MiB are needed)"
    return reason or ""


def refuse_no_room(host: Host, copies: Sequence[GuestCopy]) -> None:
    """Raise UserError unless this node has room for all of these copies at the same time."""
    subject = "the copy" if len(copies) == 1 else "the group"
    reason = room_error(host, subject, [copy.memory_kib for copy in copies])
    if reason:
        sizes = ", ".join(f"{copy.guest} ({copy.memory_kib >> 10} MiB)" for copy in copies)
        remedy = "name fewer guests, or use another node" if len(copies) > 1 else "use another node"
        raise UserError(about(sizes, f"not enough capacity: {reason} ({remedy})"))


@contextlib.contextmanager
def hold_copy(host: Host, copy: GuestCopy) -> Iterator[str]:
    """Be the only command of this node that has a copy, and give the path of its lock. Raises UserError."""
    path = f"{CLUSTER_LOCKS.path}/copy-{copy.identity.uuid}"
    with lock.try_to_hold(host, path, timeout=LOCK_LIMIT) as is_free:
        if not is_free:
            raise UserError(
                about(
                    copy.identity.name,
                    "this copy runs on this node already (end the kvmha command that started it, or use another node)",
                )
            )
        yield path


class CopyGroup:
    """A context with the folders and the network of some copies. Serve their disks by ``keep``, then ``boot`` them."""

    def __init__(self, host: Host, copies: Sequence[GuestCopy], check: Callable[[], None]) -> None:
        """``check`` raises if the copies were ended for another reason than their own."""
        self._host = host
        self._copies = copies
        self._check = check
        self._stack = contextlib.ExitStack()
        self._begun = host.now()
        self._begun_at = host.wall_clock()
        # libvirt ends the copies with the connection that has started them, and a call that times out drops its own.
        self._starter, self.libvirt = (Libvirt(host, URI, lambda: CALL_LIMIT) for _ in range(2))
        self.owner = host.mode_and_owner(QEMU_FOLDER)[1]
        self.has_labels = security_modules.is_selinux_enforcing(host)

    def __enter__(self) -> CopyGroup:
        with contextlib.ExitStack() as stack:
            for copy in self._copies:
                stack.enter_context(self._made_folder(copy))
            self.network = stack.enter_context(proof_network(self._host, self._copies))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_error: object) -> None:
        with self._stack:
            ends = [functools.partial(self._destroy, copy) for copy in self._copies]
            self._host.call_in_parallel(ends, what="libvirt", timeout=CALL_LIMIT)

    def keep(self, context: contextlib.AbstractContextManager[T]) -> T:
        """Enter a context, and leave it once the copies have ended."""
        return self._stack.enter_context(context)

    @contextlib.contextmanager
    def _made_folder(self, copy: GuestCopy) -> Iterator[None]:
        host = self._host
        folders = (copy.folder, f"{TPM_FOLDER}/{copy.identity.uuid}")
        with hold_copy(host, copy) as lock_path:
            # That of a command that was killed may not have ended yet.
            self._destroy(copy)
            # It gets the lock, and removes the folders, only if this process is killed.
            pid = host.start("flock", lock_path, "rm", "-rf", "--", *folders, log=os.devnull)
            try:
                _remove(*folders)
                os.makedirs(copy.folder, mode=0o700)
                if NVRAM in copy.files:
                    host.write(f"{copy.folder}/{NVRAM}", copy.files[NVRAM], mode=0o600)
                os.chown(copy.folder, self.owner, -1)
                yield
            finally:
                _remove(*folders)
                host.end(pid)

    def _destroy(self, copy: GuestCopy) -> None:
        # It may be ending already; whatever libvirt says, it ends with this process.
        with contextlib.suppress(LibvirtError):
            self.libvirt.destroy(copy.identity, CALL_LIMIT)

    def _start(self, copy: GuestCopy) -> None:
        _remove(f"{TPM_FOLDER}/{copy.identity.uuid}")
        write_tpm_state(copy.files, copy.identity.uuid)
        self._starter.create(copy.xml, ends_with_connection=True, is_paused=True)
        self.network.connect(copy)
        self.libvirt.resume(copy.identity)

    def boot(self, limit_s: float = BOOT_LIMIT) -> Iterator[tuple[str, ProofRecord]]:
        """Start the copies in their order, and yield each guest with its result as that comes; all keep running.

        Raises CommandError, and what ``check`` raises.
        """
        try:
            for copy, result in self._watch(limit_s):
                record = ProofRecord(
                    at=self._begun_at,
                    id=copy.backup,
                    state=result.state,
                    seconds=result.at - self._begun,
                    said=result.message,
                    service=hide_addresses(copy.probe) if result.is_by_service else "",
                )
                if not record.has_passed:
                    self._check()
                yield copy.guest, record
        except CommandError:
            # The links of a copy go when it is ended.
            self._check()
            raise

    def _watch(self, limit_s: float) -> Iterator[tuple[GuestCopy, BootResult]]:
        host = self._host
        reader = StatisticsReader(self._host, URI, lambda: CALL_LIMIT)
        waiting: list[tuple[GuestCopy, BootWatch]] = []
        for copy in self._copies:
            self._check()
            start = functools.partial(self._start, copy)
            watch = BootWatch(host, self.libvirt, copy, self.network, start=start, limit_s=limit_s)
            if result := watch.start():
                yield copy, result
            else:
                waiting.append((copy, watch))
        # Each watch has a result when its time is over.
        for _ in host.poll(float("inf"), LOOK_INTERVAL):
            self.network.give_up_addresses()
            answers = host.call_in_parallel([watch.query for _, watch in waiting], what="libvirt", timeout=CALL_LIMIT)
            by_uuid = {each.uuid: each for each in reader.query(STATISTICS)}
            self._check()
            for (copy, watch), answer in zip(list(waiting), answers):
                if isinstance(answer, BaseException):
                    raise answer
                if result := answer or watch.add_sample(by_uuid.get(copy.identity.uuid)):
                    waiting.remove((copy, watch))
                    yield copy, result
            if not waiting:
                return


def _remove(*folders: str) -> None:
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)
