"""Whether a stopped guest is still as its last backup has it. No clock is asked: two nodes have two.

The record of such a backup has a word for each action of the guest in Pacemaker's history. Any other action is a start,
or stands in the place of one. A node forgets its history when it reboots, and a restore leaves none. So whoever starts
or changes the guest removes the words, and the timer does so for the starts of other programs.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.policy.backups import backup_records
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.store.blocks import BACKUPS
from kvmha.tools.pacemaker.cib import Element, node_status, own_properties

if TYPE_CHECKING:
    from kvmha.policy.backups.backup_plan import BackupSettings


def describe_guests(root: Element, settings: BackupSettings, guests: Iterable[str]) -> dict[str, set[str]]:
    """Return by guest the words for its actions, and one for the disks that its backups leave out."""
    words = {guest: {_digest(sorted(settings.of_guest(guest).without))} for guest in guests}
    for result in node_status.operation_results(root) if words else ():
        if result.resource in words and result.shows_run:
            # The numbers of the calls begin anew after a reboot.
            words[result.resource].add(_digest((result.node, result.operation, result.call, result.rc, result.at)))
    return words


def list_unchanged(root: Element, settings: BackupSettings, backups: Mapping[str, BackupRecord]) -> tuple[str, ...]:
    """Return the guests that were stopped at their last backups, and have not run or been changed since."""
    words = describe_guests(root, settings, (guest for guest, record in backups.items() if record.stopped_as))
    return tuple(guest for guest in sorted(words) if words[guest] <= set(backups[guest].stopped_as))


def mark_changed(root: Element, guest: str) -> None:
    """Have a guest's last backup no longer count as what its disks hold."""
    record = BACKUPS.find(own_properties.read(root, BACKUPS), BackupRecord, guest)
    if record is not None and record.stopped_as:
        own_properties.put(root, BACKUPS, guest, backup_records.format_record(record.replace(stopped_as=())))


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:12]
