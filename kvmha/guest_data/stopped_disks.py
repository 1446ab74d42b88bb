"""The disks of a guest that is stopped, as they are: a view for as long as no node starts the guest.

The cluster is asked before, meanwhile and at the end. Nothing keeps it from starting the guest: the backup gives way.
"""

from __future__ import annotations

import contextlib

from kvmha.guest_data import live_cluster
from kvmha.guest_data.disk_identity import identify_stopped
from kvmha.guest_data.guest_files import read_stopped_guest_files
from kvmha.guest_data.guest_view import DiskView, GuestView, ViewError, ViewInterruptedError
from kvmha.host import CommandError
from kvmha.storage import layers
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker import cib, promotion_constraints
from kvmha.tools.pacemaker.cib import kept_stopped, node_status
from kvmha.tools.qemu import qemu_nbd

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot

QUERY_INTERVAL = 5.0
"""Seconds between two looks at the cluster."""

STARTS = ("start", "migrate_from")


def gather_snapshot(host: Host, guest: str) -> ClusterSnapshot:
    """Return the running cluster; a lost node that may run the guest is unclean, also with fencing off.

    That is the rule by which the guest's start is refused: with fencing on, the scheduler itself marks such a node.
    Raises UserError, CommandError.
    """
    snapshot = live_cluster.gather_snapshot(host)
    if snapshot.is_fencing_on or all(node.is_online for node in snapshot.nodes):
        return snapshot
    text = cib.query(host)
    absent = promotion_constraints.parse_absent_nodes(text, guest)
    # Guests that are nodes run no guests.
    absent += tuple(resource.meta.get("remote-node", "") for resource in cib.parse(text).primitives())
    nodes = (
        node if node.is_online or node.name in absent else node.replace(is_unclean=True) for node in snapshot.nodes
    )
    return snapshot.replace(nodes=tuple(nodes))


def obstacle(snapshot: ClusterSnapshot, guest: str) -> str:
    """Return why another node may write to a guest's disks; nothing if none can."""
    resource = snapshot.resource(guest)
    if snapshot.is_quorate is not True:
        return "no quorum"
    lost = sorted(node.name for node in snapshot.nodes if node.is_unclean)
    if lost:
        remedy = f"once {lost[0]} is switched off: pcs stonith confirm {lost[0]}"
        return f"it is not known what runs on {', '.join(lost)} ({remedy})"
    joining = sorted(node.name for node in snapshot.nodes if node.is_pending)
    if joining:
        return f"it is not known what runs on {', '.join(joining)}"
    if resource is None or resource.nodes:
        return f"it runs on {', '.join(resource.nodes)}" if resource is not None else "the cluster has no such resource"
    return f"{resource.pending.lower()} is under way" if resource.pending else ""


@contextlib.contextmanager
def open_stopped_view(
    host: Host, guest: str, definition: str, *, without: tuple[str, ...] = (), params: Mapping[str, str] | None = None,
    base: str | None = None,
) -> Iterator[tuple[GuestView, Callable[..., None]]]:  # fmt: skip
    """Give a view of a stopped guest, as ``open_running_view`` does of a running one.

    ``params`` are those of its resource, which say how the other nodes are reached; ``base`` is the id of its last
    backup. Raises ViewInterruptedError if the guest runs; CommandError.
    """
    watch = StartWatch(host, guest)
    identity, at = parse_identity(definition.encode()), host.wall_clock()
    _refuse_writers(host, guest)
    with serve_disks(host, guest, definition, without) as disks:
        try:
            files = read_stopped_guest_files(host, guest, params or {}, definition)
        except OSError as error:
            raise ViewError(guest, f"cannot read {error.filename}: {error.strerror}") from None
        # Nobody has noted whether it was shut down or switched off.
        yield GuestView(guest=guest, uuid=identity.uuid, disks=disks, files=files, base=base, at=at), watch.check


def check_stopped_view(host: Host, guest: str, definition: str, *, without: tuple[str, ...] = ()) -> None:
    """Raise what ``open_stopped_view`` raises of the cluster and the disks; change nothing."""
    _refuse_writers(host, guest)
    with serve_disks(host, guest, definition, without):
        StartWatch(host, guest)


def _refuse_writers(host: Host, guest: str) -> None:
    reason = obstacle(gather_snapshot(host, guest), guest)
    if reason:
        raise ViewInterruptedError(guest, f"cannot be backed up here: {reason}")


@contextlib.contextmanager
def serve_disks(host: Host, guest: str, definition: str, without: tuple[str, ...]) -> Iterator[tuple[DiskView, ...]]:
    """Serve the disks of a definition for reading; the caller makes sure that nobody writes to them."""
    with contextlib.ExitStack() as stack:
        disks = []
        for target, disk in parse_hard_disks(definition).items():
            if target in without:
                continue
            try:
                word = identify_stopped(host, layers.locate(host, disk))
                access = stack.enter_context(layers.reach(host, disk, write=False))
                uri, size = stack.enter_context(qemu_nbd.serve_image(host, access))
            except CommandError as error:
                raise ViewError(guest, f"cannot read {target} ({disk.image.label}) on this node: {error}") from None
            disks.append(DiskView(target=target, size=size, source=uri, identity=word, changed=() if word else None))
        if not disks:
            raise ViewError(guest, "has no disk to back up")
        yield tuple(disks)


class StartWatch:
    """Looks whether any node has started the guest, or begins to; and for a backup, whether its disks are restored."""

    def __init__(self, host: Host, guest: str, *, is_restore: bool = False) -> None:
        self._host, self._guest, self._is_restore = host, guest, is_restore
        self._before, self._next = self._starts(), host.now() + QUERY_INTERVAL

    def _starts(self) -> set[tuple[str, int, int]]:
        root = cib.query_document(self._host).root
        is_kept = kept_stopped.is_kept_stopped(root, self._guest)
        if is_kept and not self._is_restore and not kept_stopped.is_at_other_site(root, self._guest):
            reason = "a restore of its disks is under way, or has failed (restore them first: kvmha backup restore)"
            raise ViewInterruptedError(self._guest, f"cannot be backed up: {reason}")
        return {
            (result.node, result.call, result.rc) for result in node_status.operation_results(root)
            if result.resource == self._guest and result.operation in STARTS
        }  # fmt: skip

    def check(self, *, is_last: bool = False) -> None:
        """Raise ViewInterruptedError if there was a start, or a restore."""
        if not is_last and self._host.now() < self._next:
            return
        if not self._starts() <= self._before:
            raise ViewInterruptedError(self._guest, "backup interrupted: the guest starts (it can be made again)")
        self._next = self._host.now() + QUERY_INTERVAL
