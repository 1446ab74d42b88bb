"""A guest as one backup has it, apart from the data of its disks.

A backup may have been written by whoever has taken over its cluster: only regular files of known names and of a limited
size are read, and what is returned has the form that it should have. ``new_home`` decides what of it is safe to use.
"""

from __future__ import annotations

import itertools
import json
import tempfile
import uuid as uuids
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from kvmha.actions.admission import definition as definitions
from kvmha.actions.backup_store import stored_fields
from kvmha.actions.backup_store.cluster_files import DESCRIPTION, FACTS, NEXT_DEFINITION, RESOURCE
from kvmha.actions.backup_store.restore_checks import AS_GUEST_SEES
from kvmha.actions.guest_data.guest_files import refuse_firmware
from kvmha.cluster.description.configuration.settings import PRIORITY
from kvmha.errors import UserError
from kvmha.firmware import copies
from kvmha.firmware.paths import NVRAM, TPM_STATES
from kvmha.host import Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.guests.start_order import put_named_first
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.domain import addresses, completion, new_machine, parse_identity, parse_tree
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.domain.editor import DomainEditor
from kvmha.tools.domain.proof_definition import AGENT
from kvmha.tools.restic import Restic

LIVE_DEFINITION = "domain.xml"

MOST_BYTES = {
    **dict.fromkeys((LIVE_DEFINITION, NEXT_DEFINITION, DESCRIPTION, RESOURCE, FACTS), 1 << 20),
    **dict.fromkeys((NVRAM, *TPM_STATES), copies.MAX_BYTES),
}
"""The files that are read."""


class StoredGuest(Record):
    """All that a new home needs to know of a guest."""

    backup: Backup
    definition: str
    """For its next start at its old home, with its UUID and MAC addresses, and with every disk of the backup."""
    fields: tuple[str, ...] = ()
    """As ``guest add`` takes them, one value each: ``priority=20``, ``service.probe=tcp://10.0.0.5:22``."""
    files: Mapping[str, bytes] = {}
    """Its UEFI variables and its TPM, by the names of ``firmware.paths``."""
    description: str = ""
    """The text of cluster.yaml without passwords, as it was stored; empty if the backup has none."""
    probe: str = ""
    """The address at which its service is asked; never a command."""
    has_agent: bool = False
    """Its guest agent has answered for this backup."""
    cluster: str = ""
    """The name of its cluster, if the backup has it."""
    guests: tuple[str, ...] | None = None
    """All guests that its cluster had then; None if the backup does not tell."""
    stopped: tuple[str, ...] = ()
    """Those that were to be stopped. An older backup tells that of its own guest alone."""
    banned: tuple[str, ...] = ()
    """The nodes that it may not run on, where the backup does not have the field ``nodes``."""
    encrypted: tuple[str, ...] = ()
    """The disks that libvirt encrypted. The backup has them in plain."""
    is_as_guest_sees: bool = True
    """An older kvmha has stored the encrypted bytes of some of those."""
    pools: Mapping[str, str] = {}
    """By target, the pools that its disks were in."""
    notes: tuple[str, ...] = ()
    """What the backup has, and is not used."""
    home: str | None = None
    """The cluster from which a standby site had taken it; empty for a standby's own guest, None if that is not told."""

    def knows_removed(self, other: Backup) -> bool:
        """Tell whether the guest whose last backup that is had been removed when this backup was made."""
        is_witness = self.guests is not None and self.backup.cluster == other.cluster and self.backup.at > other.at
        return is_witness and not {other.guest, other.made_as} & set(self.guests or ())


def read_priority(stored: StoredGuest) -> int:
    """Return a guest's priority in its old cluster."""
    return int(stored_fields.parse_assignments(stored.fields).get("priority", PRIORITY))


def sort_for_arrival(guests: Mapping[str, StoredGuest]) -> list[str]:
    """Return the names in their order, except that a guest follows those in its ``after``, which it then keeps."""
    fields = {name: stored_fields.parse_assignments(stored.fields) for name, stored in guests.items()}
    return put_named_first(guests, {name: own.get("after", "").split(",") for name, own in fields.items()})


def read_stored_guest(host: Host, restic: Restic, backup: Backup) -> StoredGuest:
    """Return the guest of a backup. Raises UserError if no guest can be made from it, and ResticError."""
    return parse_stored_guest(backup, read_guest_files(restic, backup))


def read_guest_files(restic: Restic, backup: Backup) -> dict[str, bytes]:
    """Return the files beside the disks of a backup, by name. Raises UserError, ResticError."""
    listed = restic.list_files(backup.id, "/")
    names = [name for name in MOST_BYTES if f"/{name}" in listed]
    for name in names:
        if listed[f"/{name}"].size > MOST_BYTES[name]:
            raise _unusable(backup, f"{name} has over {MOST_BYTES[name] >> 20} MiB")
    with tempfile.TemporaryDirectory(prefix="kvmha-restore-") as folder:
        if names:
            restic.restore(backup.id, folder, only=[f"/{name}" for name in names])
        paths = [Path(folder, name) for name in names]
        for path in paths:
            # A link would be read from this host.
            if path.is_symlink() or not path.is_file() or path.stat().st_size > MOST_BYTES[path.name]:
                raise _unusable(backup, f"{path.name} is not the file that it lists")
        return {path.name: path.read_bytes() for path in paths}


