"""Give a stopped guest another name: libvirt renames no domain that runs, and Pacemaker would restart the resource.

All that the cluster has of the guest changes in one transaction. That also notes that its backups and snapshots are
still to follow, so that the same command continues after an interruption.
"""

from __future__ import annotations

import functools
import re
import shlex
from collections.abc import Callable, Iterator
from typing import Protocol

from kvmha.actions.admission import definition, node_objections, safety
from kvmha.actions.command_frame import unfinished
from kvmha.actions.guest_config import renamed_definition
from kvmha.actions.guest_config.change import find_guest, make_revision, read_definitions
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore, claim_guests
from kvmha.cluster.description import stored_description
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.errors import UserError
from kvmha.firmware.paths import NVRAM, find_local_paths, parse_paths
from kvmha.firmware.state import GuestFirmware
from kvmha.host import Host
from kvmha.policy.cluster.unfinished_work import RENAME
from kvmha.policy.guests import firmware_copies
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.store.attributes import RUNNING_BACKUP
from kvmha.store.blocks import ANSWERED, BACKUPS, FIRMWARE, PROOFS, RENAMES, UNDO_SNAPSHOTS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import (
    Document,
    Element,
    editor,
    holds,
    move_constraint,
    node_status,
    own_properties,
    pool_disks,
    resource_name,
    target_role,
)
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions

LONGEST_NAME = 200
"""libvirt and the agent make names of files of it."""


class GuestArchive(Protocol):
    """What is kept of guests outside the cluster, under their names."""

    def find_objections(self, old: str, new: str) -> list[str]:
        """Return what speaks against the new name. Raises UserError if the archive could not follow."""

    def follow(self, old: str, new: str, at: float) -> None:
        """Give what was made until a moment to the new name; it may be called again. Raises UserError, CommandError."""


class Renaming(Record):
    """A guest that was renamed; in a dry run, one that would be."""

    guest: str
    previous: str
    notes: tuple[str, ...] = ()
    """What keeps the old name."""


def rename_guest(host: Host, old: str, new: str, options: ChangeOptions, archive: GuestArchive) -> Renaming:
    """Rename a guest. Raises UserError, CommandError."""
    with claim_guests(host, options, old, new, order=old) as (operation, store):
        live = store.live.document
        begun = [work for work in operation.find_begun(live, RENAME) if (work.order, work.guest) == (old, new)]
        is_continued = bool(begun)
        at = (begun[0].since if begun else None) or host.wall_clock()
        edit = functools.partial(_edit, store=store, old=old, new=new, at=at)
        after = live if is_continued else _check(store, old, new, edit, archive)
        renaming = Renaming(
            guest=new, previous=old, notes=() if is_continued else tuple(_list_notes(store, after, old, new))
        )
        if not operation.proceed(by_transaction=not is_continued):
            return renaming
        if not is_continued:
            if _is_domain_renamed(live, after, old, new):
                _copy_firmware(store, old, read_definitions(after.root)[new].xml)
            store.live.edit(edit)
        operation.remedy = "renamed, but not yet all its backups and snapshots: " + advise(
            f"kvmha guest rename {old} {new}", "continues"
        )
        archive.follow(old, new, at)
        store.live.edit(lambda root: own_properties.put(root, RENAMES, new, ""))
        if is_continued and live.records.resource(old) is not None:
            operation.remedy = "choose another name"
            raise UserError(
                about(
                    old,
                    f"not renamed: the name {new} is taken; this command has only finished the interrupted "
                    f"renaming of an earlier {old} to {new}",
                )
            )
    return renaming


def _is_domain_renamed(live: Document, after: Document, old: str, new: str) -> bool:
    return find_guest(after.records, new).params.get("domain") != find_guest(live.records, old).params.get("domain")


def _check(store: GuestStore, old: str, new: str, edit: Callable[[Element], None], archive: GuestArchive) -> Document:
    """Return the configuration after the renaming. Raises UserError."""
    host = store.host
    live = store.live
    options = store.options
    params = find_guest(live.records, old).params
    seen = store.live.status.resource(old)
    if new != definition.resource_name(new) or len(new) > LONGEST_NAME:
        raise UserError(f'not a name: "{new}" (expected a letter or _, then letters, digits, dots, _ and -)')
    if seen is not None and (seen.nodes or seen.pending):
        remedy = "run " + advise(f"kvmha guest stop {old}") + " first"
        raise UserError(about(old, f"runs on {', '.join(seen.nodes)}"), remedy)
    after = live.document.edited(edit)
    safety.refuse_too_large(host, live.records, after.text)
    is_domain_renamed = _is_domain_renamed(live.document, after, old, new)
    if is_domain_renamed and params.get("snapshot") and host.exists(f"{params['snapshot']}/{old}.state"):
        remedy = f"to discard it, remove {params['snapshot']}/{old}.state"
        raise UserError(about(old, "has saved memory, which cannot be resumed under another name"), remedy)
    objections = [*archive.find_objections(old, new), *_find_patterns(live.document, old, new)]
    if is_domain_renamed:
        objections += node_objections.find_objections(
            host,
            new,
            definition.parse(read_definitions(after.root)[new].xml, new),
            params,
            here=store.live.here,
            nodes=store.live.list_online(),
            unreachable=set(),
            warn=options.warn,
        )
    store.refuse([*objections, *safety.find_disturbed(host, new, live.text, after.text)])
    return after


