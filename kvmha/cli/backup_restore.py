"""kvmha backup restore: the disks of a guest as they were when a backup was made."""

from __future__ import annotations

import shlex
import sys
import time

from kvmha.backup import cluster_records, repository, restore, restore_folder, restore_in_place, store
from kvmha.cli.log import DATES
from kvmha.cli.messages import confirm
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.policy.backup_plan import PASSWORD_FILE, BackupSettings
from kvmha.policy.fencing_proof import format_age

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.backup.store import Backup
    from kvmha.host import Host
    from kvmha.tools.restic import Restic

GIB = 1 << 30

LAST_PARTS = dict(zip(DATES, (2, 4, 5)))
"""By form of a date, where its last part is in a time tuple: the day, the minute, the second."""


def restore_guest(args: argparse.Namespace, host: Host) -> int:
    """Restore a backup, and print what is where."""
    until = parse_until(args.at) if args.at is not None else None
    restic = repository.open_repository(host, _read_settings(args, host))
    backup = restore.choose_backup(store.find_backups(restic, args.guest), args.guest, until)
    for target in args.disks:
        if target not in backup.disks:
            raise no_such("disk", target, sorted(backup.disks), option="--disk")
    targets = [target for target in sorted(backup.disks) if target in args.disks or not args.disks]
    with Interruptible():
        if args.folder is None:
            _overwrite(args, host, restic, backup, targets)
        else:
            _write_folder(args, host, restic, backup, targets)
    return 0


def _write_folder(args: argparse.Namespace, host: Host, restic: Restic, backup: Backup, targets: list[str]) -> None:
    sizes = ", ".join(f"{target} {backup.disks[target] / GIB:.1f} GiB" for target in targets)
    print(f"{args.guest}: restoring {sizes} from {format_backup(backup, host.wall_clock())}", flush=True)
    images = restore_folder.restore_to_folder(host, restic, backup, targets, args.folder.rstrip("/") or "/")
    print(f"{args.guest}: restored to {', '.join(images)}")
    print("domain.xml there has the guest's own name, UUID and disks: change them before you start a guest from it")
    print("the images are raw and not encrypted, whatever domain.xml says of the guest's own")


def _overwrite(args: argparse.Namespace, host: Host, restic: Restic, backup: Backup, targets: list[str]) -> None:
    """Overwrite the guest's own disks, once a person has confirmed it."""
    guest = args.guest
    restore.refuse_encrypted_bytes(restic, backup, targets)
    disks = restore_in_place.find_disks(host, backup, targets)
    for disk in disks:
        if disk.disk.is_shareable and disk.target not in args.disks:
            remedy = "stop those, and name each disk that is to be restored by --disk"
            raise UserError(f"{guest}: other guests may write to {disk.target} too ({remedy}); nothing was changed")
    print(f"{guest}: {format_backup(backup, host.wall_clock())}")
    for disk in disks:
        print(f"  overwrites {disk.target}: {disk.path} on {host.name()}, {disk.size / GIB:.1f} GiB", flush=True)
    confirm(guest, args.confirm, f"What {guest} has written there since is lost.")
    # The question may have stood there for an hour.
    disks = restore_in_place.find_disks(host, backup, targets)
    # While old backups are removed, this is refused before anything is written.
    restic.can_lock()
    try:
        notes = restore_in_place.overwrite_disks(host, restic, backup, disks)
    except (CommandError, KeyboardInterrupt):
        print(
            f"kvmha: {guest}: its disks may be half written, and the cluster keeps it stopped until they are restored: "
            f"{_format_command(args, backup)}",
            file=sys.stderr,
        )
        raise
    for note in notes:
        print(f"{guest}: {note}")
    print(f"{guest}: restored (pcs resource enable {guest} starts it)")


def _format_command(args: argparse.Namespace, backup: Backup) -> str:
    """Return the command that restores the same backup, also once there is a newer one of half written disks."""
    at = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(backup.at))
    options = [("--at", at), *(("--disk", target) for target in args.disks)]
    for name in ("repository", "password_file", "environment_file"):
        options += [(f"--{name.replace('_', '-')}", getattr(args, name))] if getattr(args, name) else []
    return shlex.join(["kvmha", "backup", "restore", args.guest, *(word for option in options for word in option)])


def _read_settings(args: argparse.Namespace, host: Host) -> BackupSettings:
    """Return the settings of the cluster, or those of the options, which need no cluster. Raises UserError."""
    given = {"password_file": args.password_file, "environment_file": args.environment_file}
    given = {name: value for name, value in given.items() if value}
    if args.repository:
        return BackupSettings(**{"repository": args.repository, "password_file": PASSWORD_FILE, **given})
    try:
        return cluster_records.read_known(host).settings.replace(**given)
    except UserError as error:
        raise UserError(
            f"{error}; without a cluster, --repository and --password-file say where the backups are"
        ) from None


def parse_until(text: str) -> float:
    """Return the end of a local day, minute or second, in seconds since the epoch. Raises UserError.

    Lists show times without their fractions, and the backup of a day is meant by its date.
    """
    for form, last in LAST_PARTS.items():
        try:
            parts = list(time.strptime(text.strip().replace("T", " "), form))
            parts[last] += 1
            return time.mktime(time.struct_time(parts)) - 0.001
        except (ValueError, OverflowError):
            continue
    raise UserError(
        f"--at: not a time: {text or 'nothing'} (expected a date such as 2026-12-24, or '2026-12-24 13:30')"
    )


def format_backup(backup: Backup, now: float) -> str:
    """Return which backup it is, its age, and the state of its file systems."""
    made_at = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(backup.at))
    state = "frozen" if backup.is_frozen else "as after a power cut"
    return f"backup {backup.id} of {made_at} ({format_age(now - backup.at)}), file systems {state}"
