"""kvmha backup restore: the disks of a guest as they were when a backup was made."""

from __future__ import annotations

import argparse
import shlex

from kvmha.actions.backup_store import stored_disks
from kvmha.cli.backups.backup_choice import choose, confirm_loss, format_backup
from kvmha.cli.change_options import make_options
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.errors import UserError
from kvmha.features.restore.restore_folder import restore_to_folder
from kvmha.features.restore.restore_in_place import InPlaceRequest, RestoredDisks, restore_in_place
from kvmha.features.snapshots.undo_snapshot import KEPT_FOR
from kvmha.host import Host
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.secret_names import hide_logins
from kvmha.policy.values.formats import format_bytes
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.restic import Restic


def restore_guest(args: argparse.Namespace, host: Host) -> int:
    """Restore a backup, and print what is where."""
    _check_arguments(args)
    if args.all:
        from kvmha.cli.backups import backup_recovery

        return backup_recovery.restore_all(args, host)
    restic, backup = choose(args, host)
    if args.add or args.new is not None:
        from kvmha.cli.backups import backup_recovery

        return backup_recovery.restore_one(args, host, restic, backup)
    report = start_report(args)
    result = (_overwrite if args.folder is None else _write_folder)(args, host, restic, backup, report)
    report.finish(guest=args.guest, backup=backup, **result)
    return 0


def _check_arguments(args: argparse.Namespace) -> None:
    """Raise UserError for options that do not go together; without a guest, the first word is a field."""
    if args.guest is not None and "=" in args.guest:
        args.fields = [args.guest, *args.fields]
        args.guest = None
    if bool(args.guest) == args.all:
        raise UserError("give either the name of a guest, or --all")
    adding = {"--all": args.all, "--add": args.add, "--new": args.new is not None}
    of_new = {
        **adding,
        "--stopped": args.stopped,
        "--unencrypted": args.unencrypted and args.folder is None,
        **dict.fromkeys(args.fields, True),
    }
    of_old = {"--as": args.folder is not None, "--disk": args.disks, "--verify": args.verify}
    of_old["--id"] = args.all and args.id is not None
    new, old = (next((word for word in words if words[word]), "") for words in (of_new, of_old))
    if new and old:
        raise UserError(about(old, f"cannot be used with {new} (leave one of them out)"))
    if new and new not in adding:
        raise UserError(about(new, "only for a guest that is added (give --add, --new NAME or --all)"))


def _write_folder(
    args: argparse.Namespace, host: Host, restic: Restic, backup: Backup, report: ChangeReport
) -> dict[str, object]:
    targets = stored_disks.choose_targets(backup, args.disks)
    folder = args.folder.rstrip("/") or "/"
    sizes = ", ".join(f"{target} {format_bytes(backup.disks[target])}" for target in targets)
    verb = "would restore" if args.dry_run else "restoring"
    report.step(f"{args.guest}: {verb} {sizes} from {format_backup(backup, host.wall_clock())}")
    images = restore_to_folder(
        host, restic, backup, targets, folder, print_progress, allows_plain=args.unencrypted, is_dry_run=args.dry_run
    )
    if args.dry_run:
        report.step(f"{args.guest}: would write {', '.join(images)}")
    else:
        report.step(f"{args.guest}: restored to {', '.join(images)}")
        report.step(
            "domain.xml there has the guest's own name, UUID and disks: change them before you start a guest from it"
        )
        report.step("the images are raw, whatever domain.xml says about the original disks")
    return {"folder": folder, "disks": dict(zip(targets, images)), "objections": [], "notes": [], "undo": None}


def _overwrite(
    args: argparse.Namespace, host: Host, restic: Restic, backup: Backup, report: ChangeReport
) -> dict[str, object]:
    """Overwrite the guest's own disks, once a person has confirmed it."""
    guest = args.guest
    verb = "would overwrite" if args.dry_run else "overwrites"

    def confirm(plan: RestoredDisks) -> None:
        for line in (*plan.objections, f"{guest}: {format_backup(backup, host.wall_clock())}"):
            report.step(line)
        for disk in plan.disks:
            report.step(f"  {verb} {disk.target}: {disk.path} on {host.name()}, {format_bytes(disk.size)}")
        if plan.obstacle:
            report.step(f"  its present state cannot be kept: {plan.obstacle}")
            report.step(f"  {'would verify' if args.dry_run else 'verifies'} the backup first")
            confirm_loss(args, f"What {guest} has written to these disks since this backup will be lost.")
        else:
            confirm_loss(args, f"{guest} goes back to this backup. Its present state is kept for {KEPT_FOR}.")

    command = _format_command(args, backup)
    request = InPlaceRequest(disks=tuple(args.disks), verify=args.verify, command=command)
    restored = restore_in_place(
        host, restic, backup, request, confirm, make_options(args, host, "backup restore", report)
    )
    if not args.dry_run:
        for note in (*restored.notes, with_remedy("restored", advise(f"kvmha guest start {guest}", "starts it"))):
            report.step(about(guest, note))
    if restored.kept is not None:
        report.step(about(guest, restored.kept.describe()))
    paths = {disk.target: disk.path for disk in restored.disks}
    return {
        "folder": None,
        "disks": paths,
        "objections": restored.objections,
        "notes": restored.notes,
        "undo": restored.kept,
    }


def _format_command(args: argparse.Namespace, backup: Backup) -> str:
    """Return the command that restores the same backup, also once there is a newer one of half written disks."""
    words = ["--id", backup.id, *(word for target in args.disks for word in ("--disk", target))]
    for name in ("repository", "password_file", "environment_file"):
        words += [f"--{name.replace('_', '-')}", hide_logins(getattr(args, name))] if getattr(args, name) else []
    return shlex.join(["kvmha", "backup", "restore", args.guest, *words, *(["--override"] if args.override else [])])