def _find_patterns(live: Document, old: str, new: str) -> Iterator[str]:
    for location in (location for location in live.records.locations if location.pattern):
        try:
            pattern = re.compile(location.pattern.removeprefix("!"))
        except re.error:
            continue
        if bool(pattern.search(old)) != bool(pattern.search(new)):
            yield f"{location.id}: its pattern {location.pattern} matches only one of {old} and {new}"


def _list_notes(store: GuestStore, after: Document, old: str, new: str) -> Iterator[str]:
    params = find_guest(after.records, new).params
    if params.get("domain") != new:
        yield "its domain in libvirt keeps its name"
    described = [guest for guest in store.described.guests if guest.name == old] if store.described else []
    for guest in described:
        yield "rename it in your cluster.yaml too"
        if guest.definition and params.get("domain") == new:
            yield f"write its definition again: kvmha guest show {new} --xml > {shlex.quote(guest.definition)}"


def _copy_firmware(store: GuestStore, old: str, new_xml: str) -> None:
    """Make the copies of UEFI variables that get another path, if the guest last ran before agents made any."""
    host = store.host
    live = store.live
    xml = read_definitions(live.root)[old].xml
    uuid = definition.parse(xml, old).uuid
    record = FIRMWARE.find(own_properties.read(live.records, FIRMWARE), firmware_copies.FirmwareRecord, old)
    if parse_paths(xml).get(NVRAM) == parse_paths(new_xml).get(NVRAM) or (record is not None and record.uuid == uuid):
        return
    peer_uri = functools.partial(libvirt_uri, find_guest(live.records, old).params)
    firmware = GuestFirmware(host, old, uuid, find_local_paths(host, xml), peer_uri=peer_uri)
    state, _is_old = firmware.read_current()
    if state:
        firmware.replace(state)


def _refuse_busy(root: Element, old: str, new: str) -> None:
    """Raise UserError if the guest may start, or something is under way that knows it by its name."""
    live = cib.read_records(root)
    unfinished.refuse(cib.load(cib.format_tree(root)), "guest rename", old)
    is_backed_up = any(RUNNING_BACKUP.place + old in own for own in node_status.transient_attributes(root).values())
    if editor.find_element(root, new) is not None:
        raise UserError(about(old, f"the name {new} is taken in the cluster"), "choose another one")
    if not target_role.is_stopped(live, find_guest(live, old)):
        raise UserError(about(old, "is not stopped on purpose"), "run " + advise(f"kvmha guest stop {old}") + " first")
    if is_backed_up:
        raise UserError(about(old, "is being backed up"), "wait for the end of that")
    if holds.find_copy_source(root, old):
        raise UserError(about(old, "has a constraint of kvmha migrate"), "start it, and migrate it again")


def _edit(root: Element, *, store: GuestStore, old: str, new: str, at: float) -> None:
    """Rename a guest in a configuration. Raises UserError."""
    _refuse_busy(root, old, new)
    live = cib.read_records(root)
    params = find_guest(live, old).params
    stored = read_definitions(root)
    move_constraint.remove(root, old)
    resource_name.rename(root, old, new)
    if params.get("definition") and params.get("domain") == old and old in stored:
        if new in stored or any(other.params.get("domain") == new for other in live.primitives()):
            raise UserError(about(old, f"the cluster has a domain {new} already (choose another name)"))
        kept = stored.pop(old)
        xml = renamed_definition.rename(store.host, kept.xml, new)
        stored[new] = make_revision(xml, kept.passwords, kept, store.options.author)
        cib_definitions.write(root, stored)
        editor.set_value(root, editor.require_element(root, new), "instance_attributes", "domain", new)
    for row in (FIRMWARE, ANSWERED, BACKUPS, PROOFS, UNDO_SNAPSHOTS):
        own_properties.rename(root, row, old, new)
    for disk in pool_disks.read(live).values():
        if disk.guest == old:
            pool_disks.write(root, disk.replace(guest=new))
    reason = stored_description.rename_guest(root, old, new)
    if reason:
        raise UserError(about(old, f"cannot be renamed in {stored_description.SOURCE}: {reason}"))
    own_properties.put(root, RENAMES, new, f"{old} {at:.3f}")
