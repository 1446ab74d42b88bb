"""The end of a running guest's switch to the copy of a disk: for the command that moves it, and for the agent.

QEMU passes the guest's writes on to a copy, but not its flushes (bdrv_mirror_top_flush), so a copy may lack what the
guest takes for safe. Therefore the guest is paused, which flushes both disks. Then the definition names the copy, and
then QEMU pivots. The definition may be changed only while the copy's record has a ``work_size``.

Invariant: the guest is resumed only on the disk that its definition names, and will go on naming.
"""

from __future__ import annotations

from kvmha.host import CommandError, Host
from kvmha.policy.disks.pools import MADE, PoolDisk
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.domain import disk_elements
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from kvmha.tools.libvirt.disk_changes import SWITCH_URI, DiskChanges
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import Element, guest_definitions, pool_disks
from kvmha.tools.pacemaker.guest_definitions import AGENT

MOVE = "move"
"""The ``work`` of a copy's record."""

# For a pivot that somebody else has begun.
PIVOT_WAIT_S = 10.0
POLL_S = 0.2


def end_moves(host: Host, libvirt: DiskChanges, guest: GuestIdentity, name: str, *, node: str, timeout: float) -> str:
    """Pivot to each copy that the definition names, cancel all others, and resume the guest ``name``.

    Return what libvirt has said against a pivot, or nothing. ``timeout`` is for one change of the configuration.
    Raises CommandError, UserError, DefinitionsError; a paused guest stays so then.
    """
    copies: dict[PoolDisk, bool] = {}

    def forbid_switch(root: Element) -> None:
        stored = guest_definitions.read(root).get(guest.name)
        copies.clear()
        for disk in pool_disks.read(root).values():
            if (disk.guest, disk.work) == (name, MOVE):
                copies[disk] = stored is not None and disk_elements.find_source(stored.xml, disk.target) == disk.source
                if disk.work_size and not copies[disk]:
                    pool_disks.write(root, disk.replace(work_size=0))

    cib.apply_edit(host, forbid_switch, timeout=timeout)
    refusal = ""
    for disk in (disk for disk, is_named in copies.items() if is_named):
        refusal = _pivot(host, libvirt, guest, disk) or refusal
        running = libvirt.query_running(guest)
        if disk_elements.find_source(running, disk.target) == disk.origin:
            _name_origin(host, guest, disk, running, node=node, timeout=timeout)
    if SWITCH_URI in libvirt.query_running(guest):
        _wait_for_majority(host, name, timeout)
    libvirt.resume_after_switch(guest)
    running = libvirt.query_running(guest)
    for disk in copies:
        mirror = disk_elements.find_mirror(running, disk.target)
        if mirror is not None and mirror.source == disk.source:
            libvirt.cancel_copy(guest, disk.target)
    return refusal


def _wait_for_majority(host: Host, name: str, timeout: float) -> None:
    """Wait until the definition here is the one that lasts. Raises CommandError.

    A change during a split is made in one part only, and the other part would start the guest from the other disk.
    """
    for _ in host.poll(timeout, POLL_S):
        status = crm_mon.query(host, timeout=timeout)
        if status is not None and status.has_majority:
            return
    raise CommandError((f"{name}:",), "stays paused until this node has quorum and all lost nodes are fenced")


def _pivot(host: Host, libvirt: DiskChanges, guest: GuestIdentity, disk: PoolDisk) -> str:
    """End the copy, by a pivot if that is possible; return why it is not. Raises CommandError if the copy goes on."""

    def is_copied() -> bool:
        mirror = disk_elements.find_mirror(libvirt.query_running(guest), disk.target)
        return mirror is not None and mirror.source == disk.source

    if not is_copied():
        return ""
    try:
        libvirt.pivot(guest, disk.target)
        refusal = ""
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        refusal = str(error)
    if all(is_copied() for _ in host.poll(PIVOT_WAIT_S, POLL_S)):
        libvirt.cancel_copy(guest, disk.target)
        if is_copied():
            raise CommandError(("libvirt",), f"does not end the copy of {disk.target}")
    return refusal


def _name_origin(host: Host, guest: GuestIdentity, disk: PoolDisk, running: str, *, node: str, timeout: float) -> None:
    """Have the definition name the disk that was copied again, as the guest still has that."""

    def edit(root: Element) -> None:
        definitions = guest_definitions.read(root)
        origin = disk_elements.find_element(running, disk.target)
        stored = definitions.get(guest.name)
        if stored is None or origin is None or disk_elements.find_source(stored.xml, disk.target) != disk.source:
            return
        reverted = stored.replace(
            xml=disk_elements.replace_storage(stored.xml, disk.target, origin),
            revision=stored.revision + 1,
            changed_at=host.wall_clock(),
            changed_by=f"{AGENT} {MOVE}",
            changed_on=node,
        )
        guest_definitions.write(root, {**definitions, guest.name: reverted})
        pool_disks.write(root, disk.replace(state=MADE, work_size=0))

    cib.apply_edit(host, edit, timeout=timeout)
