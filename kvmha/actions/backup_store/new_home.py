"""A guest of a backup on other hosts: what it sees stays, and what belongs to its old hosts is replaced or left out."""

from __future__ import annotations

import re
import uuid as uuids
from collections.abc import Callable, Collection, Mapping, Sequence
from xml.etree import ElementTree

from kvmha.actions.backup_store import stored_fields
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.firmware import paths
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.domain import boot_order, foreign_definition, moved_definition, new_machine, parse_identity
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.genid import with_genid

OF_OLD_STORAGE = (
    "lock_time",
    "backup.without",
    "options.config",
    "options.domain",
    "options.definition",
    "options.backingfile",
    "options.save_config_on_stop",
    "options.sync_config_on_stop",
)
"""Fields that say where its disks and its definition were. Nothing is lost with them."""

NEVER_KEPT = ("ticket", "options.stateless")

SAFE_FIELDS = (
    "priority",
    "prefers",
    "nodes",
    "apart_from",
    "never_with",
    "after",
    "migrate",
    "downtime_limit",
    "recovery_limit",
    "boot_time",
    "shutdown_time",
    "dirty_rate",
    "service.probe",
    "service.interval",
    "service.timeout",
    "backup.every",
    "backup.freeze",
    "options.on_paused",
    "options.on_ioerror",
    "options.on_pmsuspended",
    "options.on_crashed",
    "options.on_agent_silent",
    "options.force_stop",
    "options.shutdown_mode",
    "options.migration_mode",
    "options.migration_schedule",
    "options.migration_downtime",
    "options.backup_on_move",
    "on_shutdown",
    "options.on_shutdown",
)
"""Those that name no program, path or URI of a host; a probe that is a command is left out by its value."""

SAFE_OPTION = re.compile(r"[\w,-]+", re.ASCII)

COMMANDS = ("service.probe", "options.monitor_scripts")


class AdaptedGuest(Record):
    """A guest as its new home gets it."""

    xml: str
    fields: tuple[str, ...]
    """As ``guest add`` takes them."""
    notes: tuple[str, ...]
    """A sentence, without the guest's name, on each thing that it loses."""


def adapt_guest(
    stored: StoredGuest,
    *,
    disks: Mapping[str, ElementTree.Element | None],
    networks: Mapping[str, str],
    nodes: Sequence[str],
    is_trusted: bool,
    guests: Collection[str] = (),
    coming: Collection[str] = (),
    has_file: Callable[[str], bool] = lambda _name: False,
) -> AdaptedGuest:
    """Return a guest on these disks, by target; None leaves a disk out without a note, for checks.

    ``networks`` has a bridge for some bridges and networks; see ``moved_definition.with_networks``. ``nodes`` are those
    that can run it, none on a single machine; ``guests`` are there already, and it can be kept apart from those
    that are ``coming`` too. ``has_file`` tells whether the new hosts have a medium or a command, and is asked only if
    the backup ``is_trusted``.
    """
    xml = boot_order.with_boot_once(stored.definition, "")
    notes = [*stored.notes, *_describe_disks(stored, disks)]
    if not is_trusted:
        xml, lost = foreign_definition.keep_allowed(xml, mapped=networks)
        notes += [f"{part}: left out of the definition, as it depends on the old host" for part in lost]
    identity = parse_identity(xml.encode())
    media = {}
    for disk in parse_disks(stored.definition):
        if disk.is_drive and disk.image.label and not (is_trusted and has_file(disk.image.label)):
            media[disk.target] = disk.image.label
    notes += [
        about(target, f"its medium {label} is not in the backup, and is ejected") for target, label in media.items()
    ]
    absent = {disk.target: None for disk in parse_disks(xml) if not disk.is_drive}
    xml = new_machine.with_storage(moved_definition.without_media(xml, media), {**absent, **disks})
    xml = moved_definition.with_networks(moved_definition.with_own_disks(xml), networks)
    # It tells the guest that it was set back in time (Microsoft: Virtual Machine Generation ID).
    genid = uuids.uuid5(uuids.UUID(identity.uuid), f"genid {stored.backup.at:.0f}")
    xml = with_genid(moved_definition.without_firmware_paths(xml), str(genid))
    if path := paths.parse_paths(xml).get(paths.NVRAM):
        # A file that is named after the guest may be that of another guest here.
        xml = moved_definition.with_nvram(xml, f"{paths.NVRAM_FOLDER}/{identity.uuid}_VARS.{path.rpartition('.')[2]}")
    if lacking := paths.parse_paths(xml).keys() - stored.files.keys():
        notes.append(f"{paths.describe(lacking)}: not in the backup, so created new")
    fields, lost = _adapt_fields(stored, nodes, guests, coming, has_file if is_trusted else None)
    if identity.name != stored.backup.guest:
        fields["name"] = stored.backup.guest
    printable = map(_make_printable, (*notes, *lost))
    return AdaptedGuest(xml=xml, fields=stored_fields.format_assignments(fields), notes=tuple(dict.fromkeys(printable)))


