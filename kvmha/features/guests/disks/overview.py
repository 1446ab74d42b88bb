"""The disks of all guests, and those of pools that no guest has or that a command has left unfinished."""

from __future__ import annotations

import contextlib
import functools

from kvmha.actions.admission import libvirt_access
from kvmha.actions.command_frame.unfinished import format_continuation
from kvmha.actions.guest_config import change
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.guests import overview
from kvmha.features.guests.overview import GuestOverview
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.unfinished_work import REMOVE
from kvmha.policy.disks.pools import DELETING, KEPT_S, READY, PoolDisk
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.tools import libvirt
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.pacemaker.cib import Document, pool_disks
from kvmha.tools.qemu import qemu_img

TIMEOUT_S = 10.0
"""For the sizes of all disks; a node or a server may be away."""

IN_USE = "in use"
WAITING = "waiting"
UNFINISHED = "unfinished"
UNUSED = "unused"


class DiskOverview(Record):
    """One disk."""

    guest: str
    """Who has it; of an unused one, for whom it was made."""
    target: str
    source: str
    size: int | None
    """Bytes; None if it is not known."""
    pool: str = ""
    name: str = ""
    """Both are empty for a disk that kvmha has not made."""
    state: str = IN_USE
    """in use; waiting for the guest's next start; unfinished; unused; or deleting."""
    work: str = ""
    kept_until: float | None = None
    command: str = ""
    """What continues an unfinished command, or brings an unused disk back."""


def list_disks(host: Host, name: str = "") -> list[DiskOverview]:
    """Return the disks of one guest, which may have been removed, or of all. Raises UserError."""
    live = LiveCluster(host).require()
    guests = overview.list_guests(live, only=name)
    made = pool_disks.read(live.records)
    names = sorted({*(guest.name for guest in guests), *(disk.guest for disk in made.values())})
    if name and name not in names:
        raise no_such("guest", name, names)
    definitions = {guest.name: _read_definition(host, live.document, guest) for guest in guests}
    shown = [guest for guest in guests if name in ("", guest.name) and definitions[guest.name]]
    libvirt.import_binding()
    calls = [functools.partial(_query_sizes, host, live.document, guest, definitions[guest.name]) for guest in shown]
    by_source = {disk.source: disk for disk in made.values()}
    rows = []
    for guest, sizes in zip(shown, host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S)):
        for target, disk in parse_hard_disks(definitions[guest.name]).items():
            size = None if isinstance(sizes, BaseException) else sizes.get(target)
            is_waiting = bool(guest.node) and not isinstance(sizes, BaseException) and target not in sizes
            row = DiskOverview(
                guest=guest.name,
                target=target,
                source=name_source(disk),
                size=size,
                state=WAITING if is_waiting else IN_USE,
            )
            rows.append(_with_record(row, by_source[row.source]) if row.source in by_source else row)
    named = {name_source(disk) for xml in definitions.values() if xml for disk in parse_hard_disks(xml).values()}
    for record in made.values():
        if record.source not in named and name in ("", record.guest):
            row = DiskOverview(guest=record.guest, target="", source=record.source, size=None, state=UNUSED)
            rows.append(_with_record(row, record))
    return sorted(rows, key=lambda row: (row.guest, not row.target, len(row.target), row.target, row.name))


def _with_record(row: DiskOverview, disk: PoolDisk) -> DiskOverview:
    row = row.replace(pool=disk.pool, name=disk.name, size=row.size or disk.size)
    if disk.unused_since and not row.target:
        row = row.replace(kept_until=disk.unused_since + KEPT_S)
    if disk.state == DELETING:
        return row.replace(state=DELETING, command=advise("kvmha pool prune"))
    # A disk whose removal was undone is whole.
    if disk.work and not (disk.work == REMOVE and row.target):
        return row.replace(state=UNFINISHED, work=disk.work, command=format_continuation(disk))
    if not row.target and disk.state == READY:
        return row.replace(command=advise(f"kvmha disk add {disk.guest} {disk.name}"))
    return row


def _read_definition(host: Host, live: Document, guest: GuestOverview) -> str:
    """Return a guest's definition; nothing if this node cannot read it."""
    try:
        xml = overview.read_definition(host, live, guest)
        parse_identity(xml.encode())
    except (UserError, OSError, ValueError):
        return ""
    return xml


def _query_sizes(host: Host, live: Document, guest: GuestOverview, xml: str) -> dict[str, int | None]:
    """Return the sizes of a guest's disks by target: of a running guest those that QEMU has. Raises CommandError."""
    if not guest.node:
        return {target: _query_file_size(host, disk) for target, disk in parse_hard_disks(xml).items()}
    uri = libvirt_access.node_uri(host, change.find_guest(live.records, guest.name).params, guest.node)
    identity = GuestIdentity(name=parse_identity(xml.encode()).name)
    return {disk.target: disk.size for disk in GuestBackup(host, uri, lambda: TIMEOUT_S).running_disks(identity)}


def _query_file_size(host: Host, disk: Disk) -> int | None:
    with contextlib.suppress(CommandError):
        if disk.path and disk.image.image_format:
            info = host.run(*qemu_img.info_argv(disk.path, disk.image.image_format), timeout=TIMEOUT_S / 2).out
            return qemu_img.parse_size(info) or None
    return None
