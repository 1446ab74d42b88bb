"""The disks of a guest that a restore overwrites, from a backup or from a snapshot, or that get a new login.

Invariant: nothing is written before every node has shown that it does not run the guest, and every disk could be
opened.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Iterator, Mapping, Sequence

from kvmha.actions.admission import libvirt_access, safety
from kvmha.actions.command_frame import guest_watch
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_data import stopped_disks
from kvmha.actions.guest_data.live_cluster import find_params, read_definition
from kvmha.actions.pools import held_disks
from kvmha.actions.pools.folder_storage import AFTER_A_DEATH
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import layers
from kvmha.tools import libvirt
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.pacemaker.cib import Element, kept_stopped
from kvmha.tools.pacemaker.cib.kept_stopped import Undo
from kvmha.tools.qemu import qemu_nbd, qemu_process

LIBVIRT_TIMEOUT_S = 15.0


class GuestDisk(Record):
    """A disk as the guest's definition has it now."""

    target: str
    disk: Disk
    size: int
    """Bytes."""

    @property
    def path(self) -> str:
        """Where it lies, for messages."""
        return self.disk.image.label


def find_guest_disks(
    host: Host, guest: str, targets: Mapping[str, int], *, without_layers: bool = False
) -> tuple[GuestDisk, ...]:
    """Return the disks with these targets and at least these sizes; change nothing.

    ``without_layers`` is for what was read from a raw disk's storage itself, below encryption and slices.
    Raises UserError if a disk is in use, or the guest may run.
    """
    images = _check_guest(host, guest_watch.gather_snapshot(host, guest), guest, targets, runs_here=False)
    if without_layers:
        images = {target: _strip_layers(host, disk) for target, disk in images.items()}
    return tuple(_open_disk(host, target, images[target], size) for target, size in targets.items())


def check_before_stop(host: Host, guest: str, targets: Mapping[str, int]) -> None:
    """Raise the UserError that ``find_guest_disks`` would raise ``without_layers`` once the guest has stopped."""
    snapshot = guest_watch.gather_snapshot(host, guest)
    resource = snapshot.resource(guest)
    runs_here = False
    if resource is not None and resource.is_managed:
        stopped = resource.replace(nodes=(), pending="", target_role="Stopped")
        snapshot = snapshot.replace(
            resources=tuple(stopped if each is resource else each for each in snapshot.resources)
        )
        runs_here = bool(resource.nodes or resource.pending)
    images = _check_guest(host, snapshot, guest, targets, runs_here=runs_here)
    if not runs_here:
        for target, size in targets.items():
            _open_disk(host, target, _strip_layers(host, images[target]), size)


def _strip_layers(host: Host, disk: Disk) -> Disk:
    return layers.plain_disk(host, disk.path) if disk.path and disk.image.image_format == "raw" else disk


def refuse_running(host: Host, snapshot: ClusterSnapshot, guest: str) -> None:
    """Raise UserError if a guest runs, also unknown to the cluster, or the cluster may start it."""
    document = LiveCluster(host).document
    identity = parse_identity(read_definition(host, document, guest).encode())
    _refuse_running(host, snapshot, guest, find_params(document, guest), identity, runs_here=False)


def _refuse_running(
    host: Host,
    snapshot: ClusterSnapshot,
    guest: str,
    params: Mapping[str, str],
    identity: GuestIdentity,
    *,
    runs_here: bool,
) -> None:
    reason = stop_error(snapshot, guest)
    if reason:
        raise UserError(about(guest, reason))
    if not runs_here and qemu_process.find_processes(host, identity):
        raise UserError(
            about(guest, "runs on this node, but the cluster does not know that"), "see " + advise("virsh list")
        )
    _refuse_running_elsewhere(host, snapshot, guest, params, identity)


def _check_guest(
    host: Host, snapshot: ClusterSnapshot, guest: str, targets: Mapping[str, int], *, runs_here: bool
) -> dict[str, Disk]:
    """Return the guest's disks by target. Raises UserError if it may run, or these targets cannot be restored."""
    document = LiveCluster(host).document
    params = find_params(document, guest)
    definition = read_definition(host, document, guest)
    identity = parse_identity(definition.encode())
    _refuse_running(host, snapshot, guest, params, identity, runs_here=runs_here)
    _refuse_saved_memory(host, guest, params.get("snapshot", ""), identity.name)
    images = parse_hard_disks(definition)
    for target in kept_stopped.read_stop_note(document.root, guest).split(","):
        if target in images and target not in targets:
            raise UserError(
                about(guest, f"{target} may be half written by an earlier restore (restore it too: --disk {target})")
            )
    for target in targets:
        if target not in images:
            raise no_such("disk", f"{target} in the definition of {guest}", sorted(images))
    return images


