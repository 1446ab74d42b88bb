"""The settings for backups: from a description, as values for decisions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_plan import BackupSettings, GuestBackupSettings
from kvmha.policy.values import units
from kvmha.record import plain

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import Backup, ClusterDescription, Guest, GuestBackup

PERIODS = ("hourly", "daily", "weekly", "monthly", "yearly")


def from_description(description: ClusterDescription | None) -> BackupSettings | None:
    """Return how guests are backed up; None without the section ``backup``."""
    backup = description.backup if description is not None else None
    if description is None or backup is None:
        return None
    return from_section(backup, description.guests)


def from_section(backup: Backup, guests: Sequence[Guest] = ()) -> BackupSettings:
    """Return the same from that section, and the guests that may have their own settings."""
    return BackupSettings(
        repository=backup.repository,
        offsite=backup.offsite or "",
        password_file=backup.password_file,
        environment_file=backup.environment_file or "",
        every_s=units.parse_duration(backup.every),
        keep={period: count for period, count in plain(backup.keep).items() if period in PERIODS and count is not None},
        keep_within_s=units.parse_duration(backup.keep.within),
        keep_by_hand=backup.keep.by_hand,
        append_only=backup.append_only,
        prove_s=units.parse_duration(backup.prove),
        window=backup.window or "",
        guests={guest.name: _guest_settings(backup, guest.backup) for guest in guests if guest.backup is not None},
        probes={guest.name: guest.service.probe for guest in guests if guest.service is not None},
    )


def list_site_files(description: ClusterDescription) -> tuple[str, ...]:
    """Return the files with secrets that only the other site's repository needs."""
    site = description.site
    backup = description.backup
    if site is None or backup is None or not site.repository:
        return ()
    own = (backup.password_file, backup.environment_file)
    return tuple(path for path in (site.password_file, site.environment_file) if path and path not in own)


def _guest_settings(backup: Backup, own: GuestBackup) -> GuestBackupSettings:
    every = own.every or backup.every
    return GuestBackupSettings(
        every_s=0 if every == backup_plan.NEVER else units.parse_duration(every),
        freeze=own.freeze,
        without=own.without,
    )
