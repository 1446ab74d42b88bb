"""kvmha disk list, add, grow, move and remove."""

from __future__ import annotations

import argparse
import json

from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.cli.change_options import make_options
from kvmha.cli.output import print_table, start_report
from kvmha.errors import UserError
from kvmha.features.guests.disks import add, grow, move, overview, remove
from kvmha.features.guests.disks.changed_guest import DiskOutcome
from kvmha.host import Host, dates
from kvmha.policy.values.formats import format_bytes
from kvmha.record import plain
from kvmha.remedy import about, advise

MOST_MIB_S = 1 << 20


def print_disks(args: argparse.Namespace, host: Host) -> int:
    """Print the disks. Raises UserError."""
    disks = overview.list_disks(host, args.guest)
    if args.json:
        print(json.dumps(plain(disks), indent=2))
    elif not disks:
        print("no disks")
    else:
        print_table(("guest", "disk", "size", "pool", "name", "state"), map(_format_row, disks))
    return 0


def _format_row(disk: overview.DiskOverview) -> tuple[str, ...]:
    state = "from its next start on" if disk.state == overview.WAITING else f"{disk.state} {disk.work}".rstrip()
    if disk.kept_until is not None:
        state += f", kept until {dates.format_local(disk.kept_until, dates.MINUTE)}"
    return (
        disk.guest,
        disk.target or "-",
        "-" if disk.size is None else format_bytes(disk.size),
        disk.pool or "-",
        disk.name or disk.source,
        f"{state} ({disk.command})" if disk.command else state,
    )


def change_disk(args: argparse.Namespace, host: Host) -> int:
    """Run the verb that the arguments name. Raises UserError, CommandError."""
    report = start_report(args)
    options = make_options(args, host, f"disk {args.verb}", report)
    report.finish(**plain(_run_verb(args, host, options)))
    return 0


def _run_verb(args: argparse.Namespace, host: Host, options: ChangeOptions) -> DiskOutcome:
    if args.verb == "add":
        return add.add_disk(host, args.guest, args.words, options)
    if args.verb == "grow":
        return grow.grow_disk(host, args.guest, args.disk, " ".join(args.size), options)
    if args.verb == "remove":
        if args.timeout < 0:
            raise UserError(f"--timeout: not valid: {args.timeout} (expected seconds, such as 30)")
        return remove.remove_disk(host, args.guest, args.disk, options, timeout_s=args.timeout)
    if args.cancel:
        return move.cancel_move(host, args.guest, args.disk, options)
    if not args.pool:
        raise UserError(
            about(args.guest, "no pool given"), "name the target pool", advise("kvmha pool list", "shows the pools")
        )
    if not 0 <= args.bandwidth <= MOST_MIB_S:
        raise UserError(f"--bandwidth: not valid: {args.bandwidth} (expected MiB/s, such as 100)")
    pool = args.pool.removeprefix("pool=")
    return move.move_disk(host, args.guest, args.disk, pool, options, bandwidth_mib_s=args.bandwidth)
