"""kvmha backup verify, prune and remove: the maintenance of the repositories by hand."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from kvmha.actions.backup_store import cluster_records
from kvmha.cli.backups.backup_choice import confirm_loss, print_json_list, read_settings
from kvmha.cli.output import print_progress, start_report
from kvmha.cluster.description import backup_settings, cluster_yaml
from kvmha.errors import UserError
from kvmha.features.backup import maintenance
from kvmha.features.backup.manual_removal import remove_backups
from kvmha.host import Host, dates
from kvmha.policy.backups.stored_backups import Backup
from kvmha.remedy import about
from kvmha.store.files import SITE_YAML

DAMAGED = 1

REPAIR = "see backup.md, Repair a repository"


def verify(args: argparse.Namespace, host: Host) -> int:
    """Read all data of the repositories, and print what is damaged."""
    report = start_report(args)
    results = []

    def print_result(address: str, damage: str) -> None:
        results.append({"address": address, "damage": damage})
        if not args.json:
            state = f"damaged: {damage} ({REPAIR})" if damage else "whole"
            report.step(f"{address}: {'would be verified' if args.dry_run else state}")

    maintenance.verify_whole(host, print_progress, print_result, is_dry_run=args.dry_run)
    print_json_list(report, results)
    return DAMAGED if any(result["damage"] for result in results) else 0


def prune(args: argparse.Namespace, host: Host) -> int:
    """Remove what is not to be kept from one repository, and print it."""
    known = None if args.file else cluster_records.read_known(host)
    described = (
        backup_settings.from_description(cluster_yaml.read(host, args.file)) if known is None else known.settings
    )
    if described is None:
        raise UserError(about(args.file, "has no backup section (give the cluster.yaml of a cluster with backups)"))
    old = maintenance.prune(host, read_settings(args, host, described), known, is_dry_run=args.dry_run)
    _print_removed(args, old)
    return 0


def remove(args: argparse.Namespace, host: Host) -> int:
    """Remove some backups of a guest, or all, from both repositories."""
    if bool(args.ids) == args.all:
        raise UserError("give either the IDs of backups, or --all")

    def confirm(count: int, total: int) -> None:
        confirm_loss(args, f"This removes {count} of the {total} backups of {args.guest}.")

    settings = read_settings(args, host)
    has_cluster = not args.repository and not SITE_YAML.exists(host)
    old = remove_backups(
        host, settings, args.guest, args.ids, confirm, has_cluster=has_cluster, is_dry_run=args.dry_run
    )
    _print_removed(args, old)
    return 0


def _print_removed(args: argparse.Namespace, backups: Sequence[Backup]) -> None:
    word = "would remove" if args.dry_run else "removed"
    lines = [f"{each.guest}: {word} backup {each.id} of {dates.format_local(each.at)}" for each in backups]
    if not args.json:
        print("\n".join(lines) or "no backup to remove")
    print_json_list(start_report(args), backups)
