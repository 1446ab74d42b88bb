"""Give a guest a new disk of a pool, or one that it has had.

The definition has the disk before QEMU does, so a failover never lacks a disk that the guest has written to.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence

from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.pools import held_disks
from kvmha.errors import UserError
from kvmha.features.guests.disks.changed_guest import LARGEST, DiskOutcome, GuestDisks, claim_guest
from kvmha.host import Host
from kvmha.policy.cluster.unfinished_work import ADD, REMOVE
from kvmha.policy.disks.pools import DELETING, READY, PoolDisk
from kvmha.policy.values.formats import format_bytes
from kvmha.policy.values.units import MIB, parse_size
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools.domain import disk_elements
from kvmha.tools.domain.disk_elements import FIXED_BUSES, PREFIXES, name_source


class Wish(Record):
    """The arguments of the command."""

    what: str
    """A size, or the name of a disk."""
    pool: str = ""
    bus: str = ""


def add_disk(host: Host, name: str, words: Sequence[str], options: ChangeOptions) -> DiskOutcome:
    """Add a disk. Raises UserError, CommandError."""
    wish = _parse_wish(name, words)
    with claim_guest(host, name, options, *words) as guest:
        guest.refuse_jobs()
        disk, bus, objections = _plan(guest, wish)
        is_defined = disk_elements.find_source(guest.xml, disk.target) == disk.source
        if not is_defined:
            guest.refuse_other_nodes(guest.pools.storage(disk.pool))
            guest.check_planned(_with_disk(guest, disk, bus), disk, [*objections, *guest.find_saved_state()])
        node = guest.choose_node()
        obstacle = ""
        if guest.node and bus in FIXED_BUSES and disk.target not in guest.running:
            obstacle = f"{bus} disks cannot be plugged into a running guest"
        if guest.operation.proceed():
            disk = disk if is_defined else _define(guest, disk, bus, node)
            obstacle = obstacle or _attach(guest, disk)
        added = f"{name}: {disk.target} {'would be ' if options.is_dry_run else ''}added"
        options.report(f"{added}, {format_bytes(disk.size)} in {disk.pool} ({disk.name})")
        if obstacle:
            guest.report_waiting("has the disk", obstacle)
        guest.end_work(disk)
    return DiskOutcome(
        guest=name,
        target=disk.target,
        result="waiting" if obstacle else "added",
        source=disk.source,
        pool=disk.pool,
        size=disk.size,
    )


def _parse_wish(name: str, words: Sequence[str]) -> Wish:
    fields: dict[str, str] = {}
    for field, _, value in (word.partition("=") for word in words if "=" in word):
        if field not in ("pool", "bus") or field in fields or not value:
            raise UserError(
                about(name, f"not valid: {field}={value} (expected pool=NAME and bus=BUS, each once at most)")
            )
        fields[field] = value
    if fields.get("bus", "virtio") not in PREFIXES:
        raise UserError(about(name, f"bus: not valid: {fields['bus']} (expected {', '.join(PREFIXES)})"))
    return Wish(what=" ".join(word for word in words if "=" not in word), **fields)


def _plan(guest: GuestDisks, wish: Wish) -> tuple[PoolDisk, str, list[str]]:
    """Return the disk as its record will be, its bus, and the objections to it."""
    disk = guest.pools.disks.get(wish.what)
    size = 0
    if disk is None:
        size = _parse_size(guest.name, wish.what)
        storage = guest.pools.storage(wish.pool)
        storage.refuse_unready()
        same = (storage.pool.name, storage.round_size(size))
        begun = guest.pools.find_unfinished(guest.name, ADD)
        disk = next((each for each in begun if (each.pool, each.size) == same), None)
    else:
        _refuse_taken(guest, disk, wish)
    for xml, disks in ((guest.xml, guest.defined), (guest.running_xml, guest.running)):
        for target, own in disks.items():
            if disk is not None and name_source(own) == disk.source:
                bus = disk_elements.find_bus(xml, target)
                if wish.bus not in ("", bus):
                    raise guest.refusal(
                        target, f"has an unfinished disk add with bus={bus}", "finish that command, or remove the disk"
                    )
                return disk.replace(target=target, work=ADD), bus, []
    usual = disk_elements.find_bus(guest.xml, disk_elements.find_boot_disk(guest.xml))
    bus = wish.bus or (usual if usual in PREFIXES else "virtio")
    unfinished = (each for each in guest.pools.disks.values() if each.guest == guest.name and each.work)
    taken = {*guest.defined, *guest.running, *(each.target for each in unfinished if each != disk)}
    is_free = disk is not None and disk.target.startswith(PREFIXES[bus]) and disk.target not in taken
    target = disk.target if disk is not None and is_free else disk_elements.choose_target(bus, taken)
    if not target:
        raise guest.refusal("its", f"{bus} bus is full", "give bus=virtio, if the guest has a driver for it")
    if disk is None:
        return guest.pools.plan(guest.name, target, size, work=ADD, pool=wish.pool), bus, []
    objections = [f"{guest.name}: {disk.name} was a disk of {disk.guest}"] if disk.guest != guest.name else []
    return disk.replace(guest=guest.name, target=target, work=ADD), bus, objections


def _parse_size(name: str, text: str) -> int:
    try:
        size = parse_size(text)
    except ValueError:
        size = 0
    if not MIB <= size <= LARGEST:
        expected = "a size from 1M to 1024T, such as 100G, or the name of an unused disk in kvmha disk list"
        raise UserError(about(name, f'not valid: "{text}" (expected {expected})'))
    return size


def _refuse_taken(guest: GuestDisks, disk: PoolDisk, wish: Wish) -> None:
    """Refuse a disk of a pool that cannot be given to the guest as it is."""
    is_own_work = disk.guest == guest.name and disk.work in (ADD, REMOVE)
    guest.refuse_other_users(disk.source)
    if wish.pool not in ("", disk.pool):
        raise guest.refusal(disk.name, f"is in {disk.pool}", "leave pool out")
    if disk.state == DELETING or not (is_own_work or (disk.state == READY and not disk.work)):
        raise guest.refusal(disk.name, "is unfinished, or being deleted", "see " + advise("kvmha disk list"))
    for target, own in guest.defined.items():
        if name_source(own) == disk.source and not is_own_work:
            raise guest.refusal(disk.name, f"is attached already, as {target}", "give a size to add a new disk")
    guest.pools.storage(disk.pool).refuse_unready()
    held_disks.refuse_unavailable(guest.host, [guest.find_drbd(disk.source)], guest.choose_node())


def _with_disk(guest: GuestDisks, disk: PoolDisk, bus: str) -> str:
    element = guest.pools.storage(disk.pool).make_element(disk)
    return disk_elements.add_disk(guest.xml, element, target=disk.target, bus=bus, serial=disk.id)


def _define(guest: GuestDisks, disk: PoolDisk, bus: str, node: str) -> PoolDisk:
    """Make the disk on a node, and write it into the definition."""
    reserved = guest.pools.update(guest.pools.reserve(disk), guest=disk.guest, target=disk.target, work=ADD)
    disk = guest.make(reserved, node)
    guest.read()
    if disk.target in guest.defined:
        raise UserError(about(guest.name, f"another command has added a disk {disk.target} in the meantime"))
    hand_over = functools.partial(guest.pools.hand_over, disk=disk, is_finished=False)
    guest.store.apply(guest.plan(_with_disk(guest, disk, bus), hand_over))
    guest.read()
    return disk


def _attach(guest: GuestDisks, disk: PoolDisk) -> str:
    """Plug a disk of the definition into the guest if that runs; return why it has to wait for the next start."""
    element = disk_elements.find_element(guest.xml, disk.target)
    if guest.node and element is not None and disk.target not in guest.running:
        return guest.plug(element, functools.partial(guest.open_in_qemu, disk))
    return ""
