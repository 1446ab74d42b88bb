"""A guest that a standby site has backed up, as its home gets it back: its own definition, and the newest data.

The standby has other bridges, has left out what belongs to a host, and on a single machine knows no fields.
"""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.domain.editor import (
    DomainEditor,
    append,
    replace,
)


def merge_guest(at_home: StoredGuest, at_standby: StoredGuest) -> StoredGuest:
    """Return the guest of the home's backup, with the disks, UEFI variables and TPM of the standby's."""
    editor = DomainEditor(at_home.definition)
    added = sorted(at_standby.backup.disks.keys() - parse_hard_disks(at_home.definition).keys())
    drives = _by_target(editor.domain)
    disks = [_by_target(parse_tree(at_standby.definition))[target] for target in added]
    for target, disk in zip(added, disks):
        # Its address may be that of a device which the guest has only at home.
        disk[:] = [part for part in disk if part.tag not in ("address", "alias", "boot")]
        if target in drives:
            replace(drives[target], disk)
        else:
            append(editor.find("devices")[0], disk)
    note = (
        f"has the definition and fields of backup {at_home.backup.id} by {at_home.cluster}, and the data of the "
        "standby site"
    )
    return at_home.replace(
        backup=at_standby.backup,
        definition=editor.xml,
        files=at_standby.files,
        is_as_guest_sees=at_standby.is_as_guest_sees,
        notes=(note, *at_home.notes, *(f"{target}: was added at the standby site" for target in added)),
    )


def _by_target(domain: ElementTree.Element) -> dict[str, ElementTree.Element]:
    disks = domain.findall("devices/disk")
    return {target.get("dev", ""): disk for disk in disks for target in disk.findall("target")}
