"""kvmha site forget."""

from __future__ import annotations

import argparse
import functools

from kvmha.cli.backups.backup_choice import confirm_loss
from kvmha.cli.messages import check_confirmation
from kvmha.cli.output import ChangeReport, start_report
from kvmha.features.site import forget, this_site
from kvmha.features.site.standby import Standby
from kvmha.host import Host
from kvmha.policy.sites.site import TAKEN, list_disks


def _keep_guest(args: argparse.Namespace, report: ChangeReport, standby: Standby) -> int:
    """Let a guest stay at this site for good."""
    guest = args.guest
    home = standby.settings.of or ""
    if args.confirm is not None:
        check_confirmation(home if args.lost else guest, args.confirm)
    confirm = functools.partial(confirm_loss, args, name=home)
    forget.keep_guest(standby, guest, confirm, is_lost=args.lost, is_dry_run=args.dry_run)
    return _report_stay(report, standby, guest, "would be" if args.dry_run else "is")


def _report_stay(report: ChangeReport, standby: Standby, guest: str, verb: str) -> int:
    report.step(f"{guest}: {verb} an ordinary guest of {standby.name}; its disks stay")
    backups = f"its backups go on, to {standby.backup.repository}"
    backups = backups if standby.backup.of_guest(guest).every_s else "it is not backed up (set backup.every)"
    report.step(f"{guest}: no other site has a site replica of it; {backups}")
    report.finish(guest=guest, disks=[])
    return 0


def _forget_moved(args: argparse.Namespace, report: ChangeReport, standby: Standby) -> int:
    """Remove the record of a guest that has stayed, once this site no longer has the guest."""
    guest = args.guest
    if standby.is_guest(standby.read_state().moved[guest]):
        return _report_stay(report, standby, guest, "is already")
    forget.forget_moved(standby, guest, is_dry_run=args.dry_run)
    verb = "would be" if args.dry_run else "is"
    report.step(f"{guest}: is no longer a guest of {standby.name}, and {verb} forgotten; its backups stay")
    report.finish(guest=guest, disks=[])
    return 0


def forget_guest(args: argparse.Namespace, host: Host) -> int:
    """Delete a replica once a person has typed its name."""
    report = start_report(args)
    standby = this_site.open_standby(host, report.step)
    guest = args.guest
    state = standby.read_state()
    if guest in state.moved and guest not in state.replicas:
        return _forget_moved(args, report, standby)
    found = standby.find(guest)
    if args.lost or (found.state == TAKEN and found.stage):
        return _keep_guest(args, report, standby)
    replica = forget.check_forget(standby, guest)
    disks = [disk.name for disk in list_disks(replica)]
    for disk in disks:
        report.step(f"{guest}: {'would delete' if args.dry_run else 'deletes'} {disk}")
    confirm_loss(args, f"After this, {guest} cannot be started at {standby.name}; its backups stay.")
    forget.forget_replica(standby, guest, is_dry_run=args.dry_run)
    if not replica.removed_at and guest in (standby.settings.guests or (guest,)):
        report.step(
            f"{guest}: the next pull makes a new site replica if the home site has the guest (leave it out of "
            "site.guests to prevent that)"
        )
    report.finish(guest=guest, disks=disks)
    return 0
