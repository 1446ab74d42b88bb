"""Find the unfinished work on guests. ``policy.cluster.unfinished_work`` has its record, and what it refuses.

Each command writes its mark in the transaction that the mark guards, each in a form of its own.
Here all of them become one record. A mark that cannot be read is left to the commands that need it, which refuse.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterable, Iterator

from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.cluster.claims import READ, Claim
from kvmha.policy.cluster.unfinished_work import (
    ADD,
    AWAY,
    GROW,
    LOGIN,
    MOVE,
    NEW,
    REMOVAL,
    REMOVE,
    RENAME,
    RESTORE,
    SWITCH,
    UnfinishedWork,
    describe,
    is_refused,
)
from kvmha.policy.disks.pool_users import is_named
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.sites.site import RETURNING, TAKING
from kvmha.policy.sites.site_switch import Absence
from kvmha.policy.values.formats import format_size
from kvmha.remedy import advise
from kvmha.store.blocks import ABSENCES, RENAMES
from kvmha.store.files import GUEST_FILES
from kvmha.tools.pacemaker import absences
from kvmha.tools.pacemaker.cib import (
    Document,
    guest_definitions,
    kept_stopped,
    own_properties,
    pool_disks,
    site_records,
)
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError

# Where a node notes a guest that it makes outside the pools: the cluster has nothing of that one yet.
NOTE_SUFFIX = ".first-boot"

MAKERS = {"create": "guest create", "clone": "guest clone", "import": "guest import", "restore": "backup restore"}
"""By the work that the record of a disk names, the verb that makes a guest on it."""


def find(live: Document, guests: Collection[str] | None = None) -> list[UnfinishedWork]:
    """Return what the cluster knows of these guests, or of all; also the work of commands that still run."""
    found: list[UnfinishedWork] = []
    for read in (_read_stops, _read_renames, _read_disks, _read_replicas):
        with contextlib.suppress(UserError, ValueError, DefinitionsError):
            found += read(live)
    return [work for work in found if guests is None or work.guest in guests]


def find_obstacle(live: Document, verb: str, *guests: str, disk: str = "", order: str = "") -> UnfinishedWork | None:
    """Return the work that refuses a command; the name of a guest that is not there yet is free."""
    known = [guest for guest in guests if live.records.resource(guest) is not None]
    found = (work for work in find(live, known) if is_refused(verb, work, disk=disk, order=order))
    return next((work for work in found if verb != "guest rename" or not _may_be_misnamed(live, work)), None)


def _may_be_misnamed(live: Document, work: UnfinishedWork) -> bool:
    """Tell whether the standby may have taken a guest under another name, which it needs again for its way back.

    A way back that was interrupted after the end of the turn has left no name in the record.
    """
    is_at_home = work.kind == AWAY and work.order != RETURNING
    absence = read_absences(live).get(work.guest) if is_at_home else None
    return absence is not None and (not absence.is_away or absence.guest not in ("", work.guest))


def read_absences(live: Document) -> dict[str, Absence]:
    """Return the records of the guests' switches, by the names that the guests have here now."""
    records = absences.parse_all(own_properties.read(live.records, ABSENCES))
    found = {}
    with contextlib.suppress(DefinitionsError):
        for guest, stored in (guest_definitions.read(live.root) if records else {}).items():
            for uuid in records.keys() & re.findall("<uuid>(.*?)</uuid>", stored.xml.lower()):
                found[guest] = records[uuid]
    return found


def format_way_back(live: Document, guest: str) -> str:
    """Return how a guest that is away comes back; the standby knows it by the name under which it has taken it."""
    return _format_way_back(guest, read_absences(live).get(guest))


def _format_way_back(guest: str, absence: Absence | None) -> str:
    return advise(
        f"kvmha site back {absence.guest if absence and absence.guest else guest}",
        "returns it",
        place="at the standby site",
    )


def refuse(live: Document, verb: str, *guests: str, disk: str = "", order: str = "") -> None:
    """Raise UserError for such work. The frame does; so does a transaction, as a split cluster has claims apart."""
    if work := find_obstacle(live, verb, *guests, disk=disk, order=order):
        raise UserError(describe(work))


def list_left(found: Iterable[UnfinishedWork], held: Iterable[Claim]) -> tuple[UnfinishedWork, ...]:
    """Return the work that waits for a person: no command has its guest."""
    busy = {guest for claim in held if claim.kind != READ for guest in claim.guests}
    return tuple(sorted((w for w in found if w.kind != AWAY and w.guest not in busy), key=lambda work: work.guest))


def _read_stops(live: Document) -> Iterator[UnfinishedWork]:
    notes = kept_stopped.read_stop_notes(live.root)
    # The resources of a disk are stopped in the same way before they are removed.
    notes = {name: note for name, note in notes.items() if _is_guest(live, name)}
    switched = read_absences(live) if notes else {}
    for guest, note in notes.items():
        if note.startswith(kept_stopped.SITE):
            yield UnfinishedWork(
                guest=guest,
                kind=AWAY,
                verb="site switch",
                said="is kept stopped, as it has left for another site",
                remedy=_format_way_back(guest, switched.get(guest)),
                order=note.removeprefix(kept_stopped.SITE),
            )
        elif note == kept_stopped.REMOVAL:
            yield UnfinishedWork(
                guest=guest,
                kind=REMOVAL,
                verb="guest remove",
                said="has an unfinished removal",
                remedy=advise(f"kvmha guest remove {guest}", "continues it")
                + "; "
                + advise(f"kvmha guest start {guest}", "gives it up"),
            )
        elif note == kept_stopped.LOGIN:
            yield UnfinishedWork(
                guest=guest,
                kind=LOGIN,
                verb="guest set",
                said="may not have got its new login or address",
                remedy="the same kvmha guest set continues; " + advise(f"kvmha guest start {guest}", "gives it up"),
            )
        else:
            yield UnfinishedWork(
                guest=guest,
                kind=RESTORE,
                verb="backup restore",
                said=f"{note} may be half written by a restore",
                remedy="restore them first: " + _advise_restore(live, guest),
                disks=tuple(note.split(",")),
            )


