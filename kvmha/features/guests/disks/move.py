"""Move a guest's disk into a pool: make a copy, have the definition name it, and give up the old disk.

The copy's record has the work "move" until the old disk is given up, and that disk's source as its ``origin``.
"""

from __future__ import annotations

import contextlib
import functools

from kvmha.actions.admission import limits
from kvmha.actions.command_frame.frame import SAME_COMMAND
from kvmha.actions.command_frame.guest_watch import RunWatch
from kvmha.actions.guest_config.change import GuestChange, read_kept_definition
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_config.old_configurations import MOVED
from kvmha.actions.pools import replica_doubts
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests.disks import mirror
from kvmha.features.guests.disks.changed_guest import DiskOutcome, DiskResult, GuestDisks, claim_guest
from kvmha.features.guests.disks.images import GuestImage
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.unfinished_work import MOVE
from kvmha.policy.disks.pools import DELETING, MAKING, PoolDisk
from kvmha.policy.values.formats import format_bytes, format_size
from kvmha.remedy import about, advise
from kvmha.storage import left_disks
from kvmha.tools.domain import disk_elements, find_attribute
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import Disk
from kvmha.tools.libvirt.disk_changes import SWITCH_URI
from kvmha.tools.pacemaker.cib import Element, kept_stopped
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from kvmha.tools.qemu import qemu_img

DIRECT_CACHES = ("none", "directsync")
"""With any other, libvirt does not migrate a guest."""


def move_disk(
    host: Host, name: str, word: str, pool: str, options: ChangeOptions, *, bandwidth_mib_s: int = 0
) -> DiskOutcome:
    """Move a disk into a pool. Raises UserError, CommandError."""
    options = options.replace(author=options.author.replace(name=f"{options.author.name}{MOVED}"))
    with claim_guest(host, name, options, word, pool) as guest:
        target = guest.find_target(word)
        storage = guest.pools.storage(pool)
        guest.operation.check_unfinished(guest.live.document, disk=target)
        new = guest.find_unfinished(MOVE, target)
        if new is not None and new.pool != storage.pool.name:
            raise guest.refusal(
                target, f"has an unfinished move to {new.pool}", f"give {new.pool} to finish that move, or --cancel"
            )
        guest.refuse_jobs(own_copy=target if new is not None else "")
        if new is not None and (new.work_size or SWITCH_URI in guest.running_xml) and guest.operation.proceed():
            _end_switch(guest)
            new = guest.find_unfinished(MOVE, target)
        if new is None or not _is_defined(guest, new):
            disk = guest.find_disk(target)
            made = guest.find_made(disk)
            if made is not None and made.pool == storage.pool.name and new is None:
                options.report(f"{name}: {target} unchanged, it is in {made.pool}")
                return _outcome(made.replace(guest=name, target=target, origin=""), "unchanged")
            new = _plan(guest, disk, storage.pool.name, new)
        if guest.operation.proceed():
            guest.operation.remedy = (
                f"the same command continues it; to cancel the move, give --cancel instead of {pool}"
            )
            if not _is_defined(guest, new):
                before = read_kept_definition(guest.live.document, name)
                new = (_move_open if target in guest.running else _move_closed)(guest, new, bandwidth_mib_s)
                _mark_left(guest, before)
            guest.operation.remedy = SAME_COMMAND
            _finish(guest, new)
    moved = f"{name}: {target} {'would be ' if options.is_dry_run else ''}moved to {new.pool}"
    options.report(f"{moved}, {format_bytes(new.size)} ({new.name})")
    guest.report_left(new.origin)
    _report_running_settings(guest, new)
    return _outcome(new, "moved")


def cancel_move(host: Host, name: str, word: str, options: ChangeOptions) -> DiskOutcome:
    """Give up an interrupted move. Raises UserError, CommandError."""
    with claim_guest(host, name, options, word, "--cancel") as guest:
        target = guest.find_target(word)
        new = guest.find_unfinished(MOVE, target)
        if new is None:
            raise guest.refusal(target, "has no unfinished move", "see " + advise("kvmha disk list"))
        if _is_defined(guest, new):
            raise guest.refusal(
                target, f"is in {new.pool} already", f"to finish the move, give {new.pool} instead of --cancel"
            )
        if guest.operation.proceed():
            _end_switch(guest)
            guest.abandon(new)
            guest.demote_closed(new.source)
    cancelled = f"its move {'would be' if options.is_dry_run else 'is'} cancelled"
    options.report(f"{name}: {target} stays on {new.origin}: {cancelled}, and {new.name} is deleted after 7 days")
    return DiskOutcome(guest=name, target=target, result="cancelled", source=new.origin, left=new.source)


