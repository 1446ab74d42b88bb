"""Fields of cluster.yaml about backups and local snapshots of the guests."""

from __future__ import annotations

from typing import Any

from kvmha.cluster.description import parsers
from kvmha.cluster.description.fields.records import Retention
from kvmha.cluster.description.yaml_reader import Field, flag_field, number_field, path_field
from kvmha.store.files import BACKUP_KEY

DURATION = "a number with its unit, such as 30m, 24h or 7d"


def duration_field(name: str, least: str, most: str, help: str, **more: Any) -> Field:
    """Return a field for a time with its unit."""
    expects = f"{DURATION}, from {least} to {most}"
    return Field(name=name, parse=parsers.duration(least, most), help=help, expects=expects, **more)


RETENTION = (
    duration_field(
        "within",
        "0m",
        "366d",
        default="3d",
        help="All backups are kept that are at most this much older than the guest's newest.",
    ),
    number_field(
        "by_hand",
        "",
        0,
        1000,
        default=30,
        help="How many of the backups that kvmha backup run GUEST or --all made are kept, the newest ones.",
    ),
    number_field(
        "hourly",
        "",
        0,
        1000,
        help="For how many hours one backup is kept. Only hours with a backup count. Default: 24 for guests "
        "that are backed up more than once a day, and 0 for others.",
    ),
    number_field("daily", "", 0, 1000, default=7, help="For how many days one backup is kept."),
    number_field("weekly", "", 0, 1000, default=5, help="For how many weeks one backup is kept."),
    number_field("monthly", "", 0, 1000, default=12, help="For how many months one backup is kept."),
    number_field("yearly", "", 0, 1000, default=0, help="For how many years one backup is kept."),
)

REPOSITORY = (
    "an absolute path, or an address as restic takes it, such as sftp:backup@nas:/srv/guests, without a password in it"
)

BACKUP = (
    Field(
        name="repository",
        parse=parsers.repository,
        required=True,
        help="Where the backups go: whatever restic takes. Every node writes to it, so a path has to be the same "
        "storage on all of them.",
        expects=REPOSITORY,
    ),
    Field(
        name="offsite",
        parse=parsers.repository,
        help="A second repository at another place, which gets a copy of each backup.",
        expects=REPOSITORY,
    ),
    path_field(
        "password_file",
        default=BACKUP_KEY.path,
        help="The file with the password of the repositories, the same on every node, and readable by root alone. "
        "Without it no backup can be read: keep a copy outside of the cluster.",
    ),
    path_field(
        "environment_file",
        help="A file on every node, readable by root alone, with the variables that restic needs for a repository, a "
        "line each, such as AWS_ACCESS_KEY_ID=...",
    ),
    duration_field("every", "15m", "31d", default="24h", help="How often each guest is backed up."),
    Field(
        name="keep",
        shape="fields",
        inner=RETENTION,
        make=Retention,
        help="How many backups of each guest are kept.",
        expects="the fields within, by_hand, hourly, daily, weekly, monthly and yearly",
    ),
    Field(
        name="append_only",
        shape="values",
        parse=parsers.one_of("repository", "offsite"),
        default=(),
        help="The repositories whose server lets the nodes remove nothing. Old backups are removed there by kvmha "
        "backup prune on another machine.",
        expects="a list of repository and offsite",
    ),
    duration_field(
        "prove",
        "1d",
        "366d",
        default="30d",
        help="How often a guest is started from its backup, to prove that the backup works.",
    ),
    Field(
        name="window",
        parse=parsers.window,
        help="The time of the day in which backups begin, by the nodes' own clocks. Default: at any time.",
        expects="HH:MM-HH:MM, an hour or longer, such as 22:00-06:00",
    ),
)

GUEST_BACKUP = (
    Field(
        name="every",
        parse=parsers.duration_or_never("15m", "31d"),
        help="How often this guest is backed up; never leaves it out. Default: backup.every.",
        expects=f"{DURATION}, from 15m to 31d, or never",
    ),
    flag_field(
        "freeze",
        default=True,
        help="Whether the guest agent freezes the file systems for a moment, so that the backup is like a disk after "
        "a clean shutdown and not after a power cut.",
    ),
    Field(
        name="without",
        shape="values",
        parse=parsers.disk_target,
        default=(),
        help="Disks that are left out, by their names in the guest's definition.",
        expects="a list of disks, such as [vdb]",
    ),
)

SNAPSHOTS = (
    duration_field("every", "5m", "31d", default="30m", help="How often a snapshot of each guest's disks is made."),
    number_field("keep", "", 1, 100, default=4, help="How many snapshots of each guest are kept."),
    flag_field(
        "images",
        default=False,
        help="Whether guests with qcow2 or RBD disks get these snapshots too. Such a guest pauses while a "
        "snapshot is made or removed.",
    ),
)