def _describe_disks(stored: StoredGuest, disks: Collection[str]) -> list[str]:
    notes = [
        about(target, "was encrypted by libvirt; here only its storage can do that") for target in stored.encrypted
    ]
    for disk in parse_disks(stored.definition):
        if not disk.is_drive and disk.target not in disks:
            notes.append(about(disk.target, f"not in the backup, and left out (it was {disk.image.label})"))
        elif disk.is_shareable and not disk.is_drive:
            notes.append(about(disk.target, "was shared with other guests, and is this guest's own copy now"))
    return notes


def _adapt_fields(
    stored: StoredGuest,
    nodes: Sequence[str],
    guests: Collection[str],
    coming: Collection[str],
    has_file: Callable[[str], bool] | None,
) -> tuple[dict[str, str], list[str]]:
    """Return the fields that hold at the new home, and a note on each other one; ``has_file`` is None without trust."""
    given = stored_fields.parse_assignments(stored.fields)
    fields = {}
    notes = []
    if set(stored.banned) & set(nodes):
        given["nodes"] = ",".join(node for node in nodes if node not in stored.banned)
    others = {*guests, *coming}
    names = {"prefers": nodes, "nodes": nodes, "apart_from": others, "never_with": others, "after": guests}
    for place, text in given.items():
        if place in OF_OLD_STORAGE or (place in names and not nodes):
            continue
        if place in names:
            kept = [name for name in text.split(",") if name in names[place]]
            if gone := [name for name in text.split(",") if name and name not in kept]:
                outcome = (
                    "left out, unless that guest is added here first" if place == "after" else "not here, and left out"
                )
                notes.append(f"{place}: {', '.join(gone)}: {outcome}")
            fields.update({place: ",".join(kept)} if kept else {})
        elif _is_kept(place, text, has_file):
            fields[place] = text
        else:
            notes.append(f"{place}: {text}: left out, as it applies only to the guest's old cluster")
    if "nodes" in fields and fields.get("prefers", "") not in fields["nodes"].split(","):
        fields.pop("prefers", None)
    has_probe = "service.probe" in fields
    return {place: text for place, text in fields.items() if has_probe or not place.startswith("service.")}, notes


def _is_kept(place: str, text: str, has_file: Callable[[str], bool] | None) -> bool:
    if place in COMMANDS and text.startswith("/"):
        # The guest would fail, and be restarted, for a command that is not there.
        return has_file is not None and all(map(has_file, text.split()))
    if has_file is not None:
        return place not in NEVER_KEPT
    return place in SAFE_FIELDS and (not place.startswith("options.") or bool(SAFE_OPTION.fullmatch(text)))


def _make_printable(note: str) -> str:
    text = "".join(filter(str.isprintable, note))[:300]
    return note if text == note else text