def _outcome(new: PoolDisk, result: DiskResult) -> DiskOutcome:
    return DiskOutcome(
        guest=new.guest,
        target=new.target,
        result=result,
        source=new.source,
        pool=new.pool,
        size=new.size,
        left=new.origin,
    )


def _is_defined(guest: GuestDisks, new: PoolDisk) -> bool:
    return disk_elements.find_source(guest.xml, new.target) == new.source


def _end_switch(guest: GuestDisks) -> None:
    if guest.node:
        mirror.end(guest)
        guest.read()


def _plan(guest: GuestDisks, disk: Disk, pool: str, begun: PoolDisk | None) -> PoolDisk:
    """Return the copy as its record will be. Raises UserError if the disk cannot be moved."""
    storage = guest.pools.storage(pool)
    image = GuestImage(guest, disk)
    is_open = disk.target in guest.running
    guest.refuse_foreign_use(disk)
    if limits.is_encrypted(disk):
        raise guest.refusal(disk.target, limits.ENCRYPTED, "pools do not encrypt their disks")
    guest.refuse_other_nodes(storage)
    storage.refuse_unready()
    if begun is None and (doubt := replica_doubts.find(guest.live.records).get(guest.find_drbd(name_source(disk)))):
        # The old disk is deleted with both its replicas.
        raise UserError(doubt)
    with image.refusing():
        size = image.query_size()
        domain = guest.libvirt.domain(guest.identity) if is_open else None
    if domain is not None and domain.seen.state != "running" and SWITCH_URI not in guest.running_xml:
        raise guest.refusal(disk.target, f"belongs to a guest that is {domain.seen.state}", "resume or stop it first")
    # QEMU copies only into a disk of the same size, and only DRBD cannot have any.
    wanted = storage.round_size(size) if storage.pool.kind == "drbd" or not is_open else size
    if is_open and wanted != size and disk.image.kind != "file":
        problem = f"has {format_size(size)}, and a copy in {pool} would have {format_size(wanted)}"
        raise guest.refusal(disk.target, problem, "grow it to that size, or stop the guest first")
    if begun is not None and (begun.origin != name_source(disk) or (is_open and begun.size != wanted)):
        cancel = advise(f"kvmha disk move {guest.name} {disk.target} --cancel", "cancels that move")
        raise guest.refusal(disk.target, "has changed since its move began", cancel)
    objections, needed = _inspect(guest, disk, image, size)
    if is_open and storage.pool.kind == "drbd":
        needed = wanted
        # QEMU writes zeros to all of a copy, and DRBD passes them on to a thin volume as data.
        takes = f"the copy of {disk.target} takes all {format_bytes(wanted)} in {pool} until fstrim runs in the guest"
        guest.options.report(f"{guest.name}: {takes} (stop the guest first to copy only its data)")
    if begun is None:
        new = guest.pools.plan(
            guest.name, disk.target, wanted, work=MOVE, pool=pool, origin=name_source(disk), needed=needed
        )
    else:
        new = begun
        # The move was decided when it began, and status advises this command to end it.
        while objections:
            guest.options.warn(objections.pop())
    new = new.replace(size=wanted)
    guest.check_planned(_with_copy(guest, new), new, [*objections, *guest.find_saved_state()])
    return new


def _inspect(guest: GuestDisks, disk: Disk, image: GuestImage, size: int) -> tuple[list[str], int]:
    """Return the objections to a move, and how many bytes the copy takes at most."""
    objections = []
    needed = size
    made = guest.find_made(disk)
    # A running QEMU also reads disks that qemu-img does not.
    with contextlib.suppress(CommandError):
        # No snapshot's name begins with a slash.
        if not image.closed_size and qemu_img.has_snapshots(image.query_info(), except_prefix="/"):
            objections.append(f"{guest.name}: {disk.target} has snapshots, which stay behind in {name_source(disk)}")
        needed = min(needed, image.closed_size or image.query_required() or size)
        if made is not None and made.kind == "drbd":
            needed = min(needed, max((use.used for use in guest.pools.storage(made.pool).query_use()), default=size))
    return objections, needed


def _with_copy(guest: GuestDisks, new: PoolDisk) -> str:
    return disk_elements.replace_storage(guest.xml, new.target, guest.pools.storage(new.pool).make_element(new))


def _make(guest: GuestDisks, new: PoolDisk, node: str, *, must_be_empty: bool) -> PoolDisk:
    """Make the disk for the copy, or take that of an interrupted command if it will do."""
    begun = guest.find_unfinished(MOVE, new.target)
    if begun is not None and (begun.state == DELETING or (must_be_empty and (begun.state != MAKING or begun != new))):
        # It has nothing that the disk which is moved does not have.
        guest.live.edit(guest.plan(guest.xml, released=[begun.name]).apply)
        guest.pools.delete(begun)
        guest.read()
        new = guest.pools.plan(guest.name, new.target, new.size, work=MOVE, pool=new.pool, origin=new.origin).replace(
            size=new.size
        )
    return guest.make(guest.pools.reserve(new), node)


