"""Grow a guest's disk: first its storage, then QEMU's view of it."""

from __future__ import annotations

from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.errors import UserError
from kvmha.features.guests.disks.changed_guest import LARGEST, DiskOutcome, GuestDisks, claim_guest
from kvmha.features.guests.disks.images import INFO_TIMEOUT_S, GuestImage
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.policy.cluster.unfinished_work import GROW
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.values.formats import format_bytes, format_size
from kvmha.policy.values.units import parse_size
from kvmha.remedy import about
from kvmha.storage import layers
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import Disk
from kvmha.tools.qemu.qemu_block_commands import parse_broken_bitmap


def grow_disk(host: Host, name: str, word: str, size_text: str, options: ChangeOptions) -> DiskOutcome:
    """Grow a disk to a size, or by one with a plus. Raises UserError, CommandError."""
    try:
        amount = parse_size(size_text.removeprefix("+"))
        is_added = size_text.startswith("+")
    except ValueError:
        raise UserError(about(name, f'not valid: "{size_text}" (expected a size such as 60G, or +10G)')) from None
    with claim_guest(host, name, options, word, size_text) as guest:
        target = guest.find_target(word)
        guest.operation.check_unfinished(guest.live.document, disk=target)
        disk = guest.find_disk(target)
        guest.refuse_jobs()
        guest.refuse_foreign_use(disk)
        made = guest.find_made(disk)
        image = GuestImage(guest, disk)
        begun = made.work_size if made is not None and made.work == GROW else 0
        with image.refusing():
            # Only a Primary opens DRBD, and a stopped guest may have none.
            now = made.size if made and made.kind == "drbd" and target not in guest.running else image.query_size()
        before = made.size if made is not None and begun else now
        size = before + amount if is_added else amount
        if made is not None:
            guest.pools.storage(made.pool).refuse_unready()
            size = guest.pools.storage(made.pool).round_size(size) if size > before else size
        if begun and size == begun:
            # Something else may have grown it further since, and the interrupted work must be able to end.
            size = max(size, now)
        _refuse_size(guest, target, size, max(now, begun))
        is_grown = size > now or bool(begun)
        if is_grown and made is None:
            _refuse_foreign_storage(guest, disk, image, size)
        elif made is not None and size > max(now, begun):
            guest.pools.refuse_no_room(made.pool)
            guest.pools.report_oversize(made, size)
        if is_grown and made is not None:
            guest.pools.storage(made.pool).refuse_out_of_step(made)
        if not is_grown:
            options.report(f"{name}: {target} unchanged, it has {format_bytes(size)}")
        elif guest.operation.proceed():
            _grow_without_broken_bitmaps(guest, disk, made, size)
            options.report(f"{name}: {target} grown to {format_bytes(size)}")
            options.report(f"{name}: now grow its partitions and file systems in the guest")
        else:
            options.report(f"{name}: {target} would be grown to {format_bytes(size)}")
        if is_grown and made is not None:
            guest.end_work(made, size=size, work_size=0)
    return DiskOutcome(
        guest=name,
        target=target,
        result="grown" if is_grown else "unchanged",
        size=size,
        source=name_source(disk),
        pool=made.pool if made else "",
    )


def _refuse_size(guest: GuestDisks, target: str, size: int, now: int) -> None:
    if size < now:
        remedy = f"expected more than {format_size(now)}, or an increase such as +10G"
        raise guest.refusal(target, f"has {format_bytes(now)}, and cannot shrink", remedy)
    if size > LARGEST:
        raise guest.refusal(target, f"would have {format_size(size)}", f"expected {format_size(LARGEST)} at most")


def _refuse_foreign_storage(guest: GuestDisks, disk: Disk, image: GuestImage, size: int) -> None:
    """Refuse a disk that kvmha has not made, unless QEMU grows it by itself, or it is a device that has grown."""
    if disk.image.image_format not in ("raw", "qcow2"):
        raise guest.refusal(disk.target, f"has the format {disk.image.image_format}", "expected raw or qcow2")
    with image.refusing():
        path = layers.locate(guest.host, disk).path
        if not path and disk.image.protocol != "rbd":
            raise guest.refusal(
                disk.target,
                f"is {disk.image.label}, which kvmha cannot grow",
                "grow it on its server, then run virsh blockresize",
            )
        script = 'test ! -b "$0" || blockdev --getsize64 "$0"'
        if image.closed_size:
            device = str(image.closed_size)
        else:
            with guest.hold(image.node, *(() if disk.target in guest.running else (path,))):
                device = guest.pools.access.run(
                    image.node, "sh", "-c", script, path, timeout=INFO_TIMEOUT_S
                ).out.strip()
    if device and not (disk.image.is_plain and int(device) == size):
        problem = f"is the device {path} of {format_size(int(device))}, which kvmha has not made"
        remedy = (
            "grow the device on all nodes, then give its new size" if disk.image.is_plain else "move it into a pool"
        )
        raise guest.refusal(disk.target, problem, remedy)


def _grow_without_broken_bitmaps(guest: GuestDisks, disk: Disk, made: PoolDisk | None, size: int) -> None:
    """Grow a disk, and remove each bitmap for which QEMU refuses that: a failover leaves that of a backup broken."""
    while True:
        try:
            return _grow(guest, disk, made, size)
        except CommandError as error:
            bitmap = parse_broken_bitmap(error.done.err if isinstance(error, CommandFailed) else str(error))
            if not bitmap:
                raise
            GuestImage(guest, disk).remove_bitmap(bitmap)


def _grow(guest: GuestDisks, disk: Disk, made: PoolDisk | None, size: int) -> None:
    target = disk.target
    was_open = disk.target in guest.running
    if made is not None:
        guest.pools.update(made, work=GROW, work_size=size, guest=guest.name, target=target)
        guest.pools.storage(made.pool).grow(made, size, is_open=was_open)
        # That may have taken long.
        guest.read()
        if guest.find_disk(target).image != disk.image or (was_open and target not in guest.running):
            raise UserError(about(guest.name, f"was stopped or changed while {target} was being grown"))
    if target in guest.running:
        if guest.libvirt.query_size(guest.identity, target) > size:
            raise UserError(about(guest.name, f"{target} was grown further in the meantime"))
        guest.libvirt.resize(guest.identity, target, size)
    elif made is None:
        GuestImage(guest, disk).grow(size)
