"""The disks of a guest that is stopped, as they are: a view for as long as no node starts the guest.

The cluster is asked before, meanwhile and at the end. Nothing keeps it from starting the guest: the backup gives way.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping

from kvmha import running_command
from kvmha.actions.command_frame import guest_watch, unfinished
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_data.disk_identity import identify_stopped
from kvmha.actions.guest_data.guest_files import read_stopped_guest_files
from kvmha.actions.guest_data.guest_view import DiskView, GuestView, ViewError, ViewInterruptedError
from kvmha.actions.pools import held_disks
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.remedy import with_remedy
from kvmha.storage import layers, thin_blocks
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.pacemaker.cib import Element
from kvmha.tools.qemu import qemu_block, qemu_nbd

QUERY_INTERVAL = 5.0
"""Seconds between two looks at the cluster."""


@contextlib.contextmanager
def open_stopped_view(
    host: Host,
    guest: str,
    definition: str,
    *,
    without: tuple[str, ...] = (),
    params: Mapping[str, str] | None = None,
    base: str | None = None,
) -> Iterator[tuple[GuestView, Callable[..., None]]]:
    """Give a view of a stopped guest, as ``open_running_view`` does of a running one.

    ``params`` are those of its resource, which say how the other nodes are reached; ``base`` is the id of its last
    backup. Raises ViewInterruptedError if the guest runs; CommandError.
    """
    watch = StartWatch(host, guest)
    identity = parse_identity(definition.encode())
    at = host.wall_clock()
    _refuse_writers(host, guest)
    read = {target: disk for target, disk in parse_hard_disks(definition).items() if target not in without}
    _refuse_unknown_kinds(guest, read)
    # A dry run promotes no replica, and so cannot open one.
    sizes = held_disks.query_closed(host, (disk.path for disk in read.values())) if held_disks.is_dry_run() else {}
    closed = tuple(target for target, disk in read.items() if disk.path in sizes)
    with held_disks.hold_disks(host, read.values()), contextlib.ExitStack() as stack:
        disks: tuple[DiskView, ...] = ()
        if not closed or len(closed) < len(read):
            disks = stack.enter_context(serve_disks(host, guest, definition, (*without, *closed)))
        try:
            files = read_stopped_guest_files(host, guest, params or {}, definition)
        except OSError as error:
            raise ViewError(guest, f"cannot read {error.filename}: {error.strerror}") from None
        # Nobody has noted whether it was shut down or switched off.
        yield GuestView(guest=guest, uuid=identity.uuid, disks=disks, files=files, base=base, at=at), watch.check


def _refuse_unknown_kinds(guest: str, disks: Mapping[str, Disk]) -> None:
    """Raise ViewError for a disk that only the guest's own QEMU opens: no later try could read it."""
    for target, disk in disks.items():
        if obstacle := qemu_block.layers_error(disk):
            # The cluster keeps only the beginning of a failure, so the remedy comes before the reason.
            remedy = f"start it, or add {target} to backup.without"
            raise ViewError(guest, f"{target} can be read only while the guest runs ({remedy}): {obstacle}")


def _refuse_writers(host: Host, guest: str) -> None:
    reason = guest_watch.obstacle(guest_watch.gather_snapshot(host, guest), guest)
    if reason:
        raise ViewInterruptedError(guest, "cannot be backed up here: " + reason)


@contextlib.contextmanager
def serve_disks(host: Host, guest: str, definition: str, without: tuple[str, ...]) -> Iterator[tuple[DiskView, ...]]:
    """Serve the disks of a definition for reading; the caller makes sure that nobody writes to them."""
    with contextlib.ExitStack() as stack:
        disks = []
        for target, disk in parse_hard_disks(definition).items():
            if target in without:
                continue
            try:
                located = layers.locate(host, disk)
                word = identify_stopped(host, located)
                access = stack.enter_context(layers.reach(host, disk, write=False))
                uri, size = stack.enter_context(qemu_nbd.serve_image(host, access))
            except CommandError as error:
                raise ViewError(guest, f"cannot read {target} ({disk.image.label}) on this node: {error}") from None
            # A dry run reads nothing.
            zeros = () if held_disks.is_dry_run() else thin_blocks.find_zeros(host, located)
            changed = () if word else None
            disks.append(DiskView(target=target, size=size, source=uri, identity=word, changed=changed, zeros=zeros))
        if not disks:
            raise ViewError(guest, "has no disk to back up")
        yield tuple(disks)


class StartWatch:
    """Looks whether any node has started the guest, or begins to; and for a backup, whether its disks are restored."""

    def __init__(self, host: Host, guest: str, *, is_restore: bool = False) -> None:
        self._host = host
        self._guest = guest
        self._is_restore = is_restore
        self._runs = guest_watch.RunWatch(self._read_cluster(), guest)
        self._next = host.now() + QUERY_INTERVAL

    def _read_cluster(self) -> Element:
        live = LiveCluster(self._host).document
        if not self._is_restore and (work := unfinished.find_obstacle(live, "backup run", self._guest)):
            raise ViewInterruptedError(self._guest, with_remedy(f"cannot be backed up: {work.said}", work.remedy))
        return live.root

    def check(self, *, is_last: bool = False) -> None:
        """Raise ViewInterruptedError if there was a start or a restore, or the command has to give way."""
        if not is_last and self._host.now() < self._next:
            return
        if self._runs.has_run(self._read_cluster()):
            raise ViewInterruptedError(self._guest, "backup interrupted: the guest was started (run the backup again)")
        operation: Operation | None = running_command.operation.get()
        if not is_last and operation is not None and (waiter := operation.find_waiter()):
            raise ViewInterruptedError(self._guest, f"backup interrupted for {waiter.verb} on {waiter.node}")
        self._next = self._host.now() + QUERY_INTERVAL
