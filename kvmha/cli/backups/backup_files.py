"""kvmha backup files: list what a guest had in a folder, or copy it out."""

from __future__ import annotations

import argparse
import getpass
import json
import sys

from kvmha.cli import output
from kvmha.cli.backups.backup_choice import choose, format_backup
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.restore import single_files
from kvmha.host import Host, dates
from kvmha.host.interruption import Interruptible
from kvmha.policy.values.formats import format_bytes, format_count
from kvmha.record import plain
from kvmha.remedy import about
from kvmha.tools.guest_images.guestfs import Entry, GuestFiles


def get_files(args: argparse.Namespace, host: Host) -> int:
    """Print the names, or what was copied."""
    if args.stdio:
        return _serve(args, host)
    path = single_files.parse_path(args.path)
    destination = "" if args.to is None else single_files.choose_destination(args.to, args.guest, path)
    restic, backup = choose(args, host)
    with Interruptible(), single_files.opened_backup(host, restic, backup, args.device, _read_key) as (files, system):
        print(f"{args.guest}: {format_backup(backup, host.wall_clock())}; {_show(system)}", file=sys.stderr)
        found = files.find(path)
        if not found:
            raise UserError(about(args.guest, f"no such file or folder in this backup: {path}"))
        if destination:
            _copy(args, host, files, found, destination)
        else:
            _list(args, files.list_folder(found) if files.is_folder(found) else [files.describe(found)])
    return 0


def _serve(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.restore import file_session

    # Without a buffer, whose lock a thread that still reads would hold at the end of the process.
    with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as lines:
        restic, backup = choose(args, host)
        file_session.serve(host, restic, backup, args.device, lines, lambda each: print(json.dumps(each), flush=True))
    return 0


def _copy(args: argparse.Namespace, host: Host, files: GuestFiles, path: str, destination: str) -> None:
    report = start_report(args)
    copied = single_files.copy_files(host, args.guest, files, path, destination, is_dry_run=args.dry_run)
    left_out = f"; {format_count(copied.left_out, 'special file')} left out" if copied.left_out else ""
    text = f"{format_count(copied.files, 'file')}, {format_bytes(copied.size)}, written to {copied.path}{left_out}"
    text = f"would copy {_show(path)} to {destination}" if args.dry_run else text
    if not args.json:
        report.step(f"{args.guest}: {text}")
    report.finish(**plain(copied))


def _list(args: argparse.Namespace, entries: list[Entry]) -> None:
    if args.json:
        print(json.dumps(plain(entries), indent=2))
    else:
        rows = (
            (
                each.mode,
                str(each.size),
                dates.format_local(each.changed_at, dates.MINUTE) if each.changed_at > 0 else dates.NO_TIME,
                _show(each.name),
            )
            for each in entries
        )
        output.print_table(("mode", "bytes", "changed at", "name"), rows)


def _show(text: str) -> str:
    """Return a guest's text without what a terminal would obey."""
    return "".join(letter if letter.isprintable() else "?" for letter in text)


def _read_key(device: str) -> str:
    if sys.stdin.isatty():
        return getpass.getpass(f"Passphrase of {device} (Enter leaves it closed): ")
    return sys.stdin.readline().removeprefix("\ufeff").rstrip("\r\n")