def _is_guest(live: Document, name: str) -> bool:
    resource = live.records.resource(name)
    return resource is not None and live.records.effective(resource).agent in GUEST_AGENTS


def _advise_restore(live: Document, guest: str) -> str:
    if snapshot := kept_stopped.read_snapshot(live.root, guest):
        return advise(f"kvmha snapshot restore {guest} {snapshot}")
    # Older releases do not note their snapshot.
    return advise(f"kvmha backup restore {guest}") + ", or " + advise(f"kvmha snapshot restore {guest}")


def _read_renames(live: Document) -> Iterator[UnfinishedWork]:
    for guest, note in RENAMES.list_texts(own_properties.read(live.records, RENAMES)).items():
        (old, _, at) = note.partition(" ")
        # That guest may have been removed since, and its old name given to another.
        if live.records.resource(guest) is not None:
            yield UnfinishedWork(
                guest=guest,
                kind=RENAME,
                verb="guest rename",
                said="is still being renamed",
                remedy=advise(f"kvmha guest rename {old} {guest}", "continues"),
                order=old,
                since=float(at),
            )


def _read_disks(live: Document) -> Iterator[UnfinishedWork]:
    begun = [disk for disk in pool_disks.read(live.records).values() if disk.work in (ADD, GROW, MOVE, REMOVE, *MAKERS)]
    stored = guest_definitions.read(live.root) if begun else {}
    for disk in begun:
        resource = live.records.resource(disk.guest)
        own = stored.get(resource.params.get("domain", "")) if resource is not None else None
        is_defined = own is not None and is_named(disk, own.xml)
        if disk.work in MAKERS:
            # Otherwise another guest has got the name since, and the disk is left to kvmha pool prune.
            if resource is None or is_defined:
                yield _describe_disk(disk)
        # A disk whose removal was undone is whole.
        elif resource is not None and not (disk.work == REMOVE and is_defined):
            yield _describe_disk(disk)


def _describe_disk(disk: PoolDisk) -> UnfinishedWork:
    """Return the work that the record of a disk names."""
    order = {ADD: disk.name, GROW: format_size(disk.work_size), MOVE: disk.pool}.get(disk.work, "")
    ends = {
        ADD: "; " + advise(f"kvmha disk remove {disk.guest} {disk.target}", "gives it up"),
        MOVE: f"; --cancel instead of {disk.pool} cancels the move",
    }
    kind, verb = (NEW, MAKERS[disk.work]) if disk.work in MAKERS else (disk.work, f"disk {disk.work}")
    return UnfinishedWork(
        guest=disk.guest,
        kind=kind,
        verb=verb,
        said=f"{disk.target} has an unfinished {disk.work}",
        disks=(disk.target,),
        order=order or disk.order,
        remedy=format_continuation(disk, "continues it") + ends.get(disk.work, ""),
        # Only these make their disk; the others find it there.
        since=disk.made_at or None if disk.work in (MOVE, *MAKERS) else None,
    )


def format_continuation(disk: PoolDisk, reason: str = "") -> str:
    """Return the command that continues the work on a disk."""
    words = {
        ADD: disk.name,
        GROW: f"{disk.target} {format_size(disk.work_size)}",
        MOVE: f"{disk.target} {disk.pool}",
        REMOVE: disk.target,
    }
    if disk.work not in words:
        return f"the same kvmha {MAKERS.get(disk.work, disk.work)} {reason}".rstrip()
    return advise(f"kvmha disk {disk.work} {disk.guest} {words[disk.work]}", reason)


def _read_replicas(live: Document) -> Iterator[UnfinishedWork]:
    verbs = {TAKING: "site switch", RETURNING: "site back"}
    for guest, replica in site_records.read(live.records).replicas.items():
        if verb := verbs.get(replica.state):
            order = "--lost" if replica.state == TAKING and replica.is_after_loss else ""
            yield UnfinishedWork(
                guest=guest,
                kind=SWITCH,
                verb=verb,
                said=f"has an unfinished {verb}",
                order=order,
                remedy=advise(f"kvmha {verb} {guest} {order}", "continues it"),
            )


def write_note(host: Host, guest: str, fields: Iterable[str]) -> str:
    """Note on this node that a claimed guest is being made; return the command that makes it again."""
    command = advise(("kvmha", "guest", "create", guest, "--overwrite", *fields))
    GUEST_FILES.entry(guest + NOTE_SUFFIX).write_text(host, command)
    return command


def remove_note(host: Host, guest: str) -> None:
    """Forget a guest that was being made."""
    GUEST_FILES.entry(guest + NOTE_SUFFIX).remove(host)


def read_notes(host: Host) -> Iterator[UnfinishedWork]:
    """Yield the guests that this node has begun to make. Only root reads their fields."""
    for file in (file for file in host.list_names(GUEST_FILES.path) if file.endswith(NOTE_SUFFIX)):
        guest = file.removesuffix(NOTE_SUFFIX)
        command = "the same kvmha guest create with --overwrite"
        with contextlib.suppress(OSError):
            command = advise(host.read(f"{GUEST_FILES.path}/{file}"))
        yield UnfinishedWork(
            guest=guest, kind=NEW, verb="guest create", said="never finished its first boot", remedy=command
        )
