"""A backup onto the disks of the guest itself, which the cluster keeps stopped.

Invariant: nothing is written before every node has shown that it does not run the guest, and every disk could be
opened.
"""

from __future__ import annotations

import contextlib
import functools
import os

from kvmha.backup import cluster_records, guest_files, repository, restore, restore_checks, stopped_disks
from kvmha.backup.catalog import Catalog, protect_backup
from kvmha.backup.run import find_params, read_definition
from kvmha.backup.stored_pieces import read_files
from kvmha.cluster import merge
from kvmha.cluster.adopt_evidence import libvirt_uri
from kvmha.errors import UserError, no_such
from kvmha.firmware.paths import parse_paths
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy.backup_records import BackupRecord
from kvmha.record import Record
from kvmha.storage import layers
from kvmha.tools import cib, libvirt, qemu_nbd, qemu_process
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import Disk, parse_hard_disks

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from typing import Any as Element

    from kvmha.backup.progress import Say
    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.guest import GuestIdentity
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic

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


def find_disks(host: Host, backup: Backup, targets: Sequence[str]) -> tuple[GuestDisk, ...]:
    """Return the disks that these disks of a backup go to. Raises UserError if one is in use, or the guest may run."""
    return find_guest_disks(host, backup.guest, {target: backup.disks[target] for target in targets})


def find_objections(host: Host, restic: Restic, backup: Backup, targets: Sequence[str]) -> list[str]:
    """Return how the guest, or these disks of it, are not those of a backup. Raises UserError, CommandError."""
    try:
        definition = read_definition(host, cib.parse_tree(cib.query(host)), backup.guest)
    except UserError as error:
        remedy = "--as FOLDER writes its disks and its definition to files, for kvmha guest add"
        raise UserError(f"{error}; {remedy}") from None
    return restore_checks.find_objections(host, restic, backup, targets, definition)


def record_restore(host: Host, restic: Restic, guest: str) -> None:
    """Have a cluster that has restored a guest go on from its backups, whoever made them. Raises CommandError."""
    known = cluster_records.read(host)
    foreign = repository.find_foreign(host, Catalog(host, restic, guest), known, guest) if known else None
    if foreign is not None:
        # It may be read-only.
        with contextlib.suppress(CommandError):
            protect_backup(restic, foreign)
        record = BackupRecord(at=foreign.at, id=foreign.id, is_frozen=foreign.is_frozen)
        cluster_records.record_backup(host, guest, record)


def find_guest_disks(
    host: Host, guest: str, targets: Mapping[str, int], *, without_layers: bool = False
) -> tuple[GuestDisk, ...]:
    """Return the disks with these targets and at least these sizes, as ``find_disks`` does.

    ``without_layers`` is for what was read from the storage itself, below encryption and slices.
    """
    root = cib.parse_tree(cib.query(host))
    params, definition = find_params(root, guest), read_definition(host, root, guest)
    snapshot = stopped_disks.gather_snapshot(host, guest)
    reason = stop_error(snapshot, guest)
    if reason:
        raise UserError(f"{guest}: {reason}; nothing was changed")
    identity = parse_identity(definition.encode())
    _refuse_running(host, snapshot, guest, params, identity)
    _refuse_saved_memory(host, guest, params.get("snapshot", ""), identity.name)
    images = parse_hard_disks(definition)
    if without_layers:
        images = {target: layers.plain_disk(host, disk.path) for target, disk in images.items()}
    for target in merge.read_stop_note(root, guest).split(","):
        if target in images and target not in targets:
            raise UserError(
                f"{guest}: {target} may be half written by a restore before (restore it too: --disk {target}); "
                "nothing was changed"
            )
    for target in targets:
        if target not in images:
            raise no_such("disk", f"{target} in the definition of {guest}", sorted(images))
    return tuple(_open_disk(host, target, images[target], size) for target, size in targets.items())


def stop_error(snapshot: ClusterSnapshot, guest: str) -> str:
    """Return why the cluster may run a guest, or start it; nothing if it keeps it stopped."""
    resource = snapshot.resource(guest)
    if resource is not None and resource.is_wanted:
        return f"has to be stopped (pcs resource disable {guest})"
    return stopped_disks.obstacle(snapshot, guest)


def _refuse_running(
    host: Host, snapshot: ClusterSnapshot, guest: str, params: Mapping[str, str], identity: GuestIdentity
) -> None:
    """Raise UserError unless each node shows that it does not run the guest, started by hand or otherwise."""
    if qemu_process.find_processes(host, identity):
        raise UserError(
            f"{guest}: runs on this node, and the cluster does not know it (virsh list); nothing was changed"
        )
    here = own_name(host, (node.name for node in snapshot.nodes))
    nodes = [node.name for node in snapshot.nodes if node.is_online and node.name != here]
    if not nodes:
        return
    libvirt.import_binding()
    calls = [functools.partial(_is_active, host, libvirt_uri(params, node), identity) for node in nodes]
    answers = host.call_in_parallel(calls, what="libvirt", timeout=LIBVIRT_TIMEOUT_S + 1.0)
    for node, answer in zip(nodes, answers):
        if isinstance(answer, BaseException):
            raise UserError(f"{guest}: cannot tell whether it runs on {node}: {answer}; nothing was changed")
        if answer:
            raise UserError(
                f"{guest}: runs on {node}, and the cluster does not know it (virsh list); nothing was changed"
            )