def _plan_switch(guest: GuestDisks, new: PoolDisk) -> GuestChange:
    """Return the checked change to the definition that names the copy."""
    guest.read()
    if name_source(guest.find_disk(new.target)) != new.origin:
        raise UserError(about(guest.name, f"{new.target} was changed in its definition during the copy"))
    planned = guest.plan(_with_copy(guest, new), functools.partial(guest.pools.hand_over, disk=new, is_finished=False))
    guest.store.check(planned)
    return planned


def _move_open(guest: GuestDisks, new: PoolDisk, bandwidth_mib_s: int) -> PoolDisk:
    """Have QEMU copy a disk, and go on with the copy."""
    node = guest.node
    if guest.libvirt.query_size(guest.identity, new.target) < new.size:
        guest.libvirt.resize(guest.identity, new.target, new.size)
    new = _make(guest, new, node, must_be_empty=False)
    guest.read()
    if guest.node != node or name_source(guest.find_disk(new.target)) != new.origin or new.target not in guest.running:
        raise UserError(about(guest.name, "was stopped, migrated or changed in the meantime"))
    guest.options.report(f"{guest.name}: copying {new.target} to {new.pool} on {node}")
    try:
        mirror.copy(guest, new, bandwidth_mib_s)
        planned = _plan_switch(guest, new)
        if guest.node != node:
            raise UserError(about(guest.name, "was stopped or migrated during the copy, and stays on its old disk"))
        mirror.switch(guest, new, planned)
    except BaseException:
        if guest.node:
            mirror.end(guest, is_quiet=True)
        raise
    refusal = mirror.end(guest)
    guest.read()
    if not _is_defined(guest, new):
        reason = refusal or "the copy was cancelled, or has failed"
        raise UserError(
            about(guest.name, f"{new.target} cannot switch to its copy, and stays on its old disk: {reason}")
        )
    return new


def _move_closed(guest: GuestDisks, new: PoolDisk, bandwidth_mib_s: int) -> PoolDisk:
    """Copy a disk that QEMU does not have. The cluster may start the guest: the move then gives way."""
    watch = RunWatch(guest.live.root, guest.name)
    image = GuestImage(guest, guest.defined[new.target])
    new = _make(guest, new, image.node, must_be_empty=True)
    guest.read()
    guest.options.report(f"{guest.name}: copying {new.target} to {new.pool} on {image.node}")
    image.copy_to(
        guest.pools.storage(new.pool).image(new),
        new.size,
        bandwidth_mib_s,
        lambda: mirror.refuse_new_actions(LiveCluster(guest.host).root, guest.name, watch),
    )
    planned = _plan_switch(guest, new)

    def store(root: Element) -> None:
        mirror.refuse_new_actions(root, guest.name, watch)
        if new.target in guest.running or kept_stopped.is_kept_stopped(root, guest.name):
            raise UserError(
                about(
                    guest.name, f"{new.target} may have been in use during the copy, so the guest stays on its old disk"
                )
            )
        planned.apply(root)

    guest.live.edit(store)
    guest.read()
    return new


def _mark_left(guest: GuestDisks, before: StoredDefinition) -> None:
    """Keep an older configuration from starting the guest on its old disk."""
    marks = left_disks.compare(before, read_kept_definition(guest.live.document, guest.name))
    left_disks.keep(guest.host, marks)
    if not all(node.is_online for node in guest.store.live.status.nodes):
        for mark in marks:
            left_disks.write_beside(guest.host, mark)


def _finish(guest: GuestDisks, new: PoolDisk) -> None:
    """Give up the old disk, once QEMU has let go of it."""
    if new.origin in map(name_source, guest.running.values()):
        raise UserError(about(guest.name, f"still has {new.origin} open"))

    def done(root: Element) -> None:
        guest.pools.edit(root, new, work="", work_size=0, origin="")

    if new.origin in map(name_source, guest.defined.values()):
        guest.live.edit(done)
    else:
        guest.live.edit(guest.plan_release(guest.xml, new.origin, done).apply)
        guest.demote_closed(new.origin)


def _report_running_settings(guest: GuestDisks, new: PoolDisk) -> None:
    element = disk_elements.find_element(guest.running_xml, new.target) if guest.node else None
    if element is not None and find_attribute(element, "driver", "cache") not in DIRECT_CACHES:
        guest.options.report(
            f"{guest.name}: {new.target} still uses the host's cache, so the guest cannot migrate until its next start"
        )
