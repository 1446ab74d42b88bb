"""Copy a running guest's disk by QEMU, and switch the guest to the copy. ``storage.disk_switch`` has the rules."""

from __future__ import annotations

import contextlib
import functools

from kvmha.actions.command_frame.guest_watch import RunWatch
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_config.change import GuestChange
from kvmha.errors import UserError
from kvmha.features.guests.disks.changed_guest import GuestDisks
from kvmha.host import CommandError
from kvmha.policy.disks.pools import PoolDisk
from kvmha.remedy import about
from kvmha.storage import disk_switch
from kvmha.tools.domain import disk_elements
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from kvmha.tools.pacemaker.cib import Element, pool_disks

POLL_S = 0.5
CIB_TIMEOUT_S = 60.0

BITMAP_PREFIX = "kvmha-"
"""Of the bitmaps that backups keep in an image."""


def refuse_new_actions(root: Element, name: str, watch: RunWatch) -> None:
    """Raise UserError, within a transaction, if the guest may have run anywhere else than it did."""
    if watch.has_run(root):
        raise UserError(about(name, "was started, stopped or migrated during the copy, and stays on its old disk"))


def copy(guest: GuestDisks, disk: PoolDisk, bandwidth_mib_s: int) -> None:
    """Return when QEMU has copied all, and writes to both disks. Raises CommandError, UserError."""
    host = guest.host
    libvirt = guest.libvirt
    identity = guest.identity
    target = disk.target
    if disk_elements.find_mirror(guest.running_xml, target) is None:
        _remove_bitmaps(guest, target)
        destination = disk_elements.format_element(guest.pools.storage(disk.pool).make_element(disk))
        guest.open_in_qemu(disk, lambda: libvirt.start_copy(identity, target, destination))
    progress = Progress(host, guest.options.report, f"{guest.name}: copying {target}")
    is_set_up = False
    while True:
        mirror = disk_elements.find_mirror(libvirt.query_running(identity), target)
        if mirror is None or mirror.source != disk.source:
            causes = f"it was cancelled (by a migration, for example), or {disk.pool} is full or has failed"
            raise UserError(
                about(guest.name, f"the copy of {target} has failed: {causes}. The guest stays on its old disk")
            )
        if not is_set_up:
            _keep_holes(guest, target, mirror.index)
            libvirt.set_copy_speed(identity, target, bandwidth_mib_s)
            is_set_up = True
        if mirror.is_ready:
            return
        if progress.is_due:
            progress.update(*libvirt.query_progress(identity, target))
        host.sleep(POLL_S)


def _remove_bitmaps(guest: GuestDisks, target: str) -> None:
    """Remove the backups' bitmaps from a qcow2 image: libvirt would take them along, which a raw disk refuses."""
    image = guest.running[target].image
    if image.image_format == "qcow2":
        for name in guest.libvirt.find_node(guest.identity, image.index)[1]:
            if name.startswith(BITMAP_PREFIX):
                guest.libvirt.remove_checkpoint(guest.identity, name, (target,))


def _keep_holes(guest: GuestDisks, target: str, index: str) -> None:
    try:
        guest.libvirt.keep_holes(guest.identity, index)
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        guest.options.warn(f"{guest.name}: empty parts of {target} may use space in the copy: {error}")


def switch(guest: GuestDisks, disk: PoolDisk, planned: GuestChange) -> None:
    """Pause the guest, and store the definition that names its copy. ``end`` has to follow in any case."""
    libvirt = guest.libvirt
    identity = guest.identity
    watch = RunWatch(guest.live.root, guest.name)

    def allow(root: Element) -> None:
        refuse_new_actions(root, guest.name, watch)
        guest.pools.edit(root, disk, work_size=disk.size)

    def store(root: Element) -> None:
        refuse_new_actions(root, guest.name, watch)
        if not pool_disks.read(root).get(disk.name, disk.replace(work_size=0)).work_size:
            raise UserError(
                about(
                    guest.name,
                    "the switch to the copy took too long, so the agent has resumed the guest on its old disk",
                )
            )
        planned.apply(root)

    guest.live.edit(allow)
    libvirt.pause_for_switch(identity)
    mirror = disk_elements.find_mirror(libvirt.query_running(identity), disk.target)
    done, total = libvirt.query_progress(identity, disk.target)
    if mirror is None or mirror.source != disk.source or not mirror.is_ready or done != total:
        raise UserError(
            about(guest.name, f"the copy of {disk.target} is no longer complete, and the guest stays on its old disk")
        )
    guest.live.edit(store)


def end(guest: GuestDisks, *, is_quiet: bool = False) -> str:
    """Have the guest run on the disks of its definition, and return what libvirt has said against a pivot.

    ``is_quiet`` after another error, which is the one to tell: a guest that stays paused is resumed by its agent.
    """
    end_moves = functools.partial(disk_switch.end_moves, guest.host, guest.libvirt, guest.identity, guest.name)
    with contextlib.suppress(*((CommandError, UserError) if is_quiet else ())):
        return end_moves(node=guest.node, timeout=CIB_TIMEOUT_S)
    return ""
