"""Whether a backup is of the guest, and of the disks, that it is to be written onto.

A guest's name and a disk's target do not identify them: both can be reused.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence

from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.backups.disk_pieces import piece_path
from kvmha.policy.backups.stored_backups import Backup
from kvmha.remedy import about
from kvmha.storage.disks import find_disks, read_chain
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.domain.pool_paths import follow_paths
from kvmha.tools.pacemaker.cib import Cib, pool_disks
from kvmha.tools.restic import Restic

LUKS_MAGIC = b"LUKS\xba\xbe"

AS_GUEST_SEES = 2
"""The version of facts.json from which on every disk is stored as its guest sees it."""


def find_objections(
    host: Host, restic: Restic, backup: Backup, targets: Sequence[str], definition: str, live: Cib
) -> list[str]:
    """Return what differs between a backup and the guest of this definition.

    Raises UserError for a disk that cannot be written at all; ResticError.
    """
    files = read_files(restic, backup)
    stored = files.get("domain.xml", b"<domain/>").decode()
    then, now = (_by_target(host, follow_paths(xml, pool_disks.read(live))) for xml in (stored, definition))
    if json.loads(files.get("facts.json", b"{}")).get("version", 0) < AS_GUEST_SEES:
        refuse_encrypted_bytes(
            restic, backup, [each for each in targets if each in then and then[each].image.encryption]
        )
    uuid = parse_identity(definition.encode()).uuid.lower()
    objections = []
    if uuid and backup.uuid and uuid != backup.uuid.lower():
        objections.append(f"backup {backup.id} is of another guest of that name: UUID {backup.uuid}, now {uuid}")
    for target in (target for target in targets if target in then and target in now):
        objections += _compare(host, then[target], now[target], tuple(now.values()))
    return objections


def _by_target(host: Host, xml: str) -> dict[str, Disk]:
    return {disk.target: disk for disk in find_disks(host, xml) if not disk.is_drive}


def _compare(host: Host, then: Disk, now: Disk, others: Sequence[Disk]) -> Iterator[str]:
    target = then.target
    was = then.image.label
    label = now.image.label
    if not _is_same(host, then, now):
        moved = "".join(f"; {was} is now {disk.target}" for disk in others if _is_same(host, then, disk))
        yield f"{target} was {was} in the backup, and is {label} now{moved}"
    elif then.serial != now.serial and then.serial and now.serial:
        yield f"{target} had the serial number {then.serial} in the backup, and has {now.serial} now"
    elif was == label and then.image.slice != now.image.slice:
        yield f"{target} was another slice of {label} in the backup"
    if then.image.encryption and not now.image.encryption:
        yield f"{target} was encrypted in the backup, and would be written to {label} unencrypted"


def _is_same(host: Host, then: Disk, now: Disk) -> bool:
    """Tell whether one disk's image is the other's, or lies below it, as after a snapshot or a commit."""
    below_now = {_name(image) for image in (*now.images, *read_chain(host, now))}
    return _name(then.image) in below_now or _name(now.image) in map(_name, then.images)


def _name(image: Image) -> str:
    return os.path.realpath(image.path) if image.path else image.label


def refuse_encrypted_bytes(restic: Restic, backup: Backup, targets: Sequence[str]) -> None:
    """Raise UserError for a disk of which an older kvmha has stored the encrypted bytes, and not what the guest sees.

    It did so for a raw LUKS image of a stopped guest, or on DRBD. Written through the key they would be of no use.
    """
    for target in targets:
        if restic.read_file(backup.id, f"/{piece_path(target, 0)}").startswith(LUKS_MAGIC):
            raise UserError(
                about(
                    backup.guest,
                    f"backup {backup.id} has the encrypted bytes of {target}, and the end of that disk "
                    "may be missing (choose a backup that was made while the guest ran, or give --as FOLDER to write "
                    "the disk to a file)",
                )
            )