def stop_error(snapshot: ClusterSnapshot, guest: str) -> str:
    """Return why the cluster may run a guest, or start it; nothing if it keeps it stopped."""
    resource = snapshot.resource(guest)
    if resource is not None and resource.is_wanted:
        condition = stopped_resources.AFTER_DELAY if stopped_resources.is_start_delayed(snapshot) else ""
        return with_remedy("has to be stopped", advise(f"kvmha guest stop {guest}", condition=condition))
    return guest_watch.obstacle(snapshot, guest)


def _refuse_running_elsewhere(
    host: Host, snapshot: ClusterSnapshot, guest: str, params: Mapping[str, str], identity: GuestIdentity
) -> None:
    """Raise UserError unless each other node shows that it does not run the guest, started by hand or otherwise."""
    here = own_name(host, (node.name for node in snapshot.nodes))
    nodes = [node.name for node in snapshot.nodes if node.is_online and node.name != here]
    if not nodes:
        return
    libvirt.import_binding()
    calls = [functools.partial(_is_active, host, libvirt_uri(params, node), identity) for node in nodes]
    answers = host.call_in_parallel(calls, what="libvirt", timeout=LIBVIRT_TIMEOUT_S + 1.0)
    for node, answer in zip(nodes, answers):
        if isinstance(answer, BaseException):
            raise UserError(about(guest, f"cannot tell whether it runs on {node}: {answer}"))
        if answer:
            raise UserError(
                about(guest, f"runs on {node}, but the cluster does not know that"),
                "see " + advise("virsh list", node=node, place="there"),
            )


def _refuse_saved_memory(host: Host, guest: str, folder: str, name: str) -> None:
    """Raise UserError if the guest would go on from a memory that does not fit other disks."""
    if folder:
        for path in (f"{folder}/{name}.state", f"{folder}/{name}.state.new"):
            if host.exists(path):
                raise UserError(about(guest, f"its saved memory would not match a restored disk (remove {path} first)"))


def _is_active(host: Host, uri: str, identity: GuestIdentity) -> bool:
    domain = libvirt_access.connect(host, uri, timeout=LIBVIRT_TIMEOUT_S).domain(identity)
    return domain is not None and domain.is_active


def _find_writer(host: Host, path: str) -> str:
    """Return the program of this node that has a file or device open for writing; nothing if there is none.

    QEMU's locks keep guests away from each other, and not other programs, such as a second restore.
    """
    for pid in host.pids():
        for name in host.list_names(f"/proc/{pid}/fd"):
            if host.link(f"/proc/{pid}/fd/{name}") != path:
                continue
            with contextlib.suppress(OSError, ValueError, IndexError):
                flags = host.read(f"/proc/{pid}/fdinfo/{name}").partition("flags:")[2].split()[0]
                if int(flags, 8) & os.O_ACCMODE:
                    return f"{(host.cmdline(pid) or ('?',))[0].rpartition('/')[2]} (pid {pid})"
    return ""


def _open_disk(host: Host, target: str, disk: Disk, size: int) -> GuestDisk:
    """Return a disk that can be written here, and is large enough; nobody else has it open. Raises UserError."""
    found = held_disks.query_closed_size(host, disk)
    if not found:
        with held_disks.hold_disks(host, [disk]):
            disk, found = _try_to_open(host, target, disk)
    elif error := layers.find_zeroing_error(host, disk.path):
        raise UserError(about(target, f"cannot write {disk.path}: " + error))
    if found < size:
        raise UserError(about(target, f"{disk.image.label} is too small: {found} bytes (the backup has {size})"))
    return GuestDisk(target=target, disk=disk, size=found)


def _try_to_open(host: Host, target: str, disk: Disk) -> tuple[Disk, int]:
    """Return a disk with the paths of its volumes, and its bytes. Raises UserError."""
    path = disk.image.label
    try:
        disk = layers.locate(host, disk)
        path = disk.image.label
        writer = _find_writer(host, os.path.realpath(disk.path)) if disk.path else ""
        if writer:
            raise UserError(about(target, f"{path} is in use on this node by {writer}"))
        with layers.reach(host, disk, write=True) as access:
            if disk.path and not access.launcher and host.kind(path) == "block device":
                # Refused for what is mounted or part of another device, and by DRBD where it is not primary.
                host.try_open(path, write=True, is_exclusive=True)
            elif disk.path and not access.launcher:
                host.try_open(disk.path, write=True)
            # Only for reading: QEMU rewrites the bitmaps of a qcow2 image that it opens for writing.
            with qemu_nbd.serve_image(host, access) as (_uri, found):
                pass
    except layers.LayerError as error:
        raise UserError(about(target, f"cannot write {path}: {error} (--as FOLDER restores it to a file)")) from None
    except OSError as error:
        remedy = (
            "run the command on the node where DRBD is primary; see " + advise("kvmha drbd status")
            if path.startswith("/dev/drbd")
            else ""
        )
        raise UserError(about(target, f"cannot write {path} on this node: {error.strerror}"), remedy) from None
    except CommandError as error:
        raise UserError(about(target, f"cannot write {path} on this node: {error}")) from None
    return disk, found


