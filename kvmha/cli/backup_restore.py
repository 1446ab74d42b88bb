"""kvmha backup restore: the disks of a guest as they were when a backup was made."""

from __future__ import annotations

import shlex
import sys

from kvmha.backup import restore_folder, restore_in_place
from kvmha.backup.stored_pieces import PieceReader
from kvmha.cli.backup_choice import choose, format_backup, print_progress
from kvmha.cli.messages import confirm
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.policy.formats import format_bytes

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.backup.restore_in_place import GuestDisk
    from kvmha.host import Host
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic


def restore_guest(args: argparse.Namespace, host: Host) -> int:
    """Restore a backup, and print what is where."""
    restic, backup = choose(args, host)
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
    sizes = ", ".join(f"{target} {format_bytes(backup.disks[target])}" for target in targets)
    print(f"{args.guest}: restoring {sizes} from {format_backup(backup, host.wall_clock())}", flush=True)
    folder = args.folder.rstrip("/") or "/"
    images = restore_folder.restore_to_folder(host, restic, backup, targets, folder, print_progress)
    print(f"{args.guest}: restored to {', '.join(images)}")
    print("domain.xml there has the guest's own name, UUID and disks: change them before you start a guest from it")
    print("the images are raw and not encrypted, whatever domain.xml says of the guest's own")


def _overwrite(args: argparse.Namespace, host: Host, restic: Restic, backup: Backup, targets: list[str]) -> None:
    """Overwrite the guest's own disks, once a person has confirmed it."""
    guest = args.guest
    objections = [f"{guest}: {text}" for text in restore_in_place.find_objections(host, restic, backup, targets)]
    disks = _find_disks(args, host, backup, targets)
    if objections and not args.override:
        remedy = "--as FOLDER writes the disks to files; --override continues"
        raise UserError("\n".join((*objections, f"nothing was changed ({remedy})")))
    print(*objections, f"{guest}: {format_backup(backup, host.wall_clock())}", sep="\n")
    for disk in disks:
        print(f"  overwrites {disk.target}: {disk.path} on {host.name()}, {format_bytes(disk.size)}", flush=True)
    confirm(guest, args.confirm, f"What {guest} has written there since is lost.")
    for disk in disks if args.verify else ():
        is_secret = bool(disk.disk.image.encryption)
        reader = PieceReader(host, restic, backup, disk.target, is_secret=is_secret, say=print_progress)
        reader.read(lambda _data, _offset: None, "verifying")
    # The question may have stood there for an hour.
    if _find_disks(args, host, backup, targets) != disks:
        raise UserError(f"{guest}: its disks have changed in the meantime; nothing was changed")
    # While old backups are removed, this is refused before anything is written.
    restic.can_lock()
    try:
        notes = restore_in_place.overwrite_disks(host, restic, backup, disks, print_progress)
    except (CommandError, KeyboardInterrupt):
        print(
            f"kvmha: {guest}: its disks may be half written, and the cluster keeps it stopped until they are restored: "
            f"{_format_command(args, backup)}",
            file=sys.stderr,
        )
        raise
    for note in notes:
        print(f"{guest}: {note}")
    print(f"{guest}: restored (pcs resource enable {guest} starts it)", flush=True)
    if len(targets) == len(backup.disks):
        restore_in_place.record_restore(host, restic, guest)


def _find_disks(args: argparse.Namespace, host: Host, backup: Backup, targets: list[str]) -> tuple[GuestDisk, ...]:
    disks = restore_in_place.find_disks(host, backup, targets)
    for disk in disks:
        if disk.disk.is_shareable and disk.target not in args.disks:
            remedy = "stop those, and name each disk that is to be restored by --disk"
            raise UserError(
                f"{args.guest}: other guests may write to {disk.target} too ({remedy}); nothing was changed"
            )
    return disks


def _format_command(args: argparse.Namespace, backup: Backup) -> str:
    """Return the command that restores the same backup, also once there is a newer one of half written disks."""
    words = ["--id", backup.id, *(word for target in args.disks for word in ("--disk", target))]
    for name in ("repository", "password_file", "environment_file"):
        words += [f"--{name.replace('_', '-')}", getattr(args, name)] if getattr(args, name) else []
    return shlex.join(["kvmha", "backup", "restore", args.guest, *words, *["--override"] * args.override])
