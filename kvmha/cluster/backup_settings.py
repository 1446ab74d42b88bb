"""The settings for backups: from a description, as values for decisions, and compared with those that were applied."""

from __future__ import annotations

from kvmha.cluster import stored_description
from kvmha.cluster.configuration_items import Item
from kvmha.cluster.difference import CHANGE, MAKE, REMOVE, Difference, FieldChange
from kvmha.errors import UserError
from kvmha.policy import backup_plan
from kvmha.policy.backup_plan import BackupSettings, GuestBackupSettings
from kvmha.record import plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from kvmha.cluster.fields import Backup, ClusterDescription, GuestBackup
    from kvmha.tools.cib import Cib

PERIODS = ("hourly", "daily", "weekly", "monthly", "yearly")


def from_description(description: ClusterDescription | None) -> BackupSettings | None:
    """Return how guests are backed up; None without the section ``backup``."""
    backup = description.backup if description is not None else None
    if description is None or backup is None:
        return None
    return BackupSettings(
        repository=backup.repository,
        offsite=backup.offsite or "",
        password_file=backup.password_file,
        environment_file=backup.environment_file or "",
        every_s=backup_plan.parse_duration(backup.every),
        keep={period: count for period, count in plain(backup.keep).items() if period in PERIODS and count is not None},
        keep_within_s=backup_plan.parse_duration(backup.keep.within),
        keep_by_hand=backup.keep.by_hand,
        append_only=backup.append_only,
        prove_s=backup_plan.parse_duration(backup.prove),
        window=backup.window or "",
        guests={
            guest.name: _guest_settings(backup, guest.backup)
            for guest in description.guests
            if guest.backup is not None
        },
        probes={guest.name: guest.service.probe for guest in description.guests if guest.service is not None},
    )


def _guest_settings(backup: Backup, own: GuestBackup) -> GuestBackupSettings:
    every = own.every or backup.every
    return GuestBackupSettings(
        every_s=0 if every == backup_plan.NEVER else backup_plan.parse_duration(every), freeze=own.freeze,
        without=own.without,
    )  # fmt: skip


def find_difference(wanted: ClusterDescription, live: Cib) -> Difference | None:
    """Return how the settings differ from those that the cluster keeps; None if they do not."""
    try:
        applied = stored_description.read(live)
    except UserError:
        applied = None
    before = _list_fields(applied) if applied is not None else {}
    after = _list_fields(wanted)
    changes = tuple(
        FieldChange(field=name, live=before.get(name), wanted=after.get(name))
        for name in dict.fromkeys((*after, *before))
        if before.get(name) != after.get(name)
    )
    if not changes:
        return None
    item = Item(id="backup", kind="backup", title="settings of backups", fields=after or before)
    act = CHANGE if before and after else MAKE if after else REMOVE
    return Difference(act=act, item=item, live_id=item.id if before else "", fields=changes, kept=())


def _list_fields(description: ClusterDescription) -> dict[str, str]:
    """Return all settings of backups and snapshots by their places in cluster.yaml."""
    sections: dict[str, Any] = {"backup": description.backup, "snapshots": description.snapshots}
    sections.update({f"guests.{guest.name}.backup": guest.backup for guest in description.guests})
    return dict(_flatten(plain(sections), ""))


def _flatten(values: dict[str, Any], place: str) -> Iterator[tuple[str, str]]:
    for name, value in values.items():
        if isinstance(value, dict):
            yield from _flatten(value, f"{place}{name}.")
        elif value not in (None, []):
            text = ("no", "yes")[value] if isinstance(value, bool) else value
            yield f"{place}{name}", ", ".join(text) if isinstance(text, list) else str(text)