def refuse_locked(host: Host, disks: Sequence[GuestDisk]) -> None:
    """Open each disk for writing, which QEMU refuses while one of any node has it open. Raises UserError."""
    closed = held_disks.query_closed(host, (disk.disk.path for disk in disks))
    for disk in (disk for disk in disks if disk.disk.path not in closed):
        try:
            with layers.reach(host, disk.disk, write=True) as access, qemu_nbd.open_image(host, access):
                pass
        except (CommandError, OSError) as error:
            problem = about(disk.target, f"cannot write {disk.path} on this node: {error}")
            raise UserError(problem, AFTER_A_DEATH if qemu_nbd.LOCKED in str(error) else "") from None


def write_disks(
    host: Host,
    operation: Operation,
    guest: str,
    disks: Sequence[GuestDisk],
    write: Callable[[GuestDisk, Callable[[], None]], None],
    snapshot: str = "",
    *,
    keep: Callable[[Undo], Undo | None],
) -> None:
    """Call ``write`` for each disk, with a function that raises if the guest is started.

    Before that, ``keep`` turns the way back that there is so far into the one that holds during the writes.
    Until they are whole the cluster does not start the guest, whoever enables it, and also if this process dies.
    ``write`` raises UserError only before it writes to its disk. Raises UserError, CommandError.
    """
    refuse_locked(host, disks)
    had_changed = operation.has_changed
    watch = stopped_disks.StartWatch(host, guest, is_restore=True)
    before = LiveCluster(host).root
    note = kept_stopped.read_stop_note(before, guest)
    undo = kept_stopped.find_way_back(before, guest)
    targets = ",".join(disk.target for disk in disks)
    try:
        keep_stopped(host, guest, targets, snapshot, undo)
    except CommandError as error:
        raise UserError(about(guest, f"cannot tell the cluster to keep it stopped: {error} (try again)")) from None
    operation.note_change()
    with contextlib.ExitStack() as held:
        try:
            if any(disk.target not in note.split(",") for disk in disks):
                _confirm_note(host, guest)
            if undo is not None and (kept := keep(undo)) != undo:
                undo = kept
                keep_stopped(host, guest, targets, snapshot, undo)
                # A node that has missed this would take the disks for whole.
                _confirm_note(host, guest)
            held.enter_context(held_disks.hold_disks(host, (disk.disk for disk in disks)))
            write(disks[0], watch.check)
        except UserError:
            if undo is not None and undo.snapshot:
                raise
            held.close()
            earlier = kept_stopped.read_undo(before, guest)
            keep_stopped(host, guest, note, kept_stopped.read_snapshot(before, guest), earlier)
            if not had_changed:
                operation.note_reverted()
            raise
        for disk in disks[1:]:
            write(disk, watch.check)
    watch.check(is_last=True)
    operation.remedy = "its disks are restored; if the cluster still keeps it stopped, run the same command again"
    keep_stopped(host, guest, "")
    safety.confirm_majority(host)


@contextlib.contextmanager
def hold_for_login(host: Host, operation: Operation, guest: str, disks: Sequence[GuestDisk]) -> Iterator[None]:
    """Keep the cluster from starting a guest while some of its files are written. Raises as ``write_disks``.

    Its file systems stay whole after an interruption, so kvmha guest start ends what is left of this.
    """
    refuse_locked(host, disks)
    operation.note_change()
    keep_stopped(host, guest, kept_stopped.LOGIN)
    try:
        _confirm_note(host, guest)
        with held_disks.hold_disks(host, (disk.disk for disk in disks)):
            yield
    except UserError:
        keep_stopped(host, guest, "")
        operation.note_reverted()
        raise
    keep_stopped(host, guest, "")


def _confirm_note(host: Host, guest: str) -> None:
    """Raise UserError unless the note has reached each node that may start the guest.

    A split shows only some seconds after the links have failed. A change waits for that, and is then made in one part.
    """
    try:
        reason = guest_watch.obstacle(guest_watch.gather_snapshot(host, guest), guest)
    except CommandError as error:
        reason = str(error)
    if reason:
        raise UserError(about(guest, reason))


def keep_stopped(host: Host, guest: str, note: str, snapshot: str = "", undo: Undo | None = None) -> None:
    """Have the cluster keep a guest stopped, with the disks that are not whole as the note; without one, no longer."""

    def edit(root: Element) -> None:
        kept_stopped.refuse_at_other_site(root, guest)
        kept_stopped.cancel_stop(root, [guest])
        if note:
            kept_stopped.stop_resources(root, [guest], note=note, snapshot=snapshot, undo=undo)

    LiveCluster(host).edit(edit)