def _refuse_saved_memory(host: Host, guest: str, folder: str, name: str) -> None:
    """Raise UserError if the guest would go on from a memory that does not fit other disks."""
    for path in (f"{folder}/{name}.state", f"{folder}/{name}.state.new") if folder else ():
        if host.exists(path):
            raise UserError(
                f"{guest}: its memory was saved when it stopped, and does not fit a restored disk (remove {path} "
                "first); nothing was changed"
            )


def _is_active(host: Host, uri: str, identity: GuestIdentity) -> bool:
    deadline = host.now() + LIBVIRT_TIMEOUT_S
    domain = libvirt.Libvirt(host, uri, lambda: max(deadline - host.now(), 0.0)).domain(identity)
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
    path = disk.image.label
    try:
        disk = layers.locate(host, disk)
        path = disk.image.label
        writer = _find_writer(host, os.path.realpath(disk.path)) if disk.path else ""
        if writer:
            raise UserError(f"{target}: {path} is in use on this node by {writer}; nothing was changed")
        with layers.reach(host, disk, write=True) as access:
            if disk.path and not access.launcher and host.kind(path) == "block device":
                # Refused for what is mounted or part of another device, and by DRBD where it is not primary.
                host.try_open(path, write=True, is_exclusive=True)
            with qemu_nbd.open_image(host, access) as image:
                found = image.size
    except layers.LayerError as error:
        raise UserError(f"{target}: cannot write {path}: {error} (--as FOLDER restores it to a file)") from None
    except OSError as error:
        remedy = (
            " (run it on the node where DRBD is primary: kvmha drbd status)" if path.startswith("/dev/drbd") else ""
        )
        raise UserError(f"{target}: cannot write {path} on this node: {error.strerror}{remedy}") from None
    except CommandError as error:
        raise UserError(f"{target}: cannot write {path} on this node: {error}") from None
    if found < size:
        raise UserError(f"{target}: {path} is too small: {found} bytes (the backup has {size})")
    return GuestDisk(target=target, disk=disk, size=found)


def overwrite_disks(host: Host, restic: Restic, backup: Backup, disks: Sequence[GuestDisk], say: Say) -> list[str]:
    """Write a backup onto a guest's disks; return what to know of its firmware. Raises what ``write_disks`` raises.

    With all disks of the backup go its UEFI variables and its TPM, which may hold the keys of those disks.
    """
    notes = []

    def write(disk: GuestDisk, watch: Callable[[], None]) -> None:
        restore.restore_disk(host, restic, backup, disk.target, disk.disk, watch=watch, say=say)
        if disk == disks[-1] and len(disks) == len(backup.disks):
            notes.extend(_restore_firmware(host, restic, backup))

    write_disks(host, backup.guest, disks, write)
    return notes


def _restore_firmware(host: Host, restic: Restic, backup: Backup) -> list[str]:
    root = cib.parse_tree(cib.query(host))
    params, definition = find_params(root, backup.guest), read_definition(host, root, backup.guest)
    if not parse_paths(definition):
        return []
    try:
        return guest_files.restore_firmware(host, backup.guest, params, definition, read_files(restic, backup))
    except OSError as error:
        raise CommandError((f"{error.filename}:",), f"cannot be written: {error.strerror}") from None


def write_disks(
    host: Host, guest: str, disks: Sequence[GuestDisk], write: Callable[[GuestDisk, Callable[[], None]], None]
) -> None:
    """Call ``write`` for each disk, with a function that raises if the guest is started.

    Until they are whole the cluster does not start the guest, whoever enables it, and also if this process dies.
    Raises UserError before anything is written; whatever else it raises may leave the disks half written.
    """
    try:
        watch = stopped_disks.StartWatch(host, guest, is_restore=True)
        note = merge.read_stop_note(cib.parse_tree(cib.query(host)), guest)
        keep_stopped(host, guest, ",".join(disk.target for disk in disks))
    except CommandError as error:
        # The change may have been made although its command failed: the next restore lifts that stop.
        raise UserError(
            f"{guest}: cannot have the cluster keep it stopped: {error}; nothing was written (try again)"
        ) from None
    for disk in disks:
        try:
            write(disk, watch.check)
        except UserError:
            if disk == disks[0]:
                # Nothing was written.
                keep_stopped(host, guest, note)
            raise
    watch.check(is_last=True)
    keep_stopped(host, guest, "")


def keep_stopped(host: Host, guest: str, note: str) -> None:
    """Have the cluster keep a guest stopped, with the disks that are not whole as the note; without one, no longer."""

    def edit(root: Element) -> None:
        merge.cancel_stop(root, [guest])
        if note:
            merge.stop_resources(root, [guest], note=note)

    cib.apply_edit(host, edit)