def parse_stored_guest(backup: Backup, files: Mapping[str, bytes]) -> StoredGuest:
    """Return the guest of a backup with these files. Raises UserError."""
    if backup.guest != definitions.resource_name(backup.guest):
        raise UserError(f"backup {backup.id}: not the name of a guest: {json.dumps(backup.guest)}")
    refuse_firmware(backup, files)
    facts = _parse_facts(backup, files.get(FACTS, b"{}"))
    live = _parse_definition(backup, files, LIVE_DEFINITION)
    xml, notes = _choose_definition(backup, files, live)
    resource = stored_fields.parse_resource(files.get(RESOURCE, b""), backup.made_as or backup.guest)
    is_described = isinstance(facts.get("fields"), dict)
    fields, unknown = stored_fields.format_fields(facts["fields"] if is_described else resource.fields)
    probe = fields.get("service.probe", "")
    has_channel = parse_tree(xml).find(f"devices/channel/target[@name='{AGENT}']") is not None
    pools = facts["pools"] if isinstance(facts.get("pools"), dict) else {}
    own_stop = (backup.made_as or backup.guest,) if resource.is_stopped else ()
    return StoredGuest(
        backup=backup,
        definition=xml,
        fields=stored_fields.format_assignments(fields),
        files={name: files[name] for name in (NVRAM, *TPM_STATES) if name in files},
        description=files.get(DESCRIPTION, b"").decode(errors="replace"),
        probe="" if probe.startswith("/") else probe,
        has_agent=backup.is_frozen and has_channel,
        cluster=_clean_name(facts.get("cluster", "")),
        home=_clean_name(facts["home"]) if "home" in facts else None,
        guests=_list_names(facts.get("guests")),
        stopped=_list_names(facts.get("stopped")) or own_stop,
        banned=() if is_described else resource.banned,
        encrypted=list_encrypted(live, backup.disks),
        is_as_guest_sees=facts.get("version") not in (None, *range(AS_GUEST_SEES)),
        pools={target: pool for target, pool in pools.items() if isinstance(pool, str)},
        notes=(*notes, *(f"its field {place} is not understood, and is left out" for place in unknown)),
    )


def list_encrypted(xml: str, targets: Collection[str]) -> tuple[str, ...]:
    """Return those of these disks that libvirt encrypts for the guest of this definition."""
    disks = parse_hard_disks(xml).items()
    return tuple(
        target for target, disk in disks if target in targets and any(image.encryption for image in disk.images)
    )


def _unusable(backup: Backup, problem: str) -> UserError:
    return UserError(about(backup.guest, f"backup {backup.id} cannot be used: {problem}"))


def _parse_facts(backup: Backup, content: bytes) -> dict[str, Any]:
    try:
        facts = json.loads(content)
    except (ValueError, RecursionError):
        facts = None
    if not isinstance(facts, dict):
        raise _unusable(backup, f"{FACTS} is damaged")
    return facts


def _clean_name(value: object) -> str:
    return "".join(filter(str.isprintable, str(value)[:64]))


def _list_names(value: object) -> tuple[str, ...] | None:
    if not isinstance(value, list):
        return None
    return tuple(name for name in value if isinstance(name, str) and name.isprintable())


def _parse_definition(backup: Backup, files: Mapping[str, bytes], name: str) -> str:
    if name not in files:
        raise _unusable(backup, f"it has no {name}")
    try:
        xml = definitions.parse(files[name].decode(), name).xml
    except UnicodeError:
        raise _unusable(backup, f"{name} is not UTF-8") from None
    except UserError as error:
        raise _unusable(backup, str(error)) from None
    if any(parse_tree(xml).find(f"{tag}/*") is not None for tag in ("name", "uuid")):
        raise _unusable(backup, f"{name} has elements within <name> or <uuid>")
    return xml


def _choose_definition(backup: Backup, files: Mapping[str, bytes], live: str) -> tuple[str, tuple[str, ...]]:
    """Return the definition for the next start, unless the data belong to the other one; and a note on that."""
    uuid = parse_identity(live.encode()).uuid or backup.uuid or str(uuids.uuid5(uuids.NAMESPACE_URL, backup.guest))
    try:
        is_own = uuids.UUID(backup.uuid or uuid) == uuids.UUID(uuid)
    except ValueError:
        is_own = False
    if not is_own:
        raise _unusable(backup, f"{LIVE_DEFINITION} has another UUID than the backup")
    if missing := sorted(backup.disks.keys() - parse_hard_disks(live).keys()):
        raise _unusable(backup, f"{LIVE_DEFINITION} has no disk {json.dumps(missing[0])}")
    try:
        xml = _parse_definition(backup, files, NEXT_DEFINITION) if NEXT_DEFINITION in files else live
    except UserError:
        # Somebody was just editing its file.
        xml = ""
    notes: tuple[str, ...] = ()
    if not xml or parse_identity(xml.encode()).uuid not in ("", uuid) or not _has_same_disks(backup, live, xml):
        xml = live
        notes = ("changes of its definition that waited for a restart are left out",)
    numbers = itertools.count()
    xml = completion.complete(
        xml,
        completion.read_identity(live).replace(uuid=uuid),
        uuid=lambda: uuid,
        machine=lambda: "",
        mac=lambda: new_machine.derive_mac(uuid, next(numbers)),
    )[0]
    if parse_identity(xml.encode()).uuid != str(uuids.UUID(uuid)):
        raise _unusable(backup, "its definition has two UUIDs")
    xml = addresses.inherit(xml, live)
    if backup.made_as:
        editor = DomainEditor(xml)
        editor.set_value("name", backup.guest)
        xml = editor.xml
    return xml, notes


def _has_same_disks(backup: Backup, live: str, xml: str) -> bool:
    """Tell whether a definition has each disk of the backup, and none of them under another target."""
    then = parse_hard_disks(live)
    now = parse_hard_disks(xml)
    targets = {disk.image.label: target for target, disk in now.items()}
    return all(target in now and targets.get(then[target].image.label, target) == target for target in backup.disks)
